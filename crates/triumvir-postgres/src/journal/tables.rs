//! The SQL of the journal's two tables.

use std::error::Error;

use bytes::BytesMut;
use tokio_postgres::types::{FromSql, IsNull, ToSql, Type, accepts, to_sql_checked};
use tokio_postgres::{Row, Statement};
use triumvir_participant::TxnId;
use triumvir_participant::tables::{BranchRow, Changes, Header, Prune, StateRow, Stored, Wanted};

use super::quoted;
use crate::connect::connection::{Connection, DatabaseError};

const EXIST: &str = "select to_regclass('triumvir_journal') is not null and to_regclass('triumvir_participant') is not null";

/// Sets the schema `$1`, unless [`look`](super::look) has found the journal in one.
pub(super) const CHOOSE: &str = "select set_config('search_path', $1, false) \
    where coalesce(current_setting('triumvir.has_journal', true), '') = ''";

/// A reload of the server's settings must not lead the session to other tables.
const PIN: &str = "select set_config('search_path', relnamespace::regnamespace::text, false) \
    from pg_class where oid = 'triumvir_participant'::regclass";

/// Each branch leaves a dead row among the live ones, which a takeover reads. So vacuum must not wait for a fifth of the
/// table.
const CREATE: &str = r#"
    create table if not exists triumvir_participant (
        name text collate "C", part text collate "C", key bytea, value bytea not null,
        primary key (name, part, key));
    create table if not exists triumvir_journal (
        name text collate "C", txn uuid, ended bigint, committed boolean not null, at text not null,
        branch bytea not null, note bytea not null, seen bytea not null,
        primary key (name, txn)) with (autovacuum_vacuum_scale_factor = 0.02);
    create index if not exists triumvir_journal_ended on triumvir_journal (name, ended)"#;

/// A page of the state ends with the row that reaches one of these limits.
const PAGE_ROWS: usize = 2000;
const PAGE_BYTES: usize = 2 << 20;

const COLUMNS: &str = "txn, ended, committed, at, branch, note, seen";

const PUT_BRANCHES: &str = "\
    insert into triumvir_journal (name, txn, ended, committed, at, branch, note, seen) \
    select $1, * from unnest($2::uuid[], $3::int8[], $4::bool[], $5::text[], $6::bytea[], $7::bytea[], $8::bytea[]) \
    on conflict (name, txn) do update set ended = excluded.ended, committed = excluded.committed, \
        branch = excluded.branch, note = excluded.note, seen = excluded.seen";

/// Comes before [`PUT_BRANCHES`] if there is more.
const OTHERS: &str = "\
    with deleted as (delete from triumvir_journal where name = $1 and txn = any($9::uuid[])), \
    put as (insert into triumvir_participant (name, part, key, value) \
        select $1, * from unnest($10::text[], $11::bytea[], $12::bytea[]) \
        on conflict (name, part, key) do update set value = excluded.value), \
    removed as (delete from triumvir_participant where ctid = any(array( \
        select (select p.ctid from triumvir_participant p where (p.name, p.part, p.key) = ($1, gone.part, gone.key)) \
        from unnest($13::text[], $14::bytea[]) as gone (part, key))))";

/// The count marks the dead rows in the index, so that a takeover need not read them.
const PRUNE: &str = "\
    with deleted as (delete from triumvir_journal where name = $1 and txn = any(array( \
        select txn from triumvir_journal \
        where name = $1 and ended is not null and txn > $2 and txn <> all($4) and txn <= least($3, greatest($5, \
            (select txn from triumvir_journal where name = $1 and ended <= $6 order by ended desc limit 1))) \
        order by txn limit $7))) \
    select count(*) from triumvir_journal where name = $1 and ended is null";

/// The statements that write. Each is one transaction, and one round trip.
#[derive(Debug)]
pub(super) struct Statements {
    branches: Statement,
    all: Statement,
}

impl Statements {
    /// Creates the tables first, if they are missing. A new journal goes into `schema`, if that is given.
    pub(super) async fn prepare(
        connection: &Connection,
        schema: Option<&str>,
    ) -> Result<Self, DatabaseError> {
        let client = &connection.client;
        let prepare = async {
            if let Some(schema) = schema {
                client.execute(CHOOSE, &[&quoted(schema)]).await?;
            }
            if !client.query_one_scalar::<bool, _>(EXIST, &[]).await? {
                client.batch_execute(CREATE).await?;
            }
            client.batch_execute(PIN).await?;
            let all = format!("{OTHERS} {PUT_BRANCHES}");
            let both = tokio::try_join!(client.prepare(PUT_BRANCHES), client.prepare(&all));
            both.map(|(branches, all)| Self { branches, all })
        };
        connection.run(prepare).await
    }

