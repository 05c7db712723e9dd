//! Carries out decisions: commits and rolls back prepared transactions, and finds out how a
//! transaction ended that somebody else has finished.

use std::borrow::Cow;
use std::sync::Arc;

use triumvir_adapter::End;
use triumvir_adapter::database::Step;
use triumvir_participant::TxnId;
use triumvir_protocol::Decision;

use crate::connection::{Connection, DatabaseError};
use crate::guard::{Kill, end};
use crate::marker::{self, Prepared, State};
use crate::shared::Shared;

/// The error number for an XID that the server does not know.
pub(crate) const UNKNOWN_XID: u16 = 1397;

impl Shared {
    /// Carries out a decision. Retries for as long as it takes.
    pub(crate) async fn conclude(self: &Arc<Self>, txn: TxnId, decision: Decision) -> End {
        if self.finish_by_owner(txn, decision).await {
            return End::AsDecided;
        }
        let attempt = || self.try_conclude(txn, decision);
        self.frame.conclude(txn, "", decision, attempt).await
    }

    /// The usual case: the connection that has prepared the transaction is still open.
    async fn finish_by_owner(self: &Arc<Self>, txn: TxnId, decision: Decision) -> bool {
        let Ok(session) = self.frame.session() else {
            return false;
        };
        let Some(mut connection) = self.runners.take_owner(txn, &session) else {
            return false;
        };
        if !matches!(connection.was_reset().await, Ok(false)) {
            return false;
        }
        let finished = async {
            finish(&mut connection, &self.xids.sql(txn), decision).await?;
            marker::state(&mut connection, &self.xids.participant, txn).await
        };
        let is_done = matches!(
            (finished.await, decision),
            (Ok(State::Committed), Decision::Commit) | (Ok(State::Absent), Decision::Abort)
        );
        if is_done {
            let shared = self.clone();
            tokio::spawn(async move { shared.runners.recycle(&session, connection).await });
        }
        is_done
    }

    /// Tries once to carry out a decision, with a connection of its own.
    pub(crate) async fn try_conclude(
        &self,
        txn: TxnId,
        decision: Decision,
    ) -> Result<Step, DatabaseError> {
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
    ) -> Result<Step, DatabaseError> {
        let (participant, xid) = (&self.xids.participant, self.xids.sql(txn));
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
                    Kill::Ending | Kill::Denied => return Ok(Step::Again),
                }
            }
            match finish(connection, &xid, decision).await {
                Err(error) if error.is(&UNKNOWN_XID) => {}
                finished => finished?,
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
                return Ok(match self.recover(connection).await?.contains(&txn) {
                    true => Step::Again,
                    false => Step::Stuck(Cow::Borrowed(
                        "the server cannot finish it before it is restarted: somebody ran XA COMMIT or \
                         XA ROLLBACK after a proxy had reset the connection that prepared it",
                    )),
                });
            }
        };
        Ok(Step::End(end))
    }

    /// The transactions of this participant that the server has prepared.
    pub(crate) async fn recover(
        &self,
        connection: &mut Connection,
    ) -> Result<Vec<TxnId>, DatabaseError> {
        let found = connection
            .rows::<(i64, usize, usize, Vec<u8>)>("XA RECOVER")
            .await?;
        let ours = found
            .into_iter()
            .filter_map(|(format, first, _, data)| self.xids.parse(format, first, &data));
        Ok(ours.collect())
    }
}

/// Asks the server to finish a prepared transaction. Its answer is no proof.
pub(crate) async fn finish(
    connection: &mut Connection,
    xid: &str,
    decision: Decision,
) -> Result<(), DatabaseError> {
    let verb = match decision {
        Decision::Commit => "COMMIT",
        Decision::Abort => "ROLLBACK",
    };
    connection.execute(&format!("XA {verb} {xid}")).await
}
