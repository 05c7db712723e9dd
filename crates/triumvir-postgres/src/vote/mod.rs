//! Votes on what is prepared for a transaction, and carries out the decision.

pub(crate) mod part;
pub(crate) mod prepared;
pub(crate) mod runners;
pub(crate) mod statements;
pub(crate) mod uncovered;

use std::time::Instant;

use futures::future::join_all;
use tokio::time::timeout;
use tokio_postgres::types::ToSql;
use triumvir_adapter::database::Sighting;
use triumvir_adapter::{End, Statement};
use triumvir_participant::{Prepared, Refusal, TxnId};
use triumvir_protocol::Decision;
use triumvir_wire::document::prepared::NOT_PREPARED;
use triumvir_wire::v1::{PostgresBranch, PostgresPiece};

use crate::adapter::PostgresAdapter;
use crate::connect::connection::DatabaseError;
use crate::connect::name_lock::Session;
use crate::finish::Fate;
use crate::name::FROM_REQUEST;
use crate::orphans::inherited;
use crate::vote::prepared::{Found, Seen};

impl PostgresAdapter {
    /// Runs statements, prepares them, and votes.
    pub(crate) async fn run(
        &self,
        txn: TxnId,
        statements: &[Statement],
    ) -> Result<Prepared, Refusal> {
        // A crash may have interrupted an earlier vote. Run the statements again.
        self.undo(txn).await.map_err(unavailable)?;
        let session = self.frame.session().map_err(unavailable)?;
        let name = self.names.name(txn, FROM_REQUEST);
        let run = self.runners.run(&session, txn, &name, statements);
        let results = run.await?;
        match self.vote(txn, &[FROM_REQUEST.to_owned()]).await? {
            Prepared::Yes { write, .. } => Ok(Prepared::Yes {
                results: results.into(),
                write,
            }),
            read @ Prepared::Read { .. } => Ok(read),
        }
    }

    pub(crate) async fn vote(&self, txn: TxnId, pieces: &[String]) -> Result<Prepared, Refusal> {
        let at = Instant::now();
        let seen = self.look(txn).await.map_err(unavailable)?;
        let read = pieces.iter().map(|piece| self.piece(txn, piece, &seen));
        let read: Result<Vec<PostgresPiece>, _> = read.collect();
        let pieces = match read {
            Ok(pieces) => pieces,
            Err(refusal) if refusal.code == NOT_PREPARED => {
                return Err(Box::pin(self.with_similar(txn, &seen, refusal)).await);
            }
            Err(refusal) => return Err(refusal),
        };
        for found in &seen.found {
            let listed = pieces.iter().any(|piece| piece.name == found.piece);
            if found.here && found.may_finish && !listed {
                Box::pin(self.undo_unlisted(txn, &seen, found)).await;
            }
        }
        // The PREPARE may not have waited for the standby servers. A vote in the same database does.
        if seen.has_standbys && !seen.session.facts.has_journal {
            Box::pin(self.confirm(&seen.session))
                .await
                .map_err(unavailable)?;
        }
        let branch = PostgresBranch {
            pieces,
            system: seen.session.facts.system,
            timeline: seen.session.facts.timeline,
            position: seen.position,
            ..PostgresBranch::default()
        };
        let session = seen.session.number;
        Ok(Prepared::Yes {
            results: [].into(),
            write: Some(self.branches.vote(txn, branch, Sighting { session, at })),
        })
    }

    /// Adds to the text of a refusal which names are prepared for the same transaction, because one
    /// of them may be misspelt.
    async fn with_similar(&self, txn: TxnId, seen: &Seen, refusal: Refusal) -> Refusal {
        let query = "select coalesce(string_agg(quote_literal(gid), ', '), '') from pg_prepared_xacts \
             where starts_with(gid, 'triumvir/') and position($1 in gid) > 0";
        let names = async {
            let (lent, id) = (self.frame.questioner(&seen.session).await?, txn.to_string());
            let params: [&(dyn ToSql + Sync); 1] = [&id];
            let names = lent.connection.client.query_one_scalar(query, &params);
            let names: String = lent.connection.run(names).await?;
            lent.give_back();
            Ok::<_, DatabaseError>(names)
        };
        match names.await {
            Ok(names) if !names.is_empty() => {
                let detail = format!("{}. Prepared for this transaction: {names}", refusal.detail);
                Refusal::new(NOT_PREPARED, detail)
            }
            _ => refusal,
        }
    }

