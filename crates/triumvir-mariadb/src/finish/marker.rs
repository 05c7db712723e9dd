//! The table `triumvir_branch`. Each branch inserts one row into it, its *marker*.
//!
//! - If other connections see the marker, the branch is committed. The answer to `XA COMMIT` does not
//!   prove this.
//! - If the marker exists, but is not committed, the branch is prepared.
//! - If there is no marker, the branch was rolled back, or never prepared.
//!
//! `connection` is the id of the adapter's connection. An application writes the negative id of its own, or 0 in
//! MySQL, where a prepared branch belongs to no connection.
//!
//! If the application carries its vote, the digits above its id name the voters. The adapter's *tombstone* under such a
//! key has the lowest number. It counts as no marker, and keeps the application from inserting one.
//!
//! A space after the name in `participant` says that the commit request follows at once. The column's collation ignores
//! it, but the queries do not rely on that: a migration may have converted the table.
//!
//! The primary key also refuses to run a committed transaction again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use mysql_async::Row;
use triumvir_adapter::needs::Table;
use triumvir_participant::TxnId;
use triumvir_protocol::Voters;
use triumvir_wire::document::carried::VOTERS_UNIT;
use uuid::{NoContext, Timestamp, Uuid};

use crate::connect::connection::{Connection, DatabaseError, is_denied, values};
use crate::connect::flush::{FLUSH, Flush};
use crate::connect::name_lock::Problem;
use crate::finish::moved;

pub(crate) const TABLE: &str = "triumvir_branch";

/// What the adapter needs of the table.
pub(crate) const NEEDED: Table = Table {
    name: TABLE,
    column: "txn",
    rights: &["SELECT", "INSERT", "DELETE"],
    definition: None,
};

/// When a marker was inserted, in milliseconds since the Unix epoch.
const BEGAN: &str = "CAST(unix_timestamp(began) * 1000 AS SIGNED)";

/// How long the marker of a committed transaction is kept.
const KEPT: Duration = Duration::from_secs(24 * 60 * 60);
/// How much longer, so that a comparison with them can end.
const COMPARED: Duration = Duration::from_secs(60 * 60);

/// Maximum number of markers that are removed at once.
pub(crate) const REMOVED_AT_ONCE: usize = 1000;

/// The error number of the server.
const TABLE_EXISTS: u16 = 1050;
pub(crate) const NO_TABLE: u16 = 1146;
const DUPLICATE: u16 = 1062;
const LOCK_TIMEOUT: u16 = 1205;

/// The column `connection` of a tombstone.
const TOMBSTONE: i64 = -i64::MAX;

/// That of a number that is out of range. See [`unchanged`].
pub(crate) const CHANGED: u16 = 1690;

/// What the markers show about a branch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum State {
    Committed,
    /// It is prepared, or is being finished right now.
    Prepared(Prepared),
    /// It has changed nothing.
    Absent,
}

/// Tells a marker from a later one for the same transaction: its column `connection`, and its time in milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Stamp(i64, i64);

/// A branch that is not committed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Prepared {
    /// The connection that has prepared it, if that was to this server, and may still be open. In MariaDB, no other
    /// connection can finish the branch before it is closed.
    pub(crate) owner: Option<u64>,
    pub(crate) stamp: Stamp,
    /// Whether the adapter has prepared it, and not an application.
    pub(crate) from_request: bool,
    /// Whether the commit request was to follow at once.
    pub(crate) commit_follows: bool,
    /// Set if the application carries its vote.
    pub(crate) voters: Option<Voters>,
    pub(crate) age: Duration,
    /// The server's settings now.
    pub(crate) flush: Flush,
}

