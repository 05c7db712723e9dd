//! The SQL of the journal's two tables.
//!
//! Several participants share them, at REPEATABLE READ. They do not deadlock: only an UPDATE or DELETE of a missing row
//! locks a gap, and a transaction makes those after all its inserts. No statement that locks reads a range.

use mysql_async::Row;
use triumvir_participant::TxnId;
use triumvir_participant::tables::{BranchRow, Changes, Header, Prune, StateRow, Stored, Wanted};

use super::known::KnownRows;
use super::link::Link;
use crate::connect::connection::{Connection, DatabaseError, is_denied, unexpected, values};
use crate::connect::name_lock::Problem;
use crate::finish::marker::{list, parse};

/// The tables, and their columns. Binary strings are compared byte by byte, with trailing spaces.
pub(super) const TABLES: [(&str, &str); 2] = [
    (
        "triumvir_participant",
        "name varbinary(256), part varbinary(64), `key` varbinary(1024), value longblob NOT NULL, \
         PRIMARY KEY (name, part, `key`)",
    ),
    (
        "triumvir_journal",
        "name varbinary(256), txn char(36) CHARACTER SET ascii COLLATE ascii_bin, ended bigint unsigned, \
         committed boolean NOT NULL, at mediumtext CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL, \
         branch longblob NOT NULL, note longblob NOT NULL, seen blob NOT NULL, \
         PRIMARY KEY (name, txn), KEY ended (name, ended)",
    ),
];

const COLUMNS: &str = "txn, ended, committed, at, branch, note, seen";

/// A write takes another round trip after so many bytes. Standbys do not see that a long statement is on its way.
const CALL_BYTES: usize = 1 << 20;
/// The lowest `max_allowed_packet`. A row with the largest payload must fit, in hexadecimal digits.
pub(super) const PACKET_MIN: u64 = 8 << 20;
/// How many rows one statement names.
const AT_ONCE: usize = 500;
/// How many rows of the state one statement reads.
const PAGE_ROWS: usize = 2000;

/// Bytes in SQL.
pub(crate) fn literal(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let mut text = String::with_capacity(2 * bytes.len() + 3);
    text.push_str("X'");
    for byte in bytes {
        text.push(DIGITS[usize::from(byte >> 4)].into());
        text.push(DIGITS[usize::from(byte & 15)].into());
    }
    text + "'"
}

/// Whether a table of the session's database has the engine InnoDB. `None` if the user sees no such table.
pub(super) async fn is_innodb(
    connection: &mut Connection,
    table: &str,
) -> Result<Option<bool>, DatabaseError> {
    let query = format!(
        "SELECT engine <=> 'InnoDB' FROM information_schema.tables \
         WHERE table_schema = database() AND table_name = '{table}'"
    );
    Ok(connection.rows(&query).await?.pop())
}

/// Creates the tables that are missing. Returns the problem, if an operator must fix one.
pub(super) async fn create(connection: &mut Connection) -> Result<Option<String>, DatabaseError> {
    let creation = |(table, columns)| {
        format!(
            "CREATE TABLE IF NOT EXISTS {table} ({columns}) ENGINE = InnoDB ROW_FORMAT = DYNAMIC"
        )
    };
    for (table, columns) in TABLES {
        match is_innodb(connection, table).await? {
            Some(true) => {}
            Some(false) => return Ok(Some(Problem::Engine(table.to_owned()).to_string())),
            None => match connection.execute(&creation((table, columns))).await {
                Err(error) if is_denied(&error) => {
                    return Ok(Some(format!(
                        "the user may not create the tables of the journal. Create them as an administrator in the \
                         database of the URL, and grant the user SELECT, INSERT, UPDATE and DELETE on them: {}",
                        TABLES.map(creation).join("; ")
                    )));
                }
                created => created?,
            },
        }
    }
    Ok(None)
}

