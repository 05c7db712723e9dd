//! Runs `COMMIT PREPARED` and `ROLLBACK PREPARED`.
//!
//! Each of these statements fsyncs the server's log. Statements that run on several connections at
//! the same time share one fsync.

use std::time::Duration;

use tokio::sync::watch;
use tokio_postgres::error::SqlState;
use triumvir_adapter::database::{self, Pool, Sighting};
use triumvir_protocol::Decision;

use crate::connect::connection::{Connection, DatabaseError, refusal};
use crate::connect::name_lock::{Health, Session};
use crate::finish::still_open::{self, OpenTransactions};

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
}

/// The connections that finish transactions.
#[derive(Debug)]
pub(crate) struct Finishers {
    health: watch::Receiver<Health>,
    open: OpenTransactions,
    pool: Pool<Finisher>,
}

impl Finishers {
    pub(crate) fn new(health: watch::Receiver<Health>, connections: usize) -> Self {
        Self {
            open: OpenTransactions::start(health.clone()),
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
            let connection = &lent.connection.connection;
            if let Some(xid) = xid
                && !sighting.is_some_and(|sighting| sighting.holds(session))
                && !self.is_open(session, connection, xid).await?
            {
                let what = format!("the transaction {xid} is not prepared any more");
                return Err(refusal(SqlState::UNDEFINED_OBJECT, &what));
            }
            connection
                .run_commit(connection.client.batch_execute(&statement))
                .await
        };
        let ran = ran.await;
        if !matches!(ran, Err(DatabaseError::Lost { .. })) {
            lent.give_back();
        }
        ran
    }

    /// Asks on `own` if the connection for these questions cannot be opened: the server may be full.
    async fn is_open(
        &self,
        session: &Session,
        own: &Connection,
        xid: u64,
    ) -> Result<bool, DatabaseError> {
        match self.open.contain(session, xid).await {
            Err(DatabaseError::Unreachable(_)) if self.stands(session) => {
                Box::pin(still_open::is_open(own, xid)).await
            }
            answer => answer,
        }
    }

    fn stands(&self, session: &Session) -> bool {
        matches!(&*self.health.borrow(), Health::Up(now) if now.number == session.number)
    }
}