/// Creates the table if it is missing. Returns its comment, which identifies this database: the comment
/// is chosen when the table is created.
pub(crate) async fn create(
    connection: &mut Connection,
) -> Result<Result<String, Problem>, DatabaseError> {
    let query = format!(
        "SELECT table_comment, coalesce(engine, '') FROM information_schema.tables \
         WHERE table_schema = database() AND table_name = '{TABLE}'"
    );
    for _ in 0..2 {
        match connection.rows::<(String, String)>(&query).await?.pop() {
            Some((comment, engine)) if engine == "InnoDB" => return Ok(Ok(comment)),
            Some(_) => return Ok(Err(Problem::Engine(TABLE.to_owned()))),
            None => {}
        }
        let statement = creation();
        match connection.execute(&statement).await {
            Ok(()) => {}
            Err(error) if error.is(&TABLE_EXISTS) => {}
            Err(error) if is_denied(&error) => {
                return Ok(Err(Problem::MissingTable(statement)));
            }
            Err(error) => return Err(error),
        }
    }
    Err(DatabaseError::Unreachable(format!(
        "the table {TABLE} was created, but is not visible"
    )))
}

/// The statement that creates the table.
fn creation() -> String {
    format!(
        "CREATE TABLE {TABLE} (participant varchar(40), txn char(36), connection bigint NOT NULL, \
         began timestamp(3) NOT NULL DEFAULT current_timestamp(3), PRIMARY KEY (participant, txn)) \
         ENGINE = InnoDB CHARACTER SET ascii COLLATE ascii_bin COMMENT = 'Triumvir {}'",
        Uuid::new_v4()
    )
}

/// The statement that inserts the marker of a branch.
pub(crate) fn insertion(participant: &str, txn: TxnId) -> String {
    format!(
        "INSERT INTO {TABLE} (participant, txn, connection) \
         VALUES ('{participant}', '{txn}', connection_id())"
    )
}

/// Statements that insert a marker of nobody, and delete it again.
pub(crate) fn passing() -> String {
    let txn = triumvir_client::draw_txn();
    let insertion = insertion("", txn);
    format!("{insertion}; DELETE FROM {TABLE} WHERE participant = '' AND txn = '{txn}'")
}

/// The statement that locks the marker of a branch, and so waits until the branch has ended. It locks nothing else.
pub(crate) fn lock(participant: &str, txn: TxnId) -> String {
    format!(
        "SET innodb_lock_wait_timeout = 1; SET TRANSACTION ISOLATION LEVEL READ COMMITTED; \
         SELECT 1 FROM {TABLE} WHERE participant IN ('{participant}', '{participant} ') AND txn = '{txn}' FOR UPDATE"
    )
}

/// A query for those of the transactions that are committed. Its connection must have no open transaction.
pub(crate) fn committed_query(participant: &str, txns: &[TxnId]) -> String {
    // The first statement applies to the next one only. The server's default may be to show rows that are not committed.
    format!(
        "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; \
         SELECT txn FROM {TABLE} WHERE participant IN ('{participant}', '{participant} ') AND txn IN ({}) \
         AND connection <> {TOMBSTONE}",
        list(txns)
    )
}

/// A query for the first carried transactions above `bound` that are committed.
pub(crate) fn carried_above_query(participant: &str, bound: TxnId, limit: u32) -> String {
    format!(
        "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SELECT txn FROM {TABLE} WHERE participant = '{participant}' \
         AND txn > '{bound}' AND connection <= -{VOTERS_UNIT} AND connection <> {TOMBSTONE} ORDER BY txn LIMIT {limit}"
    )
}

/// Inserts a tombstone unless the key is taken, and returns the state after that. `None` while a marker is uncommitted.
pub(crate) async fn refuse(
    connection: &mut Connection,
    participant: &str,
    txn: TxnId,
) -> Result<Option<State>, DatabaseError> {
    // Only MariaDB reads the comment.
    let insertion = format!(
        "/*M! SET STATEMENT innodb_lock_wait_timeout = 0 FOR */ \
         INSERT INTO {TABLE} (participant, txn, connection) VALUES ('{participant}', '{txn}', {TOMBSTONE})"
    );
    match connection.execute(&insertion).await {
        Err(error) if error.is(&LOCK_TIMEOUT) => Ok(None),
        Err(error) if !error.is(&DUPLICATE) => Err(error),
        _ => state(connection, participant, txn).await.map(Some),
    }
}