/// The rows of one participant.
#[derive(Debug)]
pub(super) struct Tables {
    /// Its name in SQL.
    name: String,
}

impl Tables {
    pub(super) fn of(participant: &str) -> Self {
        let name = literal(participant.as_bytes());
        Self { name }
    }

    pub(super) async fn write(
        &self,
        link: &mut Link,
        changes: &Changes,
    ) -> Result<(), DatabaseError> {
        link.known.remove(&changes.delete_state);
        let mut statements = self.statements(changes, &link.known);
        if statements.is_empty() {
            return Ok(());
        }
        if statements.len() > 1 {
            statements.insert(0, "START TRANSACTION;".to_owned());
            statements.push("COMMIT;".to_owned());
        }
        for call in join(statements, "") {
            link.call(call).await?;
        }
        link.known.add(&changes.put_state);
        if link.connection.is_acknowledged().await? {
            return Ok(());
        }
        let name = &self.name;
        let write = format!(
            "INSERT INTO triumvir_participant (name, part, `key`, value) VALUES ({name}, '', '', ''); \
             DELETE FROM triumvir_participant WHERE name = {name} AND part = '' AND `key` = ''"
        );
        link.connection.confirm(&write).await
    }

    fn statements(&self, changes: &Changes, known: &KnownRows) -> Vec<String> {
        let name = &self.name;
        let branches = changes.put_branches.iter().map(|row| {
            let (txn, committed) = (row.txn, row.committed);
            let ended = row.ended.map_or("NULL".to_owned(), |at| at.to_string());
            let [at, branch, note, seen] =
                [row.at.as_bytes(), &row.branch, &row.note, &row.seen].map(literal);
            format!("({name},'{txn}',{ended},{committed},{at},{branch},{note},{seen})")
        });
        let changed = ["ended", "committed", "branch", "note", "seen"];
        let mut statements = put("triumvir_journal", COLUMNS, &changed, branches);
        let literals = |row: &StateRow| [row.part.as_bytes(), &row.key, &row.value].map(literal);
        let (existing, others): (Vec<_>, Vec<_>) =
            (changes.put_state.iter()).partition(|row| known.contains(row));
        let state = others.into_iter().map(|row| {
            let [part, key, value] = literals(row);
            format!("({name},{part},{key},{value})")
        });
        let columns = "part, `key`, value";
        statements.extend(put("triumvir_participant", columns, &["value"], state));
        statements.extend(existing.into_iter().map(|row| {
            let [part, key, value] = literals(row);
            format!(
                "UPDATE triumvir_participant FORCE INDEX (PRIMARY) SET value = {value} \
                 WHERE name = {name} AND part = {part} AND `key` = {key};"
            )
        }));
        for some in changes.delete_branches.chunks(AT_ONCE) {
            let key = |txn| format!("SELECT _ascii'{txn}' COLLATE ascii_bin txn");
            let same = "j.txn = gone.txn";
            statements.push(self.delete("triumvir_journal", some.iter().map(key), same));
        }
        for some in changes.delete_state.chunks(AT_ONCE) {
            let key = |(part, key): &(String, Vec<u8>)| {
                let [part, key] = [part.as_bytes(), key].map(literal);
                format!("SELECT {part} part, {key} `key`")
            };
            let same = "j.part = gone.part AND j.`key` = gone.`key`";
            statements.push(self.delete("triumvir_participant", some.iter().map(key), same));
        }
        statements
    }

    /// Looks up each of the `keys`. With a list after IN, MySQL reads all of a small table, and so locks the rows of
    /// other participants.
    fn delete(&self, table: &str, keys: impl Iterator<Item = String>, same: &str) -> String {
        format!(
            "DELETE j FROM ({}) gone STRAIGHT_JOIN {table} j FORCE INDEX (PRIMARY) ON j.name = {} AND {same};",
            keys.collect::<Vec<_>>().join(" UNION ALL "),
            self.name
        )
    }

