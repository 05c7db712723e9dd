//! Carries out decisions: commits and rolls back prepared transactions, and finds out how a
//! transaction ended that somebody else has finished.

pub(crate) mod marker;
pub(crate) mod moved;
mod outside;

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use triumvir_adapter::End;
use triumvir_adapter::database::Step;
use triumvir_participant::TxnId;
use triumvir_protocol::Decision;

use crate::adapter::MariadbAdapter;
use crate::branches::Seen;
use crate::connect::connection::{Connection, DatabaseError};
use crate::connect::name_lock::{Kill, Session, end};
use crate::finish::marker::{Prepared, State};
use crate::xid::Xids;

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
        let finished = self.finish_and_look(&mut connection, txn, decision, "");
        let (state, is_own) = finished.await.ok()?;
        let is_done = matches!(
            (state, decision),
            (State::Committed, Decision::Commit) | (State::Absent, Decision::Abort)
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

    /// The same. Also returns whether its own statement has finished the branch, without a warning.
    async fn attempt(&self, txn: TxnId, decision: Decision) -> Result<(Step, bool), DatabaseError> {
        let session = self.frame.session()?;
        let mut lent = self.finisher(&session).await?;
        let step = self
            .step(&session, &mut lent.connection, txn, decision)
            .await;
        // After an error, the server may be about to close the connection.
        if step.is_ok() {
            lent.give_back();
        }
        step
    }

    /// Tries once to carry out a decision.
    async fn step(
        &self,
        session: &Session,
        connection: &mut Connection,
        txn: TxnId,
        decision: Decision,
    ) -> Result<(Step, bool), DatabaseError> {
        let xid = self.xids.sql(txn);
        let Some((state, is_own)) = self.try_finish(session, connection, txn, decision).await?
        else {
            return Ok((Step::Again, false));
        };
        let end = match (state, decision) {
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

    /// Like [`finish_and_look`](Self::finish_and_look), with the checks that must precede it. `None` while the branch has
    /// a connection.
    async fn try_finish(
        &self,
        session: &Session,
        connection: &mut Connection,
        txn: TxnId,
        mut decision: Decision,
    ) -> Result<Option<(State, bool)>, DatabaseError> {
        let participant = &self.xids.participant;
        let seen = self.branches.seen(txn);
        let seen = seen.filter(|seen| seen.sighting.session == session.number);
        if let Some(Seen { sighting, stamp }) = seen {
            let check = match sighting.holds(session) {
                true => String::new(),
                false => marker::unchanged(participant, txn, stamp),
            };
            match self
                .finish_and_look(connection, txn, decision, &check)
                .await
            {
                Err(error) if error.is(&marker::CHANGED) || error.is(&UNKNOWN_XID) => {}
                finished => return finished.map(Some),
            }
        }
        let prepared = match marker::state(connection, participant, txn).await? {
            State::Prepared(prepared) => prepared,
            ended => return Ok(Some((ended, false))),
        };
        if seen.is_some_and(|seen| seen.stamp != prepared.stamp) {
            tracing::warn!(%txn, "other work is prepared under the name of a finished branch; rolling it back");
            decision = Decision::Abort;
        }
        if !detach(connection, prepared).await? {
            return Ok(None);
        }
        match self.finish_and_look(connection, txn, decision, "").await {
            Err(error) if error.is(&UNKNOWN_XID) => Ok(Some((
                marker::state(connection, participant, txn).await?,
                false,
            ))),
            finished => finished.map(Some),
        }
    }

    /// Asks the server to finish a prepared transaction, unless a statement of `check` fails. Returns what the marker shows
    /// then, and whether the server's answer proves the end. A commit takes one round trip.
    async fn finish_and_look(
        &self,
        connection: &mut Connection,
        txn: TxnId,
        decision: Decision,
        check: &str,
    ) -> Result<(State, bool), DatabaseError> {
        let participant = &self.xids.participant;
        let finish = statement(&self.xids.sql(txn), decision);
        let look = marker::committed_query(participant, &[txn]);
        let batch = connection
            .batch(&format!("{check}{finish}; {look}"))
            .await?;
        let state = match &batch.results {
            [committed] if !committed.is_empty() => State::Committed,
            _ => marker::state(connection, participant, txn).await?,
        };
        Ok((
            state,
            batch.warnings == 0 && connection.is_acknowledged().await?,
        ))
    }

    /// Returns when the semi-synchronous replica has all that was seen in `session` so far.
    pub(crate) async fn confirm(&self, session: &Session) -> Result<(), DatabaseError> {
        let (mut lent, write) = (self.finisher(session).await?, marker::passing());
        let confirmed = lent.connection.confirm(&write).await;
        if let Err(DatabaseError::Lost { connection, .. }) = confirmed {
            // A session that waits for a replica would outlive its connection.
            let mut other = self.frame.questioner(session).await?;
            end(&mut other.connection, connection.into()).await?;
            other.give_back();
        }
        confirmed.map(|()| lent.give_back())
    }

    /// Makes prepared work durable before a vote in a data directory. By default, `XA PREPARE` waits for no replica in
    /// MariaDB. A vote in the same database does.
    pub(crate) async fn confirm_prepared(&self, session: &Session) -> Result<(), DatabaseError> {
        if self.has_journal() {
            return Ok(());
        }
        let mut lent = self.finisher(session).await?;
        let is_semi_sync = lent.connection.is_semi_sync().await?;
        lent.give_back();
        match is_semi_sync {
            true => self.confirm(session).await,
            false => Ok(()),
        }
    }

    /// What the marker of `txn` shows.
    pub(crate) async fn state(&self, txn: TxnId) -> Result<State, DatabaseError> {
        let session = self.frame.session()?;
        let mut lent = self.frame.questioner(&session).await?;
        let state = marker::state(&mut lent.connection, &self.xids.participant, txn).await?;
        lent.give_back();
        Ok(state)
    }

    /// The transactions of this participant that the server has prepared.
    pub(crate) async fn recover(
        &self,
        connection: &mut Connection,
    ) -> Result<Vec<TxnId>, DatabaseError> {
        self.xids.recover(connection).await
    }
}

/// Tries once to roll back a branch that has a marker, for a copy without a term.
pub(crate) async fn roll_back(
    connection: &mut Connection,
    xids: &Xids,
    txn: TxnId,
) -> Result<(), DatabaseError> {
    if let State::Prepared(prepared) = marker::state(connection, &xids.participant, txn).await?
        && detach(connection, prepared).await?
    {
        finish(connection, &xids.sql(txn), Decision::Abort).await?;
    }
    Ok(())
}

/// Ends the connection that has prepared a branch. Returns whether it is gone. While it is open, the server answers that
/// it does not know the transaction, or even that it has committed it.
async fn detach(connection: &mut Connection, prepared: Prepared) -> Result<bool, DatabaseError> {
    match prepared.owner {
        Some(owner) => Ok(end(connection, owner).await? == Kill::Gone),
        None => Ok(true),
    }
}

/// Asks the server to finish a prepared transaction. Its answer is no proof.
pub(crate) async fn finish(
    connection: &mut Connection,
    xid: &str,
    decision: Decision,
) -> Result<(), DatabaseError> {
    connection.execute(&statement(xid, decision)).await
}

fn statement(xid: &str, decision: Decision) -> String {
    match decision {
        Decision::Commit => format!("XA COMMIT {xid}"),
        Decision::Abort => format!("XA ROLLBACK {xid}"),
    }
}