    pub(super) async fn write(
        &self,
        connection: &Connection,
        name: &str,
        changes: &Changes,
    ) -> Result<(), DatabaseError> {
        let Changes {
            put_branches: rows,
            delete_branches,
            put_state,
            delete_state,
        } = changes;
        let params: [&(dyn ToSql + Sync); 14] = [
            &name,
            &each(rows, |row| Id(row.txn)),
            &each(rows, |row| row.ended.map(u64::cast_signed)),
            &each(rows, |row| row.committed),
            &each(rows, |row| &row.at),
            &each(rows, |row| &row.branch),
            &each(rows, |row| &row.note),
            &each(rows, |row| &row.seen),
            &each(delete_branches, |txn| Id(*txn)),
            &each(put_state, |row| &row.part),
            &each(put_state, |row| &row.key),
            &each(put_state, |row| &row.value),
            &each(delete_state, |(part, _)| part),
            &each(delete_state, |(_, key)| key),
        ];
        let (statement, params) = match delete_branches.len() + put_state.len() + delete_state.len()
        {
            0 => (&self.branches, &params[..8]),
            _ => (&self.all, &params[..]),
        };
        let written = connection.client.execute(statement, params);
        connection.run_commit(written).await.map(drop)
    }
}

pub(super) async fn load(connection: &Connection, name: &str) -> Result<Stored, DatabaseError> {
    let state = load_state(connection, name).await?;
    let (client, name) = (
        &connection.client,
        [(&name as &(dyn ToSql + Sync), Type::TEXT)],
    );
    let of_name = format!("select {COLUMNS} from triumvir_journal where name = $1");
    let branches = format!(
        "{of_name} and ended is null union all ({of_name} and ended is not null order by ended desc limit 1)"
    );
    let highest = "select txn from triumvir_journal where name = $1 order by txn desc limit 1";
    let load = async {
        let [branches, highest] =
            [&*branches, highest].map(|query| client.query_typed(query, &name));
        let (branches, highest) = tokio::try_join!(branches, highest)?;
        let highest = highest.first().map(|row| row.try_get(0)).transpose()?;
        Ok(Stored {
            state,
            branches: branches.iter().map(branch).collect::<Result<_, _>>()?,
            highest: highest.map(|Id(txn)| txn),
        })
    };
    connection.run(load).await
}

/// Like [`load`], with only what a [`Header`] needs.
pub(super) async fn header(connection: &Connection, name: &str) -> Result<Header, DatabaseError> {
    let state =
        "select part, key, value from triumvir_participant where name = $1 and part = any($2)";
    let of_name = "select txn, ended, seen from triumvir_journal where name = $1";
    let branches = format!(
        "{of_name} and ended is null union all ({of_name} and ended is not null order by ended desc limit 1)"
    );
    let parts = &Header::PARTS[..];
    let params: [(&(dyn ToSql + Sync), _); 2] = [(&name, Type::TEXT), (&parts, Type::TEXT_ARRAY)];
    let branch = |row: &Row| {
        Ok(BranchRow {
            txn: row.try_get::<_, Id>(0)?.0,
            ended: row.try_get::<_, Option<i64>>(1)?.map(i64::cast_unsigned),
            seen: row.try_get(2)?,
            ..BranchRow::default()
        })
    };
    let read = async {
        let client = &connection.client;
        let (state, branches) = tokio::try_join!(
            client.query_typed(state, &params),
            client.query_typed(&branches, &params[..1])
        )?;
        Ok(Header::of(&Stored {
            state: state.iter().map(state_row).collect::<Result<_, _>>()?,
            branches: branches.iter().map(branch).collect::<Result<_, _>>()?,
            highest: None,
        }))
    };
    connection.run(read).await
}

/// See [`JournalServer::committed`](triumvir_adapter::copies::JournalServer::committed).
pub(super) async fn committed(
    connection: &Connection,
    name: &str,
    with: &str,
    above: TxnId,
    limit: u32,
) -> Result<Vec<TxnId>, DatabaseError> {
    let query = "select txn from triumvir_journal where name = $1 and txn > $2 and committed \
        and strpos(at, ',' || $3 || ',') > 0 order by txn limit $4";
    let params: [(&(dyn ToSql + Sync), _); 4] = [
        (&name, Type::TEXT),
        (&Id(above), Type::UUID),
        (&with, Type::TEXT),
        (&i64::from(limit), Type::INT8),
    ];
    let read = async {
        let rows = connection.client.query_typed(query, &params).await?;
        rows.iter()
            .map(|row| Ok(row.try_get::<_, Id>(0)?.0))
            .collect()
    };
    connection.run(read).await
}

