//! Finishes prepared transactions in the database, and finds out how a transaction ended that is no
//! longer prepared.

pub(crate) mod finishers;
mod outside;

use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::sleep;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::ToSql;
use triumvir_adapter::End;
use triumvir_adapter::database::{Sighting, Step};
use triumvir_participant::TxnId;
use triumvir_protocol::Decision;
use triumvir_wire::v1::{PostgresBranch, PostgresPiece};

use crate::adapter::PostgresAdapter;
use crate::connect::connection::{Backend, DatabaseError};
use crate::connect::name_lock::{Session, end_session};
use crate::vote::prepared::{Found, Look, Seen};

const RETRY_MIN: Duration = Duration::from_millis(10);
const RETRY_MAX: Duration = Duration::from_secs(5);

/// A write that needs no table and no right. A transaction that has written nothing does not wait for standby servers.
const CONFIRM: &str =
    "select lo_unlink(lo_create(0)) where current_setting('synchronous_standby_names') <> ''";

/// How a database transaction ended that is no longer prepared.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Fate {
    Committed,
    RolledBack,
    InProgress,
    /// The database does not show how it ended, for this reason.
    Unknown(String),
}

impl PostgresAdapter {
    /// Reads what is prepared for `txn`.
    pub(crate) async fn look(&self, txn: TxnId) -> Result<Seen, DatabaseError> {
        let ended = || DatabaseError::Unreachable("the adapter is about to stop".to_owned());
        let (answer, seen) = oneshot::channel();
        let look = Look { txn, answer };
        self.looks.send(look).await.map_err(|_| ended())?;
        seen.await.unwrap_or_else(|_| Err(ended()))
    }

    /// Returns when the synchronous standby servers have all that was seen in `session` so far.
    pub(crate) async fn confirm(&self, session: &Session) -> Result<(), DatabaseError> {
        let lent = self.querier().await?;
        if self.frame.session()?.number != session.number {
            return Err(DatabaseError::Unreachable(
                "the connection was lost".to_owned(),
            ));
        }
        let write = lent.connection.client.batch_execute(CONFIRM);
        let written = lent.connection.run_commit(write).await;
        // A session that waits for a standby server would outlive its connection.
        let backend = lent.connection.backend.clone();
        self.after_its_end("", (backend, written)).await?;
        lent.give_back();
        Ok(())
    }

    /// Commits or rolls back the prepared transaction `found`, which was seen in `session` under
    /// `name`. When this returns, no statement for it is still running in the server.
    pub(crate) async fn finish(
        &self,
        session: &Session,
        name: &str,
        found: &Found,
        decision: Decision,
    ) -> Result<(), DatabaseError> {
        let finished = self
            .finishers
            .finish(session, name, &found.owner, decision, None, None);
        self.after_its_end(name, finished.await?).await
    }

    /// Like [`Self::finish`], for a transaction that was listed some time ago. Its name may belong to another one by now.
    pub(crate) async fn finish_listed(
        &self,
        session: &Session,
        name: &str,
        found: &Found,
        decision: Decision,
    ) -> Result<(), DatabaseError> {
        let xid = Some(found.xid);
        let finished = self
            .finishers
            .finish(session, name, &found.owner, decision, xid, None);
        self.after_its_end(name, finished.await?).await
    }

    /// Returns the result `finished` of a statement about `name`. If the connection was lost, first
    /// waits until the server has ended the session, because the statement may take effect until
    /// then.
    async fn after_its_end(
        &self,
        name: &str,
        (backend, finished): (Backend, Result<(), DatabaseError>),
    ) -> Result<(), DatabaseError> {
        if let Err(DatabaseError::Lost { reason, .. }) = &finished {
            tracing::warn!(
                name,
                reason,
                "the connection was lost; waiting until the server has ended its session"
            );
            Box::pin(self.wait_gone(&backend)).await;
        }
        finished
    }

    /// Rolls back a prepared transaction that was found for `txn`. If it has already ended, that is
    /// no error.
    pub(crate) async fn roll_back(
        &self,
        session: &Session,
        txn: TxnId,
        found: &Found,
    ) -> Result<(), DatabaseError> {
        let name = self.names.name(txn, &found.piece);
        match self.finish(session, &name, found, Decision::Abort).await {
            Err(error) if error.is(&SqlState::UNDEFINED_OBJECT) => Ok(()),
            finished => finished,
        }
    }

    /// Carries out a decision for one piece of a branch. Retries for as long as it takes. Also returns whether the first
    /// statement has succeeded. Otherwise the piece may only have been found finished.
    pub(crate) async fn conclude(
        &self,
        txn: TxnId,
        branch: &PostgresBranch,
        piece: &PostgresPiece,
        decision: Decision,
        sighting: Option<Sighting>,
    ) -> (End, bool) {
        let finished = self.finish_by_id(txn, branch, piece, decision, sighting);
        if finished.await {
            return (End::AsDecided, true);
        }
        let attempt = || async {
            let step = self.try_conclude(txn, branch, piece, decision).await;
            if matches!(&step, Err(error) if error.is(&SqlState::INSUFFICIENT_PRIVILEGE)) {
                let owner = &piece.owner;
                tracing::error!(%txn, owner, "ALARM: the role may no longer finish this prepared transaction");
            }
            step
        };
        let frame = &self.frame;
        (
            Box::pin(frame.conclude(txn, &piece.name, decision, attempt)).await,
            false,
        )
    }