    /// The transaction that is prepared as `piece`, if this adapter can finish it.
    fn piece(&self, txn: TxnId, piece: &str, seen: &Seen) -> Result<PostgresPiece, Refusal> {
        let name = self.names.name(txn, piece);
        let Some(found) = seen.found.iter().find(|found| found.piece == piece) else {
            let detail = format!(
                "nothing is prepared as '{name}'. Look whether the rows are in the database: without BEGIN, \
                 they are committed already. The application's transaction must begin with BEGIN, end with \
                 PREPARE TRANSACTION, and must not have failed before"
            );
            // Not retryable: the application would make the same mistake again.
            return Err(Refusal::new(NOT_PREPARED, detail));
        };
        if !found.here {
            let detail = format!(
                "'{name}' is prepared in the database {:?}, which is not the one of this participant",
                found.database
            );
            return Err(Refusal::new("other-database", detail));
        }
        if !found.may_finish {
            let owner = &found.owner;
            let detail = format!(
                "'{name}' was prepared by the role {owner}, and the adapter cannot finish \
                 transactions of that role: GRANT {owner} to the adapter's role"
            );
            return Err(Refusal::new("other-role", detail));
        }
        Ok(PostgresPiece {
            name: found.piece.clone(),
            xid: found.xid,
            owner: found.owner.clone(),
        })
    }

    pub(crate) async fn wait_until_server_is_checked(&self) -> Result<(), Refusal> {
        // A former holder has checked it.
        let is_complete = |session: &Session| {
            session.facts.has_journal && inherited::complete_since(self, session).is_some()
        };
        if !self.frame.is_checked()
            && self
                .frame
                .session()
                .is_ok_and(|session| is_complete(&session))
        {
            return Ok(());
        }
        match timeout(self.config.call_timeout, self.frame.checked()).await {
            Ok(()) => Ok(()),
            Err(_) => {
                let detail = "the adapter is still checking what is prepared in the database";
                Err(Refusal::new("unavailable", detail).retryable())
            }
        }
    }

    /// Rolls back a piece that the commit request does not list.
    async fn undo_unlisted(&self, txn: TxnId, seen: &Seen, found: &Found) {
        let name = self.names.name(txn, &found.piece);
        tracing::warn!(%txn, name, "rolling back a piece that the commit request does not list");
        let undone = self.roll_back(&seen.session, txn, found).await;
        if let Err(error) = undone {
            tracing::warn!(%txn, name, %error, "cannot roll it back now; trying later");
        }
    }

    /// Carries out a decision. Retries for as long as it takes. Returns whether the adapter's own statements have done it.
    pub(crate) async fn end(&self, txn: TxnId, decision: Decision) -> bool {
        let Some(branch) = self.branches.live(txn) else {
            return false;
        };
        let sighting = self.branches.take_sighting(txn);
        let ends = branch
            .pieces
            .iter()
            .map(|piece| self.conclude(txn, &branch, piece, decision, sighting));
        let ends = join_all(ends).await;
        let is_own = ends.iter().all(|(_, is_own)| *is_own);
        let otherwise = ends.into_iter().filter_map(|(end, _)| match end {
            End::AsDecided => None,
            End::Otherwise(how) => Some(how),
        });
        let otherwise: Vec<_> = otherwise.collect();
        if !otherwise.is_empty() {
            let how = otherwise.join("; ");
            Box::pin(self.frame.cluster.ended_otherwise(txn, &how)).await;
        }
        is_own
    }

    /// See [`Resource::has_committed`].
    pub(crate) async fn has_committed(&self, txn: TxnId) -> Result<Option<bool>, DatabaseError> {
        let (session, Some(branch)) = (self.frame.session()?, self.branches.live(txn)) else {
            return Ok(None);
        };
        let mut committed = Some(false);
        for piece in &branch.pieces {
            match self.fate(&session, &branch, piece).await? {
                Fate::Committed => return Ok(Some(true)),
                Fate::Unknown(_) => committed = None,
                Fate::InProgress | Fate::RolledBack => {}
            }
        }
        Ok(committed)
    }

    /// Rolls back everything that is prepared for `txn`, which must have no branch.
    pub(crate) async fn undo(&self, txn: TxnId) -> Result<(), DatabaseError> {
        let seen = self.look(txn).await?;
        for found in seen.found.iter().filter(|found| found.here) {
            let undone = self.roll_back(&seen.session, txn, found);
            undone.await?;
        }
        Ok(())
    }
}

/// The refusal of a branch while the database cannot be reached.
fn unavailable(error: DatabaseError) -> Refusal {
    Refusal::new("unavailable", error.to_string()).retryable()
}