fn state_row(row: &Row) -> Result<StateRow, tokio_postgres::Error> {
    Ok(StateRow {
        part: row.try_get(0)?,
        key: row.try_get(1)?,
        value: row.try_get(2)?,
    })
}

/// Reads in pages, because an outbox can be large: no statement may time out, and the holder must not look silent.
async fn load_state(connection: &Connection, name: &str) -> Result<Vec<StateRow>, DatabaseError> {
    let query = format!(
        "select part, key, value from ( \
            select *, sum(length(value)) over (order by part, key) - length(value) as before from ( \
                select part, key, value from triumvir_participant where name = $1 and (part, key) > ($2, $3) \
                order by part, key limit {PAGE_ROWS}) page) sized \
         where before < {PAGE_BYTES} order by part, key"
    );
    let mut state = Vec::<StateRow>::new();
    loop {
        let (part, key) = state
            .last()
            .map_or(("", &[][..]), |row| (&row.part, &row.key));
        let params: [(&(dyn ToSql + Sync), _); 3] = [
            (&name, Type::TEXT),
            (&part, Type::TEXT),
            (&key, Type::BYTEA),
        ];
        let page = async {
            let rows = connection.client.query_typed(&query, &params).await?;
            rows.iter().map(state_row).collect()
        };
        let page: Vec<_> = connection.run(page).await?;
        let bytes: usize = page.iter().map(|row| row.value.len()).sum();
        let is_last = page.len() < PAGE_ROWS && bytes < PAGE_BYTES;
        state.extend(page);
        if is_last {
            return Ok(state);
        }
    }
}

pub(super) async fn read(
    connection: &Connection,
    name: &str,
    wanted: &Wanted,
) -> Result<Vec<BranchRow>, DatabaseError> {
    let (condition, txns) = match wanted {
        Wanted::These(txns) => ("= any($2)", each(txns, |txn| Id(*txn))),
        Wanted::Above(txn) => ("> $2[1]", vec![Id(*txn)]),
    };
    let query =
        format!("select {COLUMNS} from triumvir_journal where name = $1 and txn {condition}");
    let params: [(&(dyn ToSql + Sync), _); 2] = [(&name, Type::TEXT), (&txns, Type::UUID_ARRAY)];
    let read = async {
        let rows = connection.client.query_typed(&query, &params).await?;
        rows.iter().map(branch).collect()
    };
    connection.run(read).await
}

pub(super) async fn prune(
    connection: &Connection,
    name: &str,
    prune: &Prune,
) -> Result<(), DatabaseError> {
    let params: [(&(dyn ToSql + Sync), _); 7] = [
        (&name, Type::TEXT),
        (&Id(prune.after), Type::UUID),
        (&Id(prune.up_to), Type::UUID),
        (&each(&prune.except, |txn| Id(*txn)), Type::UUID_ARRAY),
        (&Id(prune.older_than.before()), Type::UUID),
        (&prune.ended_max.cast_signed(), Type::INT8),
        (&i64::from(prune.rows_max), Type::INT8),
    ];
    let pruned = connection.client.query_typed(PRUNE, &params);
    connection.run_commit(pruned).await.map(drop)
}

/// Reads [`COLUMNS`].
fn branch(row: &Row) -> Result<BranchRow, tokio_postgres::Error> {
    Ok(BranchRow {
        txn: row.try_get::<_, Id>(0)?.0,
        ended: row.try_get::<_, Option<i64>>(1)?.map(i64::cast_unsigned),
        committed: row.try_get(2)?,
        at: row.try_get(3)?,
        branch: row.try_get(4)?,
        note: row.try_get(5)?,
        seen: row.try_get(6)?,
    })
}

/// One column of `rows`.
fn each<'r, R, T>(rows: &'r [R], column: impl Fn(&'r R) -> T) -> Vec<T> {
    rows.iter().map(column).collect()
}

/// A transaction id as a `uuid`.
#[derive(Debug)]
struct Id(TxnId);

impl ToSql for Id {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Result<IsNull, Box<dyn Error + Sync + Send>> {
        out.extend_from_slice(&self.0.as_u128().to_be_bytes());
        Ok(IsNull::No)
    }

    accepts!(UUID);
    to_sql_checked!();
}

impl FromSql<'_> for Id {
    fn from_sql(_: &Type, raw: &[u8]) -> Result<Self, Box<dyn Error + Sync + Send>> {
        Ok(Self(TxnId::from_u128(u128::from_be_bytes(raw.try_into()?))))
    }

    accepts!(UUID);
}
