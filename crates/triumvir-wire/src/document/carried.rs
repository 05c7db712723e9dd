//! The SQL with which an application carries the vote of a database. docs/internals/carried-votes.md has its rules.

use triumvir_protocol::Voters;

use super::branch::xid;
use super::prepared;
use crate::v1::{CarriedOffer, CarriedStatements};

/// The table of markers and acceptances in PostgreSQL.
pub const TABLE: &str = "triumvir_vote";

/// The values of its column `phase`.
pub const VOTE: u8 = 1;
/// See [`VOTE`].
pub const ACCEPTANCE: u8 = 2;

/// In MariaDB, the marker has the voters in the digits above those of the connection's id, which has 32 bits.
pub const VOTERS_UNIT: u64 = 10_000_000_000;

/// Holds if PostgreSQL has no synchronous standby server. With one, a statement can succeed whose wait was cancelled.
pub const POSTGRES_IS_ALONE: &str = "current_setting('synchronous_standby_names') = ''";

/// Holds if MariaDB has no semi-synchronous replica, for which XA PREPARE may not wait, and fsyncs each commit.
pub const MARIADB_IS_DURABLE: &str = "NOT @@rpl_semi_sync_master_enabled \
    AND @@innodb_flush_log_at_trx_commit = 1 AND (NOT @@log_bin OR @@sync_binlog = 1)";

/// The voters that a piece in PostgreSQL names. No commit request can list such a piece.
#[must_use]
pub fn voters_of(piece: &str) -> Option<Voters> {
    Voters::parse(piece.strip_prefix('_')?)
}

/// The name of [`TABLE`] in `schema`, in SQL.
#[must_use]
pub fn table(schema: &str) -> String {
    format!("\"{}\".{TABLE}", schema.replace('"', "\"\""))
}

/// The name of the holder's lock in MariaDB, in SQL. The locks of all databases of a server have one namespace.
#[must_use]
pub fn mariadb_lock(lock: i64) -> String {
    format!("CONCAT('triumvir:{lock}/', CRC32(LOWER(DATABASE())))")
}

/// For PostgreSQL. A pooler may send each message to another session, so a row is the acceptance, and not the commit.
#[must_use]
pub fn postgres(participant: &str, voter: String, offer: &CarriedOffer) -> CarriedStatements {
    let CarriedOffer {
        lock,
        role,
        table: oid,
        ..
    } = offer;
    let name = format!("'{}{participant}/{{txn}}/_{{voters}}'", prepared::PREFIX);
    let can_finish = match (role, offer.needs_set) {
        (0, _) => "true".to_owned(),
        (_, true) => format!("pg_has_role({role}::oid, current_user, 'SET')"),
        (_, false) => format!("pg_has_role({role}::oid, current_user, 'MEMBER')"),
    };
    // The column `refused` is NOT NULL.
    let insert = |phase: u8, condition: &str| {
        format!(
            "INSERT INTO {} VALUES ('{participant}', '{{txn}}', {phase}, \
             CASE WHEN {POSTGRES_IS_ALONE} AND {condition} THEN false END)",
            table(&offer.schema)
        )
    };
    let prepare = format!("PREPARE TRANSACTION {name}");
    // Without the cast to text, the planner parses and inlines the operator's function each time.
    let see_lock = format!(
        "SELECT CASE WHEN pg_try_advisory_lock_shared({lock}) THEN \
         ('the adapter has no lock in this database: ' || pg_advisory_unlock_shared({lock})::text)::interval END"
    );
    let accept = insert(
        ACCEPTANCE,
        "set_config('synchronous_commit', 'on', true) = 'on'",
    );
    CarriedStatements {
        voter,
        check: format!(
            "SELECT 'the role ' || current_user || why FROM (VALUES \
             (' may not insert into {TABLE}', (SELECT has_schema_privilege(relnamespace, 'USAGE') \
                 AND has_table_privilege(oid, 'INSERT') FROM pg_catalog.pg_class WHERE oid = {oid})), \
             (' is not granted to the role of the adapter', {can_finish})) checks (why, holds) \
             WHERE holds IS NOT true LIMIT 1"
        ),
        vote: vec![
            "SAVEPOINT triumvir_vote".to_owned(),
            insert(VOTE, &can_finish),
            prepare.clone(),
            see_lock,
        ],
        unproved: "22007".to_owned(),
        vote_unproved: vec!["ROLLBACK TO triumvir_vote".to_owned(), prepare],
        // RETURNING is evaluated when the key is taken.
        accept: format!(
            "{accept} RETURNING 1 / (SELECT count(*) FROM pg_prepared_xact() WHERE gid = {name})"
        ),
        commit: vec![format!("COMMIT PREPARED {name}")],
    }
}

/// For MariaDB. Prepared work stays with its session, so the commit can assert that it runs there.
#[must_use]
pub fn mariadb(participant: &str, voter: String, offer: &CarriedOffer) -> CarriedStatements {
    let xid = xid(participant, "{txn}");
    let assert = |condition: &str| {
        format!("SET sql_warnings = IF({condition} AND {MARIADB_IS_DURABLE}, @@sql_warnings, 2)")
    };
    let restore = "wait_timeout = CAST(@triumvir_wait AS UNSIGNED)";
    CarriedStatements {
        voter,
        vote: vec![
            format!(
                "INSERT INTO triumvir_branch (participant, txn, connection) \
                 VALUES ('{participant}', '{{txn}}', -connection_id() - {{voters}} * {VOTERS_UNIT})"
            ),
            // The server ends the session of an application that hangs, so the adapter needs no right to do so.
            "SET @triumvir_wait = @@wait_timeout, wait_timeout = 1".to_owned(),
            format!("XA END {xid}"),
            format!("XA PREPARE {xid}"),
            assert(&format!(
                "IS_USED_LOCK({}) IS NOT NULL",
                mariadb_lock(offer.lock)
            )),
        ],
        unproved: "1231".to_owned(),
        commit: vec![
            format!("{}, {restore}", assert("@@in_transaction")),
            format!("XA COMMIT {xid}"),
        ],

        ..CarriedStatements::default()
    }
}
