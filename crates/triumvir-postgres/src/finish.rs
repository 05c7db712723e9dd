//! Runs `COMMIT PREPARED` and `ROLLBACK PREPARED`.
//!
//! Each of these statements forces the server's log. Statements that run on several connections at
//! the same time share one force.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio_postgres::error::SqlState;
use triumvir_adapter::database::Pool;
use triumvir_protocol::Decision;

use crate::connection::{Connection, DatabaseError, refusal};
use crate::guard::{Health, Session};
use crate::open::OpenTransactions;

/// For so long, a name is taken to belong to the transaction that was seen under it, and the server is not asked again.
/// Meanwhile somebody else would have to finish this transaction, and an application to prepare another one.
const SIGHTING_HOLDS: Duration = Duration::from_millis(100);

/// When prepared transactions were seen under their names.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sighting {
    /// The number of the session.
    pub(crate) session: u64,
    /// A time before the query.
    pub(crate) at: Instant,
}

impl Sighting {
    fn holds(self, session: &Session) -> bool {
        self.session == session.number && self.at.elapsed() < SIGHTING_HOLDS
    }
}

/// The connections that finish transactions, one pool for each role: only the role that prepared a
/// transaction, or a superuser, may finish it.
#[derive(Debug)]
pub(crate) struct Finishers {
    health: watch::Receiver<Health>,
    open: OpenTransactions,
    connections: usize,
    by_role: Mutex<HashMap<Option<String>, Arc<Pool<Connection>>>>,
}

impl Finishers {
    pub(crate) fn new(health: watch::Receiver<Health>, connections: usize) -> Self {
        Self {
            open: OpenTransactions::start(health.clone()),
            health,
            connections,
            by_role: Mutex::default(),
        }
    }

    /// Finishes the transaction that `owner` has prepared under `name`, as it was seen in
    /// `session`. If `xid` is given, the transaction with this id must still be prepared, because
    /// the name may belong to another transaction by now. If it is not, this returns the same error
    /// as the server returns for an unknown name. A recent `sighting` saves this question.
    pub(crate) async fn finish(
        &self,
        session: &Session,
        name: &str,
        owner: &str,
        decision: Decision,
        xid: Option<u64>,
        sighting: Option<Sighting>,
    ) -> Result<(), DatabaseError> {
        let verb = match decision {
            Decision::Commit => "COMMIT",
            Decision::Abort => "ROLLBACK",
        };
        let statement = format!("{verb} PREPARED '{}'", name.replace('\'', "''"));
        let role = session.facts.role_for(owner);
        let pool = self.pool(role);
        // Rare steps are boxed, here and in the callers. Otherwise every commit would copy their large futures.
        let open = async { Box::pin(session.facts.connect(role)).await };
        let lent = pool.take(session.number, open).await?;
        if !self.stands(session) {
            // The session was lost in the meantime. Another adapter may have been active, and the
            // name may now belong to another transaction.
            let reason = "the database connection was lost in the meantime".to_owned();
            return Err(DatabaseError::Unreachable(reason));
        }
        let ran = async {
            if let Some(xid) = xid
                && !sighting.is_some_and(|sighting| sighting.holds(session))
                && !self.open.contain(session, xid).await?
            {
                let what = format!("the transaction {xid} is not prepared any more");
                return Err(refusal(SqlState::UNDEFINED_OBJECT, &what));
            }
            let run = lent.connection.client.batch_execute(&statement);
            lent.connection.run(run).await
        };
        let ran = ran.await;
        if !matches!(ran, Err(DatabaseError::Lost { .. })) {
            lent.give_back();
        }
        ran
    }

    fn stands(&self, session: &Session) -> bool {
        matches!(&*self.health.borrow(), Health::Up(now) if now.number == session.number)
    }

    fn pool(&self, role: Option<&str>) -> Arc<Pool<Connection>> {
        let role = role.map(str::to_owned);
        let mut by_role = self.by_role.lock().unwrap_or_else(PoisonError::into_inner);
        let new = || Arc::new(Pool::new(self.connections));
        by_role.entry(role).or_insert_with(new).clone()
    }
}
