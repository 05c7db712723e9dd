//! The statements for MariaDB and MySQL. These servers refuse COMMIT and ROLLBACK in an XA transaction.

use triumvir_client::{Branch as Statements, Part};
use triumvir_wire::document::branch::xid;
use triumvir_wire::document::carried::MARIADB_ENDS_SILENCE;

use super::Terms;
use super::dialect::{Dialect, hex};
use crate::cluster::Identity;
use crate::driver::Session;

/// Five seconds replace the server's default, as in PostgreSQL.
pub(super) const LOCK_TIMEOUT: &str = "SET @triumvir_timeout = @@innodb_lock_wait_timeout, innodb_lock_wait_timeout = \
    CAST(IF(@@innodb_lock_wait_timeout = 50, 5, @@innodb_lock_wait_timeout) AS UNSIGNED)";
pub(super) const RESTORE: &str =
    "SET innodb_lock_wait_timeout = CAST(@triumvir_timeout AS UNSIGNED)";

/// With a binary log, a crash of MariaDB turns `XA COMMIT … ONE PHASE` back into prepared work. This fails on such a server.
const NO_BINARY_LOG: &str = " /*M! , sql_warnings = IF(@@log_bin, 2, @@sql_warnings) */";

/// The default is for branches that know no identity, and cannot be prepared with it.
#[derive(Default)]
pub(super) struct MySql {
    is_mariadb: bool,
    /// A further assignment, which fails in another database, or on a server with a binary log.
    assertion: String,
}

impl MySql {
    /// Like the default, for branches that may commit without the cluster.
    pub(super) fn without_binary_log() -> Self {
        Self {
            is_mariadb: false,
            assertion: NO_BINARY_LOG.to_owned(),
        }
    }

    pub(super) async fn ask(
        session: &mut dyn Session,
        identity: &Identity,
    ) -> anyhow::Result<Self> {
        // Only MariaDB reads the comment.
        let server = session
            .query("SELECT COALESCE(/*M! 'mariadb', */ 'mysql')")
            .await?;
        let (query, value) = (&identity.query, hex(identity.value.as_bytes()));
        Ok(Self {
            is_mariadb: server.as_deref() == Some("mariadb"),
            assertion: format!(
                ", sql_warnings = IF(CAST(({query}) AS BINARY) = x'{value}', @@sql_warnings, 2)"
            ),
        })
    }
}

impl Dialect for MySql {
    fn begin(&self, terms: &Terms) -> String {
        let mut all = vec![format!("{LOCK_TIMEOUT}{}", self.assertion)];
        // Without autocommit, the assertion has begun a transaction.
        all.push("ROLLBACK AND NO CHAIN".to_owned());
        all.extend(
            terms
                .isolation
                .map(|level| format!("SET TRANSACTION {}", level.sql())),
        );
        all.extend(Statements::mysql(&terms.name, terms.txn).first);
        all.join("; ")
    }

    fn prepare(&self, terms: &Terms, is_prompt: bool) -> (String, Part) {
        let mut last = Statements::mysql_with(&terms.name, terms.txn, is_prompt).last;
        // After the marker, which may wait for a lock.
        last.insert(1, RESTORE.to_owned());
        if self.is_mariadb {
            last.push(format!("SET {MARIADB_ENDS_SILENCE}"));
        }
        (last.join("; "), Part::Prepared(Vec::new()))
    }

    fn can_commit(&self) -> bool {
        self.assertion == NO_BINARY_LOG
    }

    fn commit(&self, terms: &Terms, last: &str) -> String {
        let xid = xid(&terms.name, terms.txn);
        format!("{last}; {RESTORE}; XA END {xid}; XA COMMIT {xid} ONE PHASE")
    }

    fn rollback(&self, terms: &Terms) -> String {
        let rollback = Statements::mysql(&terms.name, terms.txn).rollback;
        format!("{}; {RESTORE}", rollback.join("; "))
    }

    fn must_disconnect(&self) -> bool {
        self.is_mariadb
    }
}
