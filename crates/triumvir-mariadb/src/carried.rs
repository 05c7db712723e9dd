//! The branches of applications that carry their votes. See docs/internals/carried-votes.md.
//!
//! The application's commit is its acceptance, and only the session that has prepared can send that. So a takeover ends
//! that session.

use std::time::Instant;

use parking_lot::Mutex;
use triumvir_adapter::database::{self, Server as _, Sighting};
use triumvir_participant::{Carrier, ResourceError, Taken, TxnId};
use triumvir_protocol::{Decision, Fate, HorizonNotice, Voters};
use triumvir_wire::document::carried::{MARIADB_IS_DURABLE, mariadb_lock};

use crate::adapter::MariadbAdapter;
use crate::branches::Seen;
use crate::connect::connection::{Connection, DatabaseError};
use crate::connect::name_lock::{Kill, NameLock, end};
use crate::finish::marker::{self, State};

/// What lasts for one term.
#[derive(Debug, Default)]
pub(crate) struct Offered {
    /// The connection with the lock. It runs nothing else, so no failure of a query costs the lock.
    connection: tokio::sync::Mutex<Option<Connection>>,
    over: Mutex<HorizonNotice>,
}

impl Offered {
    /// Whether the marker or the tombstone of this carried transaction may go.
    pub(crate) fn is_over(&self, txn: TxnId) -> bool {
        self.over.lock().is_over(txn)
    }
}

impl MariadbAdapter {
    /// The rows of a query of the adapter's own.
    async fn ask<T>(&self, query: &str) -> Result<Vec<T>, DatabaseError>
    where
        T: mysql_async::prelude::FromRow + Send + 'static,
    {
        let session = self.frame.session()?;
        let mut lent = self.frame.questioner(&session).await?;
        let rows = lent.connection.rows(query).await?;
        lent.give_back();
        Ok(rows)
    }

    /// The inner error says which condition does not hold.
    async fn try_offer(&self, lock: i64) -> Result<Result<(), String>, DatabaseError> {
        if let Some(why) = &self.frame.session()?.facts.hindrance {
            return Ok(Err(why.clone()));
        }
        // Only MariaDB reads the comment.
        let query = format!("SELECT COALESCE(/*M! {MARIADB_IS_DURABLE}, */ NULL)");
        match self.ask::<Option<bool>>(&query).await?.pop().flatten() {
            Some(true) => {}
            Some(false) => {
                return Ok(Err(
                    "it has a semi-synchronous replica, or does not fsync each commit".to_owned(),
                ));
            }
            None => {
                return Ok(Err(
                    "in MySQL, any session can commit prepared work".to_owned()
                ));
            }
        }
        let mut kept = self.offered.connection.lock().await;
        // After an error, the connection is closed.
        let mut connection = match kept.take() {
            Some(connection) => connection,
            None => NameLock::connect(&self.frame.session()?.facts).await?,
        };
        let name = mariadb_lock(lock);
        connection
            .execute(&format!(
                "DO IF(IS_FREE_LOCK({name}), GET_LOCK({name}, 0), 0)"
            ))
            .await?;
        *kept = Some(connection);
        Ok(Ok(()))
    }

    /// Succeeds when no session has the lock.
    async fn release(&self, lock: i64) -> Result<(), DatabaseError> {
        let name = mariadb_lock(lock);
        if let Some(mut connection) = self.offered.connection.lock().await.take() {
            connection
                .execute(&format!("DO RELEASE_LOCK({name})"))
                .await?;
            connection.close().await;
        }
        let is_free = self
            .ask::<bool>(&format!("SELECT IS_FREE_LOCK({name})"))
            .await?
            == [true];
        let held = || DatabaseError::Unreachable("a lost connection still has the lock".to_owned());
        is_free.then_some(()).ok_or_else(held)
    }

    async fn try_take_over(&self, txn: TxnId) -> Result<Taken, DatabaseError> {
        let (session, state) = self.looks.at(txn).await?;
        let mut lent = self.finisher(&session).await?;
        let before = match state {
            Some(State::Prepared(work)) if work.voters.is_some() => work,
            _ => {
                let state =
                    marker::refuse(&mut lent.connection, &self.xids.participant, txn).await?;
                lent.give_back();
                return Ok(match state {
                    Some(State::Committed) => Taken::Found(Fate::Committed, None),
                    Some(State::Absent) => Taken::Nothing,
                    Some(State::Prepared(_)) | None => Taken::Busy,
                });
            }
        };
        let killed = match before.owner {
            Some(owner) => end(&mut lent.connection, owner).await?,
            None => Kill::Gone,
        };
        lent.give_back();
        // The session may have committed after the first look.
        let (at, (_, state)) = (Instant::now(), self.looks.at(txn).await?);
        match state {
            Some(State::Prepared(work)) if killed == Kill::Gone && work.stamp == before.stamp => {
                work.flush.check()?;
                let seen = Seen {
                    sighting: Sighting {
                        session: session.number,
                        at,
                    },
                    stamp: work.stamp,
                };
                let write = self.branches.vote(txn, &session.facts.store, Some(seen));
                Ok(Taken::Found(Fate::Prepared, Some(write.into())))
            }
            _ => Ok(Taken::Busy),
        }
    }
}

#[triumvir_participant::async_trait]
impl Carrier for MariadbAdapter {
    async fn offer(&self, lock: i64) -> Result<(), String> {
        self.try_offer(lock)
            .await
            .map_err(|error| error.to_string())?
    }

    async fn withdraw(&self, lock: i64) -> Result<(), ResourceError> {
        self.release(lock).await.map_err(ResourceError::new)
    }

    async fn prepared(&self) -> Result<Vec<(TxnId, Voters)>, ResourceError> {
        database::carried::prepared(self).await
    }

    async fn committed(&self, txns: &[TxnId]) -> Result<Vec<TxnId>, ResourceError> {
        let query = marker::committed_query(&self.xids.participant, txns);
        Ok(marker::ids(
            self.ask(&query).await.map_err(ResourceError::new)?,
        ))
    }

    async fn committed_above(&self, bound: TxnId) -> Result<Option<TxnId>, ResourceError> {
        let query = marker::carried_above_query(&self.xids.participant, bound, 1);
        Ok(marker::ids::<Vec<_>>(self.ask(&query).await.map_err(ResourceError::new)?).pop())
    }

    async fn take_over(&self, txn: TxnId) -> Result<Taken, ResourceError> {
        self.try_take_over(txn).await.map_err(ResourceError::new)
    }

    async fn discard(&self, txn: TxnId) -> Result<(), ResourceError> {
        let step = self.try_conclude(txn, Decision::Abort).await;
        step.map(drop).map_err(ResourceError::new)
    }

    async fn report_lost(&self, txn: TxnId) {
        self.frame
            .cluster
            .ended_otherwise(txn, database::carried::LOST)
            .await;
    }

    /// The search for orphans deletes these markers with all others, when they are old enough.
    async fn forget(&self, over: &HorizonNotice) -> Result<(), ResourceError> {
        *self.offered.over.lock() = over.clone();
        Ok(())
    }
}