    /// The usual case: the transaction is still prepared as it was at the vote. To ask for the
    /// state of one transaction id takes much less time than to read all prepared transactions.
    async fn finish_by_id(
        &self,
        txn: TxnId,
        branch: &PostgresBranch,
        piece: &PostgresPiece,
        decision: Decision,
        sighting: Option<Sighting>,
    ) -> bool {
        let Ok(session) = self.frame.session() else {
            return false;
        };
        if session.facts.no_proof(branch).is_some() {
            return false; // The id may belong to another transaction of this server.
        }
        let (name, xid) = (self.names.name(txn, &piece.name), Some(piece.xid));
        let finished =
            self.finishers
                .finish(&session, &name, &piece.owner, decision, xid, sighting);
        match finished.await {
            Ok(sent) => self.after_its_end(&name, sent).await.is_ok(),
            Err(_) => false,
        }
    }

    async fn try_conclude(
        &self,
        txn: TxnId,
        branch: &PostgresBranch,
        piece: &PostgresPiece,
        decision: Decision,
    ) -> Result<Step, DatabaseError> {
        let seen = self.look(txn).await?;
        let same_name = |found: &&Found| found.here && found.piece == piece.name;
        let found = seen.found.iter().find(same_name);
        if let Some(found) = found.filter(|found| found.xid == piece.xid) {
            if !found.may_finish {
                let why = format!(
                    "the adapter's role may no longer finish work of {}",
                    found.owner
                );
                return Ok(Step::Stuck(why.into()));
            }
            let name = self.names.name(txn, &piece.name);
            let finished = self.finish(&seen.session, &name, found, decision);
            return match finished.await {
                Ok(()) => Ok(Step::End(End::AsDecided)),
                Err(error) if error.is(&SqlState::UNDEFINED_OBJECT) => Ok(Step::Again),
                Err(error) if error.is(&SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE) => {
                    Ok(Step::Again)
                }
                Err(error) => Err(error),
            };
        }
        let end = match (self.fate(&seen.session, branch, piece).await?, decision) {
            (Fate::Committed, Decision::Commit) | (Fate::RolledBack, Decision::Abort) => {
                End::AsDecided
            }
            (Fate::RolledBack, Decision::Commit) => End::Otherwise(format!(
                "'{}' was rolled back in the database by somebody else, although the transaction is \
                 committed",
                self.names.name(txn, &piece.name)
            )),
            (Fate::Committed, Decision::Abort) => End::Otherwise(format!(
                "'{}' was committed in the database by somebody else, although the transaction is aborted",
                self.names.name(txn, &piece.name)
            )),
            (Fate::InProgress, _) => return Ok(Step::Again),
            (Fate::Unknown(why), _) => return Ok(Step::Stuck(why.into())),
        };
        if let Some(copy) = found {
            tracing::warn!(%txn, "a second transaction is prepared under the name of a finished one; rolling it back");
            self.roll_back(&seen.session, txn, copy).await?;
        }
        Ok(Step::End(end))
    }

    /// Waits until the server has ended the server process of a lost connection. Until then, a
    /// statement that was sent on this connection may still take effect.
    async fn wait_gone(&self, backend: &Backend) {
        let mut pause = RETRY_MIN;
        loop {
            match self.end_session(backend).await {
                Ok(0) => return,
                Ok(_) => {}
                Err(error) => {
                    tracing::debug!(%error, "cannot check whether a lost session has ended")
                }
            }
            sleep(pause).await;
            pause = (pause * 2).min(RETRY_MAX);
        }
    }

    /// See [`end_session`].
    async fn end_session(&self, backend: &Backend) -> Result<i64, DatabaseError> {
        let session = self.frame.session()?;
        let lent = self.frame.questioner(&session).await?;
        let ended = end_session(&lent.connection, backend).await?;
        lent.give_back();
        Ok(ended)
    }

    /// Finds out how a piece ended that is no longer prepared.
    pub(crate) async fn fate(
        &self,
        session: &Session,
        branch: &PostgresBranch,
        piece: &PostgresPiece,
    ) -> Result<Fate, DatabaseError> {
        if let Some(why) = session.facts.no_proof(branch) {
            return Ok(Fate::Unknown(why.to_owned()));
        }
        let (lent, xid) = (self.frame.questioner(session).await?, piece.xid.to_string());
        let query = "select pg_xact_status($1::text::xid8)";
        let params: [&(dyn ToSql + Sync); 1] = [&xid];
        let status = lent.connection.client.query_one_scalar(query, &params);
        let status: Option<String> = match lent.connection.run(status).await {
            Err(error) if error.is(&SqlState::INVALID_PARAMETER_VALUE) => {
                return Ok(Fate::Unknown(error.to_string()));
            }
            status => status?,
        };
        lent.give_back();
        Ok(match status.as_deref() {
            Some("committed") => Fate::Committed,
            Some("aborted") => Fate::RolledBack,
            Some(_) => Fate::InProgress,
            None => Fate::Unknown("the server does not know the transaction any more".to_owned()),
        })
    }
}
