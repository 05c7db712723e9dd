//! Carries out decisions: commits and rolls back prepared transactions, and finds out how a
//! transaction ended that somebody else has finished.

pub(crate) mod marker;
mod outside;

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use triumvir_adapter::End;
use triumvir_adapter::database::Step;
use triumvir_participant::TxnId;
use triumvir_protocol::Decision;

use crate::adapter::MariadbAdapter;
use crate::connect::connection::{Connection, DatabaseError};
use crate::connect::name_lock::{Kill, end};
use crate::finish::marker::{Prepared, State};

/// The error number for an XID that the server does not know.
pub(crate) const UNKNOWN_XID: u16 = 1397;

impl MariadbAdapter {
    /// Carries out a decision. Retries for as long as it takes. Also returns whether the adapter's own statement has done
    /// it, without a warning. What was only found finished may be missing on a replica.
    pub(crate) async fn conclude(self: &Arc<Self>, txn: TxnId, decision: Decision) -> (End, bool) {
        if let Some(is_own) = self.finish_by_owner(txn, decision).await {
            return (End::AsDecided, is_own);
        }
        let is_own = AtomicBool::new(false);
        let attempt = || async {
            let (step, own) = self.attempt(txn, decision).await?;
            is_own.store(own, Relaxed);
            Ok(step)
        };
        let end = self.frame.conclude(txn, "", decision, attempt).await;
        (end, is_own.into_inner())
    }

    /// The usual case: the connection that has prepared the transaction is still open. `None` if it has not ended.
    async fn finish_by_owner(self: &Arc<Self>, txn: TxnId, decision: Decision) -> Option<bool> {
        let session = self.frame.session().ok()?;
        let mut connection = self.runners.take_owner(txn, &session)?;
        if connection.was_reset().await.ok()? {
            return None;
        }
        let xid = self.xids.sql(txn);
        let is_own = finish(&mut connection, &xid, decision).await.ok()?;
        let finished = marker::state(&mut connection, &self.xids.participant, txn);
        let is_done = matches!(
            (finished.await, decision),
            (Ok(State::Committed), Decision::Commit) | (Ok(State::Absent), Decision::Abort)
        );
        if is_done {
            let adapter = self.clone();
            tokio::spawn(async move { adapter.runners.recycle(&session, connection).await });
        }
        is_done.then_some(is_own)
    }

    /// Tries once to carry out a decision, with a connection of its own.
    pub(crate) async fn try_conclude(
        &self,
        txn: TxnId,
        decision: Decision,
    ) -> Result<Step, DatabaseError> {
        Ok(self.attempt(txn, decision).await?.0)
    }

    /// The same. Also returns what [`finish`] has returned.
    async fn attempt(&self, txn: TxnId, decision: Decision) -> Result<(Step, bool), DatabaseError> {
        let session = self.frame.session()?;
        let mut lent = self.finisher(&session).await?;
        let step = self.step(&mut lent.connection, txn, decision).await;
        // After an error, the server may be about to close the connection.
        if step.is_ok() {
            lent.give_back();
        }
        step
    }

    /// Tries once to carry out a decision.
    async fn step(
        &self,
        connection: &mut Connection,
        txn: TxnId,
        decision: Decision,
    ) -> Result<(Step, bool), DatabaseError> {
        let (participant, xid) = (&self.xids.participant, self.xids.sql(txn));
        let mut is_own = false;
        if let State::Prepared(Prepared {
            owner,
            from_request,
            ..
        }) = marker::state(connection, participant, txn).await?
        {
            if let Some(owner) = owner {
                // While this connection is open, the server answers that it does not know the
                // transaction, or even that it has committed it.
                match end(connection, owner).await? {
                    Kill::Gone => {}
                    // The number belongs to somebody else after a failover: the owner was a connection
                    // of the adapter, or the vote has seen it end.
                    Kill::Denied if from_request || decision == Decision::Commit => {}
                    Kill::Ending | Kill::Denied => return Ok((Step::Again, false)),
                }
            }
            match finish(connection, &xid, decision).await {
                Err(error) if error.is(&UNKNOWN_XID) => {}
                finished => is_own = finished?,
            }
        }
        let end = match (marker::state(connection, participant, txn).await?, decision) {
            (State::Committed, Decision::Commit) | (State::Absent, Decision::Abort) => {
                End::AsDecided
            }
            (State::Absent, Decision::Commit) => End::Otherwise(format!(
                "the database has no changes of {xid}: somebody else has rolled it back, or the server \
                 has lost it, although the transaction is committed"
            )),
            (State::Committed, Decision::Abort) => End::Otherwise(format!(
                "somebody else has committed {xid} in the database, although the transaction is aborted"
            )),
            (State::Prepared(_), _) => {
                let step = match self.recover(connection).await?.contains(&txn) {
                    true => Step::Again,
                    false => Step::Stuck(Cow::Borrowed(
                        "the server cannot finish it before it is restarted: somebody ran XA COMMIT or \
                         XA ROLLBACK after a proxy had reset the connection that prepared it",
                    )),
                };
                return Ok((step, false));
            }
        };
        Ok((Step::End(end), is_own))
    }

    /// Whether the marker of `txn` is committed.
    pub(crate) async fn is_committed(&self, txn: TxnId) -> Result<bool, DatabaseError> {
        let session = self.frame.session()?;
        let mut lent = self.frame.questioner(&session).await?;
        let is_committed =
            marker::is_committed(&mut lent.connection, &self.xids.participant, txn).await?;
        lent.give_back();
        Ok(is_committed)
    }

    /// The transactions of this participant that the server has prepared.
    pub(crate) async fn recover(
        &self,
        connection: &mut Connection,
    ) -> Result<Vec<TxnId>, DatabaseError> {
        self.xids.recover(connection).await
    }
}

/// Asks the server to finish a prepared transaction. Its answer is no proof. Returns whether that has no warning.
pub(crate) async fn finish(
    connection: &mut Connection,
    xid: &str,
    decision: Decision,
) -> Result<bool, DatabaseError> {
    let verb = match decision {
        Decision::Commit => "COMMIT",
        Decision::Abort => "ROLLBACK",
    };
    connection.execute(&format!("XA {verb} {xid}")).await?;
    Ok(connection.conn.get_warnings() == 0)
}
