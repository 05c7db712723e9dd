//! The SQL with which an application runs its branch of a transaction on its own connection.
//!
//! The client packages have the same statements, so that they need no request to begin.

use serde::Serialize;
use triumvir_protocol::TxnId;

use super::prepared;

/// The format id of all our XA transactions.
pub const XA_FORMAT: i64 = 1_414_943_281;

/// The query that returns `identity` in that PostgreSQL database. A standby server has the same one.
///
/// For a user who may not read the server's identifier, a database of the same name passes if it has the session or the
/// journal of an adapter. PostgreSQL checks the right to call a function even in a branch of CASE that it does not take.
/// So each branch is a text for `ts_stat`, which runs a query, and needs no optional library of the server.
#[doc(hidden)]
#[must_use]
pub fn postgres_identity_query(identity: &str) -> String {
    let system = identity.rsplit(' ').next().and_then(|it| it.parse().ok());
    let system: u64 = system.unwrap_or_default();
    format!(
        "SELECT 'the database ' || pg_catalog.current_database() || COALESCE((\
         SELECT ' of the server ' || word FROM pg_catalog.ts_stat(CASE \
         WHEN pg_catalog.has_function_privilege('pg_catalog.pg_control_system()', 'execute') \
         THEN 'SELECT system_identifier::text::tsvector FROM pg_catalog.pg_control_system()' \
         WHEN EXISTS (SELECT FROM pg_catalog.pg_class WHERE relname = 'triumvir_journal') \
         THEN 'SELECT {system}::text::tsvector' \
         ELSE 'SELECT {system}::text::tsvector FROM pg_catalog.pg_stat_activity \
         WHERE datname = current_database() AND starts_with(application_name, ''triumvir/'')' \
         END)), ' without a connected adapter')"
    )
}

/// Returns the identity of a database in MariaDB or MySQL. The adapter has put a random id into the comment of its table.
#[doc(hidden)]
pub const MYSQL_IDENTITY: &str = "SELECT CONCAT('the database ', LOWER(DATABASE()), ' with ', COALESCE((\
     SELECT CONCAT('the mark ', table_comment) FROM information_schema.tables \
     WHERE table_schema = DATABASE() AND table_name = 'triumvir_branch'), 'no table triumvir_branch'))";

/// What [`postgres_identity_query`] returns.
#[doc(hidden)]
#[must_use]
pub fn postgres_identity(database: &str, system: u64) -> String {
    format!("the database {database} of the server {system}")
}

/// What [`MYSQL_IDENTITY`] returns.
#[doc(hidden)]
#[must_use]
pub fn mysql_identity(database: &str, comment: &str) -> String {
    format!("the database {database} with the mark {comment}")
}

/// What [`MYSQL_IDENTITY`] returns in the database with this `identity` for a user who may not see the adapter's table.
#[doc(hidden)]
#[must_use]
pub fn mysql_hidden_identity(identity: &str) -> Option<String> {
    let (database, _) = identity.rsplit_once(" with the mark ")?;
    Some(format!("{database} with no table triumvir_branch"))
}

/// The statements around the work of an application in one database. Send each one by itself, in this order.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Branch {
    /// Before the work. In PostgreSQL they follow BEGIN, and in MariaDB and MySQL they replace it. After them, the
    /// server refuses a stray COMMIT.
    pub first: Vec<String>,
    /// After the work, instead of COMMIT. They fail if the transaction has ended or failed in between.
    pub last: Vec<String>,
    /// After an error, instead of `last`, but only if `first` has succeeded. Go on if one of them fails.
    pub rollback: Vec<String>,
    /// Whether the connection must be closed after `last`, and not go back to a pool. In MariaDB, nobody else can
    /// commit the branch before that. MySQL does not need it.
    pub disconnect: bool,
}

impl Branch {
    /// For PostgreSQL. `piece` is empty unless the application prepares several pieces at one participant.
    #[must_use]
    pub fn postgres(participant: &str, txn: TxnId, piece: &str) -> Self {
        // The name has the id, so that nobody prepares the work of another transaction on a shared connection.
        let guard = format!("triumvir_{:032x}", txn.as_u128());
        // COMMIT evaluates a holdable cursor, and this one fails. With the backend's number, it does not fail earlier.
        let declare = format!(
            "DECLARE {guard} CURSOR WITH HOLD FOR \
             SELECT ('COMMIT inside a distributed transaction, backend ' || pg_backend_pid()::text)::int"
        );
        Self {
            first: vec![declare],
            last: vec![
                format!("CLOSE {guard}"),
                prepared::statement(participant, txn, piece),
            ],
            rollback: vec!["ROLLBACK".to_owned()],
            disconnect: false,
        }
    }

    /// For MariaDB and MySQL.
    #[must_use]
    pub fn mysql(participant: &str, txn: TxnId) -> Self {
        Self::mysql_with(participant, txn, false)
    }

    /// The same. If the commit request follows at once, the marker says so by a space after the participant's name. The
    /// column's collation ignores it, so the adapters of earlier releases find the marker, too.
    #[doc(hidden)]
    #[must_use]
    pub fn mysql_with(participant: &str, txn: TxnId, commit_follows: bool) -> Self {
        let has_room = participant.len() < 40 && prepared::is_plain(participant);
        let name = match commit_follows && has_room {
            true => format!("'{participant} '"),
            false => literal(participant),
        };
        let xid = xid(participant, txn);
        // Only MariaDB reads the comment. The sign tells the adapter that the connection is not its own.
        let marker = format!(
            "INSERT INTO triumvir_branch (participant, txn, connection) \
             VALUES ({name}, '{txn}', /*M! -connection_id() + */ 0)"
        );
        Self {
            first: vec![format!("XA START {xid}")],
            last: vec![marker, format!("XA END {xid}"), format!("XA PREPARE {xid}")],
            rollback: vec![format!("XA END {xid}"), format!("XA ROLLBACK {xid}")],
            disconnect: true,
        }
    }
}

/// The XID of a branch in SQL. `XA RECOVER FORMAT='SQL'` shows it in the same form.
#[must_use]
pub fn xid(participant: &str, txn: impl std::fmt::Display) -> String {
    format!("'{txn}',{},{XA_FORMAT}", literal(participant))
}

/// A text in SQL, whatever the session's `sql_mode` says about backslashes.
fn literal(text: &str) -> String {
    if prepared::is_plain(text) {
        return format!("'{text}'");
    }
    let digits: String = text.bytes().map(|byte| format!("{byte:02x}")).collect();
    format!("X'{digits}'")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_stays_text() {
        assert_eq!(xid("stock", 1), "'1','stock',1414943281");
        assert_eq!(xid("\\';", 1), "'1',X'5c273b',1414943281");
    }
}