    /// The start of a query for branches.
    fn select(&self, columns: &str, index: &str) -> String {
        let name = &self.name;
        format!("SELECT {columns} FROM triumvir_journal FORCE INDEX ({index}) WHERE name = {name}")
    }

    pub(super) async fn load(&self, link: &mut Link) -> Result<Stored, DatabaseError> {
        let (branches, txns) = (self.select(COLUMNS, "ended"), self.select("txn", "PRIMARY"));
        let queries = format!(
            "{branches} AND ended IS NULL; {branches} AND ended IS NOT NULL ORDER BY ended DESC LIMIT 1; \
             {txns} ORDER BY txn DESC LIMIT 1;"
        );
        let mut stored = Stored {
            state: self.load_state(link).await?,
            ..Stored::default()
        };
        link.known = KnownRows::default();
        link.known.add(&stored.state);
        for row in link.call(queries).await? {
            match row.len() {
                1 => stored.highest = Some(txn(row)?),
                _ => stored.branches.push(branch(row)?),
            }
        }
        Ok(stored)
    }

    /// Like [`load`](Self::load), with only what a [`Header`] needs, and without the lock.
    pub(super) async fn header(
        &self,
        connection: &mut Connection,
    ) -> Result<Header, DatabaseError> {
        let parts = Header::PARTS.map(|part| literal(part.as_bytes())).join(",");
        let branches = self.select("txn, ended, 0, '', '', '', seen", "ended");
        let queries = format!(
            "SELECT part, `key`, value FROM triumvir_participant FORCE INDEX (PRIMARY) WHERE name = {} AND part IN ({parts}); \
             {branches} AND ended IS NULL; {branches} AND ended IS NOT NULL ORDER BY ended DESC LIMIT 1",
            self.name
        );
        let mut stored = Stored::default();
        for row in connection.many_rows(&queries).await? {
            if row.len() == 3 {
                let (part, key, value) = values(row)?;
                stored.state.push(StateRow { part, key, value });
            } else {
                stored.branches.push(branch(row)?);
            }
        }
        Ok(Header::of(&stored))
    }

    /// See [`JournalServer::committed`](triumvir_adapter::copies::JournalServer::committed).
    pub(super) async fn committed(
        &self,
        connection: &mut Connection,
        with: &str,
        above: TxnId,
        limit: u32,
    ) -> Result<Vec<TxnId>, DatabaseError> {
        let query = format!(
            "{} AND txn > '{above}' AND committed AND instr(CAST(at AS BINARY), {}) > 0 ORDER BY txn LIMIT {limit}",
            self.select("txn", "PRIMARY"),
            literal(format!(",{with},").as_bytes())
        );
        connection
            .many_rows(&query)
            .await?
            .into_iter()
            .map(txn)
            .collect()
    }

    /// Reads in pages, because an outbox can be large: no statement may time out, and the holder must not look silent.
    async fn load_state(&self, link: &mut Link) -> Result<Vec<StateRow>, DatabaseError> {
        let next = |columns: &str, count: usize, state: &[StateRow]| {
            let last = state.last().map(|row| [row.part.as_bytes(), &row.key]);
            let [part, key] = last.unwrap_or_default().map(literal);
            format!(
                "SELECT {columns} FROM triumvir_participant FORCE INDEX (PRIMARY) WHERE name = {} \
                 AND (part > {part} OR part = {part} AND `key` > {key}) ORDER BY part, `key` LIMIT {count};",
                self.name
            )
        };
        let mut state = Vec::new();
        loop {
            let sizes = link.call(next("length(value)", PAGE_ROWS, &state)).await?;
            let (found, mut count, mut bytes) = (sizes.len(), 0, 0);
            for (number, size) in (1..).zip(sizes) {
                (count, bytes) = (count + 1, bytes + values::<usize>(size)?);
                if bytes >= CALL_BYTES || number == found {
                    for row in link.call(next("part, `key`, value", count, &state)).await? {
                        let (part, key, value) = values(row)?;
                        state.push(StateRow { part, key, value });
                    }
                    (count, bytes) = (0, 0);
                }
            }
            if found < PAGE_ROWS {
                return Ok(state);
            }
        }
    }

