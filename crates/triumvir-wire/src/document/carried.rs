//! The SQL with which an application carries the vote of a database in MariaDB. docs/internals/carried-votes.md has its rules.

use super::branch::xid;

use crate::v1::{CarriedOffer, CarriedStatements, CarriedVotes};

/// The marker has the voters in the digits above those of the connection's id, which has 32 bits.
pub const VOTERS_UNIT: u64 = 10_000_000_000;

/// Holds if MariaDB has no semi-synchronous replica, for which XA PREPARE may not wait, and fsyncs each commit.
pub const MARIADB_IS_DURABLE: &str = "NOT @@rpl_semi_sync_master_enabled \
    AND @@innodb_flush_log_at_trx_commit = 1 AND (NOT @@log_bin OR @@sync_binlog = 1)";

/// With these settings, MariaDB ends the session of an application that hangs, so the adapter needs no right to do so. The
/// second one overrides the first, if the server has a limit for idle transactions.
pub const MARIADB_ENDS_SILENCE: &str = "wait_timeout = 1, idle_write_transaction_timeout = 1";

/// The name of the holder's lock in MariaDB, in SQL. The locks of all databases of a server have one namespace.
#[must_use]
pub fn mariadb_lock(lock: i64) -> String {
    format!("CONCAT('triumvir:{lock}/', CRC32(LOWER(DATABASE())))")
}

/// Prepared work stays with its session, so the commit can assert that it runs there.
#[must_use]
pub fn mariadb(participant: &str, voter: String, offer: &CarriedOffer) -> CarriedStatements {
    let xid = xid(participant, "{txn}");
    let assert = |condition: &str| {
        format!("SET sql_warnings = IF({condition} AND {MARIADB_IS_DURABLE}, @@sql_warnings, 2)")
    };
    let restore = "wait_timeout = CAST(@triumvir_wait AS UNSIGNED), \
        idle_write_transaction_timeout = CAST(@triumvir_idle AS UNSIGNED)";
    CarriedStatements {
        voter,
        lock: offer.lock.to_string(),
        vote: vec![
            format!(
                "INSERT INTO triumvir_branch (participant, txn, connection) \
                 VALUES ('{participant}', '{{txn}}', -connection_id() - {{voters}} * {VOTERS_UNIT})"
            ),
            format!(
                "SET @triumvir_wait = @@wait_timeout, @triumvir_idle = @@idle_write_transaction_timeout, {MARIADB_ENDS_SILENCE}"
            ),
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
    }
}

impl CarriedVotes {
    /// What a commit request says about work that was prepared with these `offers`.
    #[doc(hidden)]
    pub fn new<'a>(offers: impl IntoIterator<Item = &'a CarriedStatements>, proved: bool) -> Self {
        let mut offers: Vec<_> = offers.into_iter().collect();
        offers.sort_unstable_by_key(|offer| &offer.voter);
        let locks: Vec<_> = offers.iter().map(|offer| &*offer.lock).collect();
        Self {
            voters: offers.iter().map(|offer| &*offer.voter).collect(),
            proved,
            locks: locks.join(","),
        }
    }
}
