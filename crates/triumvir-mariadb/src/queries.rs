//! Plain SQL in the adapter's database.

use mysql_async::{Row, Value};
use triumvir_adapter::database::{Dialect, Queries, TextRow};

use crate::Mariadb;
use crate::connect::connection::{Connection, DatabaseError};

/// Those of each new connection. The server's defaults may show uncommitted rows, garble text, repeat an hour, or wait for a
/// locked row for long.
const SETTINGS: &str = "SET NAMES utf8mb4; SET time_zone = '+00:00', innodb_lock_wait_timeout = 1; \
    SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ";

impl Queries for Mariadb {
    const DIALECT: Dialect = Dialect::Mysql;

    fn cannot_prepare(&self) -> bool {
        let session = self.adapter.frame.session();
        session.is_ok_and(|session| session.facts.hindrance.is_some())
    }

    async fn query(&self, text: &str) -> Result<Vec<TextRow>, String> {
        let set_up = |mut connection: Connection| async move {
            connection.execute(SETTINGS).await?;
            Ok(connection)
        };
        let run = async {
            let mut lent = self.adapter.frame.querier(set_up).await?;
            // After a refusal, a setting for the next transaction may be left.
            let rows = lent.connection.rows::<Row>(text).await?;
            lent.give_back();
            Ok::<_, DatabaseError>(rows)
        };
        let rows = run.await.map_err(|error| error.to_string())?;
        let text = |value| match value {
            Value::Bytes(bytes) => Some(bytes),
            _ => None,
        };
        let row = |row: Row| row.unwrap().into_iter().map(text).collect();
        Ok(rows.into_iter().map(row).collect())
    }
}