    pub(super) async fn read(
        &self,
        link: &mut Link,
        wanted: &Wanted,
    ) -> Result<Vec<BranchRow>, DatabaseError> {
        let select = self.select(COLUMNS, "PRIMARY");
        let queries = match wanted {
            Wanted::These(txns) => {
                let query = |some| format!("{select} AND txn IN ({});", list(some));
                txns.chunks(AT_ONCE).map(query).collect()
            }
            Wanted::Above(txn) => vec![format!("{select} AND txn > '{txn}';")],
        };
        let mut rows = Vec::new();
        for call in join(queries, "") {
            rows.extend(link.call(call).await?);
        }
        rows.into_iter().map(branch).collect()
    }

    /// Reads first, without locks. Only the holder changes these rows.
    pub(super) async fn prune(&self, link: &mut Link, prune: &Prune) -> Result<(), DatabaseError> {
        let query = format!(
            "{} AND ended <= {} ORDER BY ended DESC LIMIT 1;",
            self.select("txn", "ended"),
            prune.ended_max
        );
        let excess = link.call(query).await?.pop().map(txn).transpose()?;
        let old = prune.older_than.before().max(excess.unwrap_or_default());
        let query = format!(
            "{} AND txn > '{}' AND txn <= '{}' AND ended IS NOT NULL ORDER BY txn LIMIT {};",
            self.select("txn", "PRIMARY"),
            prune.after,
            prune.up_to.min(old),
            prune.rows_max as usize + prune.except.len()
        );
        let txns = link.call(query).await?.into_iter().map(txn);
        let mut txns = txns.collect::<Result<Vec<_>, _>>()?;
        txns.retain(|txn| !prune.except.contains(txn));
        txns.truncate(prune.rows_max as usize);
        let changes = Changes {
            delete_branches: txns,
            ..Changes::default()
        };
        self.write(link, &changes).await
    }
}

/// The statements that insert `rows`, or update the `changed` columns of those that exist.
fn put(
    table: &str,
    columns: &str,
    changed: &[&str],
    rows: impl Iterator<Item = String>,
) -> Vec<String> {
    let statement = |rows: String| {
        // MySQL has deprecated the only form that MariaDB knows.
        let update = |name| format!("{name} = /*M! VALUES({name}) */ /*!80019 new.{name} */");
        let updates: Vec<_> = changed.iter().map(update).collect();
        format!(
            "INSERT INTO {table} (name, {columns}) VALUES {rows} /*!80019 AS new */ ON DUPLICATE KEY UPDATE {};",
            updates.join(", ")
        )
    };
    join(rows, ",").into_iter().map(statement).collect()
}

/// Joins `texts` to as few as possible. Each result has at most [`CALL_BYTES`], or is one of the texts.
fn join(texts: impl IntoIterator<Item = String>, separator: &str) -> Vec<String> {
    let mut joined = Vec::<String>::new();
    for text in texts {
        match joined.last_mut() {
            Some(last) if last.len() + text.len() < CALL_BYTES => last.extend([separator, &text]),
            _ => joined.push(text),
        }
    }
    joined
}

fn txn(row: Row) -> Result<TxnId, DatabaseError> {
    parse(&values::<String>(row)?).ok_or_else(unexpected)
}

/// Reads [`COLUMNS`].
fn branch(row: Row) -> Result<BranchRow, DatabaseError> {
    let (txn, ended, committed, at, branch, note, seen): (String, _, _, _, _, _, _) = values(row)?;
    Ok(BranchRow {
        txn: parse(&txn).ok_or_else(unexpected)?,
        ended,
        committed,
        at,
        branch,
        note,
        seen,
    })
}