/// Statements that fail with [`CHANGED`] unless the marker is still uncommitted, and has this `stamp`. The server
/// then skips the rest of the call. They fail by adding to the largest number.
pub(crate) fn unchanged(participant: &str, txn: TxnId, stamp: Stamp) -> String {
    let Stamp(connection, began) = stamp;
    let marker = format!(
        "INTO @triumvir_check FROM {TABLE} WHERE participant IN ('{participant}', '{participant} ') AND txn = '{txn}'"
    );
    format!(
        "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SELECT ~0 + count(*) {marker}; \
         SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED; \
         SELECT ~0 + (count(*) = 0) {marker} AND connection = {connection} AND {BEGAN} = {began}; "
    )
}

/// What the markers show about some branches.
#[derive(Debug)]
pub(crate) struct States {
    committed: BTreeSet<TxnId>,
    marked: BTreeMap<TxnId, Prepared>,
}

impl States {
    /// The two queries for [`read`](Self::read). Their connection must have no open transaction.
    pub(crate) fn queries(participant: &str, txns: &[TxnId]) -> String {
        let committed = committed_query(participant, txns);
        format!("{committed}; {}", prepared_query(participant, txns))
    }

    pub(crate) async fn read(
        connection: &mut Connection,
        [committed, markers]: [Vec<Row>; 2],
    ) -> Result<Self, DatabaseError> {
        let committed = committed.into_iter().map(values);
        Ok(Self {
            committed: ids(committed.collect::<Result<_, _>>()?),
            marked: read(connection, markers).await?,
        })
    }

    pub(crate) fn of(&self, txn: TxnId) -> State {
        match self.marked.get(&txn) {
            _ if self.committed.contains(&txn) => State::Committed,
            Some(prepared) => State::Prepared(*prepared),
            None => State::Absent,
        }
    }
}

/// What the markers show about a branch. `connection` must have no open transaction.
pub(crate) async fn state(
    connection: &mut Connection,
    participant: &str,
    txn: TxnId,
) -> Result<State, DatabaseError> {
    let queries = States::queries(participant, &[txn]);
    let batch = connection.batch(&queries).await?;
    Ok(States::read(connection, batch.results).await?.of(txn))
}

/// Those of the transactions that have a marker. Some may be committed. `connection` must have no open transaction.
pub(crate) async fn prepared(
    connection: &mut Connection,
    participant: &str,
    txns: &[TxnId],
) -> Result<BTreeMap<TxnId, Prepared>, DatabaseError> {
    if txns.is_empty() {
        return Ok(BTreeMap::new());
    }
    let markers = connection.rows(&prepared_query(participant, txns)).await?;
    read(connection, markers).await
}

/// Local time would be wrong in the night in which clocks are set back.
fn prepared_query(participant: &str, txns: &[TxnId]) -> String {
    format!(
        "SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED; \
         SELECT txn, connection, participant LIKE '% ', \
            CAST(greatest(0, (unix_timestamp() - unix_timestamp(began)) * 1000 + microsecond(now(3)) DIV 1000) AS UNSIGNED), \
            {BEGAN}, {FLUSH}, {} \
         FROM {TABLE} marker WHERE participant IN ('{participant}', '{participant} ') AND txn IN ({}) \
         AND connection <> {TOMBSTONE}",
        moved::condition(participant, "marker.txn"),
        list(txns)
    )
}

