//! The connections that run SQL from commit requests.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use triumvir_adapter::Statement;
use triumvir_adapter::database::Pool;
use triumvir_participant::{Refusal, TxnId};

use crate::connect::connection::{Connection, DatabaseError};
use crate::connect::name_lock::Session;
use crate::vote::statements;

#[derive(Debug)]
pub(crate) struct Runners {
    pool: Pool<Arc<Connection>>,
    /// The connections that run statements now, by transaction.
    busy: Mutex<HashMap<TxnId, Arc<Connection>>>,
}

impl Runners {
    pub(crate) fn new(connections: usize) -> Self {
        Self {
            pool: Pool::new(connections),
            busy: Mutex::default(),
        }
    }

    /// Runs `statements` and prepares them as `name`. Returns the results as JSON.
    pub(crate) async fn run(
        &self,
        session: &Session,
        txn: TxnId,
        name: &str,
        statements: &[Statement],
    ) -> Result<Vec<u8>, Refusal> {
        let open = async { session.facts.connect().await.map(Arc::new) };
        let lent = self.pool.take(session.number, open).await;
        let lent = lent.map_err(|error: DatabaseError| {
            Refusal::new("unavailable", error.to_string()).retryable()
        })?;
        self.busy().insert(txn, lent.connection.clone());
        let ran = statements::run(&lent.connection, name, statements).await;
        self.busy().remove(&txn);
        // After an error the state of the connection is uncertain, so it is closed.
        if ran.is_ok() && statements::forget_settings(&lent.connection).await {
            lent.give_back();
        }
        ran
    }

    /// Cancels the running statements of `txn`.
    pub(crate) async fn cancel(&self, txn: TxnId) {
        let running = self.busy().get(&txn).cloned();
        if let Some(connection) = running {
            connection.cancel().await;
        }
    }

    fn busy(&self) -> MutexGuard<'_, HashMap<TxnId, Arc<Connection>>> {
        self.busy.lock()
    }
}
