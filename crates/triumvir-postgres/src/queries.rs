//! Plain SQL in the adapter's database.

use tokio_postgres::SimpleQueryMessage;
use triumvir_adapter::database::{Dialect, Lent, Queries, TextRow};

use crate::Postgres;
use crate::adapter::PostgresAdapter;
use crate::connect::connection::{Connection, DatabaseError};

/// Those of each new connection. The server must not go on with a statement that the adapter has given up.
const SETTINGS: &str = "set default_transaction_isolation = 'read committed'; set lock_timeout = '1s'; \
    set enable_seqscan = off; set enable_bitmapscan = off; set jit = off";

impl PostgresAdapter {
    /// A connection for plain SQL.
    pub(crate) async fn querier(&self) -> Result<Lent<'_, Connection>, DatabaseError> {
        let time = self.config.call_timeout.as_millis();
        let set_up = |connection: Connection| async move {
            let settings = format!("{SETTINGS}; set statement_timeout = {time}");
            let set = connection.client.batch_execute(&settings);
            connection.run(set).await?;
            Ok(connection)
        };
        self.frame.querier(set_up).await
    }
}

impl Queries for Postgres {
    const DIALECT: Dialect = Dialect::Postgres;

    fn cannot_prepare(&self) -> bool {
        let session = self.adapter.frame.session();
        session.is_ok_and(|session| !session.facts.can_prepare)
    }

    async fn query(&self, text: &str) -> Result<Vec<TextRow>, String> {
        let run = async {
            let lent = self.adapter.querier().await?;
            let query = lent.connection.client.simple_query(text);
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