/// Reads the rows of a [`prepared_query`].
async fn read(
    connection: &mut Connection,
    markers: Vec<Row>,
) -> Result<BTreeMap<TxnId, Prepared>, DatabaseError> {
    let mut found = BTreeMap::new();
    for marker in markers {
        let (id, owner, commit_follows, age, began, log, binlog, has_moved) =
            values::<(String, i64, _, _, i64, _, _, bool)>(marker)?;
        // Connection ids begin again when the server starts. So the owner of an older branch is gone.
        let may_be_open =
            owner != 0 && !has_moved && began >= 1000 * connection.server_start().await?;
        let prepared = Prepared {
            owner: may_be_open.then_some(owner.unsigned_abs() % VOTERS_UNIT),
            voters: Voters::new(owner.unsigned_abs() / VOTERS_UNIT),
            stamp: Stamp(owner, began),
            from_request: owner > 0,
            commit_follows,
            age: Duration::from_millis(age),
            flush: Flush(log, binlog),
        };
        found.extend(parse(&id).map(|txn| (txn, prepared)));
    }
    Ok(found)
}

/// The oldest transaction whose marker is kept at the time `now`. Transaction ids are ordered by their time.
pub(crate) fn oldest(now: SystemTime) -> TxnId {
    let since = (now - KEPT)
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default();
    let since = Timestamp::from_unix(NoContext, since.as_secs(), 0);
    TxnId::from_u128(Uuid::new_v7(since).as_u128())
}

/// The transactions whose markers are old enough to be removed. With `has_journal`, without those whose branch is live
/// there: only the marker tells the next holder that such a branch is committed. A carried branch may have no row yet, so its marker
/// stays until `is_over`.
pub(crate) async fn old(
    connection: &mut Connection,
    participant: &str,
    has_journal: bool,
    is_over: impl Fn(TxnId) -> bool,
) -> Result<Vec<TxnId>, DatabaseError> {
    // Somebody may still compare the markers with what was committed.
    let since = oldest(SystemTime::now() - COMPARED);
    let not_live = match has_journal {
        true => format!(
            "AND txn NOT IN (SELECT txn FROM triumvir_journal WHERE name = '{participant}' AND ended IS NULL)"
        ),
        false => String::new(),
    };
    let query = format!(
        "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; \
         SELECT txn, connection <= -{VOTERS_UNIT} FROM {TABLE} \
         WHERE participant IN ('{participant}', '{participant} ') AND txn < '{since}' {not_live} \
         LIMIT {REMOVED_AT_ONCE}"
    );
    let may_go =
        |(id, is_carried): (String, bool)| parse(&id).filter(|txn| !is_carried || is_over(*txn));
    Ok(connection
        .rows(&query)
        .await?
        .into_iter()
        .filter_map(may_go)
        .collect())
}

/// Those of the transactions that are committed. `connection` must have no open transaction.
pub(crate) async fn committed(
    connection: &mut Connection,
    participant: &str,
    txns: &[TxnId],
) -> Result<BTreeSet<TxnId>, DatabaseError> {
    let query = committed_query(participant, txns);
    Ok(ids(connection.rows(&query).await?))
}

pub(crate) fn ids<T: FromIterator<TxnId>>(found: Vec<String>) -> T {
    found.iter().filter_map(|id| parse(id)).collect()
}

pub(crate) fn parse(id: &str) -> Option<TxnId> {
    Some(TxnId::from_u128(Uuid::parse_str(id).ok()?.as_u128()))
}

pub(crate) fn list(txns: &[TxnId]) -> String {
    let txns: Vec<_> = txns.iter().map(|txn| format!("'{txn}'")).collect();
    txns.join(",")
}

/// Removes markers.
pub(crate) async fn remove(
    connection: &mut Connection,
    participant: &str,
    txns: &[TxnId],
) -> Result<(), DatabaseError> {
    let statement = format!(
        "DELETE FROM {TABLE} WHERE participant IN ('{participant}', '{participant} ') AND txn IN ({})",
        list(txns)
    );
    connection.execute(&statement).await
}
