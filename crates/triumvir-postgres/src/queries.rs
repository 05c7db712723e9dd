//! Plain SQL in the adapter's database.

use tokio_postgres::SimpleQueryMessage;
use triumvir_adapter::database::{Dialect, Queries, TextRow};

use crate::Postgres;
use crate::connect::connection::DatabaseError;

/// They end with the statements. The server must not go on with a statement that the adapter has given up.
const SETTINGS: &str = "set transaction isolation level read committed; set local lock_timeout = '3s'; \
    set local enable_seqscan = off; set local enable_bitmapscan = off; set local jit = off";

impl Queries for Postgres {
    const DIALECT: Dialect = Dialect::Postgres;

    async fn query(&self, text: &str) -> Result<Vec<TextRow>, String> {
        let time = self.adapter.config.call_timeout.as_millis();
        let text = format!("{SETTINGS}; set local statement_timeout = {time}; {text}");
        let run = async {
            let lent = self.adapter.frame.querier().await?;
            let query = lent.connection.client.simple_query(&text);
            let messages = lent.connection.run_commit(query).await;
            if !matches!(messages, Err(DatabaseError::Lost { .. })) {
                lent.give_back();
            }
            messages
        };
        let messages = run.await.map_err(|error| error.to_string())?;
        let rows = messages.into_iter().filter_map(|message| match message {
            SimpleQueryMessage::Row(row) => {
                let value = |at| row.try_get(at).ok().flatten().map(Vec::from);
                Some((0..row.len()).map(value).collect())
            }
            _ => None,
        });
        Ok(rows.collect())
    }
}
