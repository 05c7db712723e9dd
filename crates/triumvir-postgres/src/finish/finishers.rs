//! Runs `COMMIT PREPARED` and `ROLLBACK PREPARED`.
//!
//! Each of these statements fsyncs the server's log. Statements that run on several connections at
//! the same time share one fsync.

use std::time::Duration;

use futures::future::join;
use tokio::sync::watch;
use tokio_postgres::error::SqlState;
use triumvir_adapter::database::{self, Pool, Sighting};
use triumvir_protocol::Decision;

use crate::connect::connection::{Backend, Connection, DatabaseError, refusal};
use crate::connect::name_lock::{Health, Session};

/// A connection that finishes transactions. Only the role that prepared one, or a superuser, may finish it.
#[derive(Debug)]
struct Finisher {
    connection: Connection,
    /// The role that it acts as. `None` if it is the one with which sessions begin.
    role: Option<String>,
}

impl database::Connection for Finisher {
    fn is_usable(&self, idle: Duration) -> bool {
        self.connection.is_usable(idle)
    }
}

impl Finisher {
    async fn open(session: &Session) -> Result<Self, DatabaseError> {
        // Rare steps are boxed, here and in the callers. Otherwise every commit would copy their large futures.
        let connection = Box::pin(session.facts.connect()).await?;
        Ok(Self {
            connection,
            role: None,
        })
    }

    async fn act_as(&mut self, role: Option<&str>) -> Result<(), DatabaseError> {
        if self.role.as_deref() != role {
            let set = match role {
                Some(role) => format!("SET ROLE \"{}\"", role.replace('"', "\"\"")),
                None => "RESET ROLE".to_owned(),
            };
            let connection = &self.connection;
            Box::pin(connection.run(connection.client.batch_execute(&set))).await?;
            self.role = role.map(str::to_owned);
        }
        Ok(())
    }

    /// Runs `statement` only if the transaction `xid` has not ended, in one round trip. The statement cannot share a
    /// transaction block with the check, so it follows in a pipeline. A check that fails leaves its block open, and the
    /// server then refuses the statement.
    async fn run_if_open(&self, xid: u64, statement: &str) -> Result<(), DatabaseError> {
        let check = format!(
            "BEGIN; SELECT ('the transaction is ' || coalesce(status, 'unknown'))::int \
             FROM pg_xact_status('{xid}') status WHERE status IS DISTINCT FROM 'in progress'; COMMIT"
        );
        let (connection, client) = (&self.connection, &self.connection.client);
        let both = async {
            // The driver sends requests in the order in which they are first polled.
            match join(
                client.batch_execute(&check),
                client.batch_execute(statement),
            )
            .await
            {
                (Ok(()), ran) => ran,
                (failed, _) => client.batch_execute("ROLLBACK").await.and(failed),
            }
        };
        match connection.run_commit(both).await {
            Err(error) if error.is(&SqlState::INVALID_TEXT_REPRESENTATION) => {
                let what = format!("the transaction {xid} is not prepared any more");
                Err(refusal(SqlState::UNDEFINED_OBJECT, &what))
            }
            ran => ran,
        }
    }
}

/// The connections that finish transactions.
#[derive(Debug)]
pub(crate) struct Finishers {
    health: watch::Receiver<Health>,
    pool: Pool<Finisher>,
}

impl Finishers {
    pub(crate) fn new(health: watch::Receiver<Health>, connections: usize) -> Self {
        Self {
            health,
            pool: Pool::new(connections),
        }
    }

    /// See [`Pool::try_keep_one`].
    pub(crate) async fn keep_one(&self, session: &Session) -> Result<(), DatabaseError> {
        self.pool
            .try_keep_one(session.number, Finisher::open(session))
            .await
    }

    /// Finishes the transaction that `owner` has prepared under `name`, as it was seen in
    /// `session`. If `xid` is given, the transaction with this id must still be prepared, because
    /// the name may belong to another transaction by now. If it is not, this returns the same error
    /// as the server returns for an unknown name. A recent `sighting` saves this question.
    /// The inner result is that of the statement, after the server process that it was sent to.
    pub(crate) async fn finish(
        &self,
        session: &Session,
        name: &str,
        owner: &str,
        decision: Decision,
        xid: Option<u64>,
        sighting: Option<Sighting>,
    ) -> Result<(Backend, Result<(), DatabaseError>), DatabaseError> {
        let verb = match decision {
            Decision::Commit => "COMMIT",
            Decision::Abort => "ROLLBACK",
        };
        let statement = format!("{verb} PREPARED '{}'", name.replace('\'', "''"));
        let mut lent = self
            .pool
            .take(session.number, Finisher::open(session))
            .await?;
        let acting = lent.connection.act_as(session.facts.role_for(owner)).await;
        if !self.stands(session) {
            // The session was lost in the meantime. Another adapter may have been active, and the
            // name may now belong to another transaction.
            let reason = "the database connection was lost in the meantime".to_owned();
            return Err(DatabaseError::Unreachable(reason));
        }
        let ran = async {
            acting?;
            let Finisher { connection, .. } = &lent.connection;
            match xid.filter(|_| !sighting.is_some_and(|sighting| sighting.holds(session))) {
                Some(xid) => Box::pin(lent.connection.run_if_open(xid, &statement)).await,
                None => {
                    let ran = connection.client.batch_execute(&statement);
                    connection.run_commit(ran).await
                }
            }
        };
        let (ran, backend) = (ran.await, lent.connection.connection.backend.clone());
        if !matches!(ran, Err(DatabaseError::Lost { .. })) {
            lent.give_back();
        }
        Ok((backend, ran))
    }

    fn stands(&self, session: &Session) -> bool {
        matches!(&*self.health.borrow(), Health::Up(now) if now.number == session.number)
    }
}
