//! Plain SQL in the adapter's database.

use mysql_async::{Row, Value};
use triumvir_adapter::database::{Dialect, Queries, TextRow};

use crate::Mariadb;
use crate::connect::connection::DatabaseError;

impl Queries for Mariadb {
    const DIALECT: Dialect = Dialect::Mysql;

    async fn query(&self, text: &str) -> Result<Vec<TextRow>, String> {
        let run = async {
            let mut lent = self.adapter.frame.querier().await?;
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
