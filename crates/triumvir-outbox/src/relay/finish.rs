//! Finishes the last batch, which may be that of a former holder. The table is not read before.

use std::time::Duration;

use tokio::time::timeout;
use triumvir_adapter::Ending;
use triumvir_client::{State as TxnState, TxnId};

use super::Relay;
use crate::batches::Stage;
use crate::shared::reach;
use crate::table::{Answer, State, Table};

/// After this time, a batch without a decision counts as a failure.
const DECISION_WAIT: Duration = Duration::from_secs(2);

impl<T: Table> Relay<T> {
    pub(super) async fn finish(&mut self) -> Answer<()> {
        let (shared, at) = (self.shared.clone(), self.at.name());
        loop {
            let ended = shared.batches.ended.notified();
            let Some((txn, batch)) = shared.batches.unfinished(at) else {
                return Ok(());
            };
            let next = match batch.stage {
                Stage::Inherited => self.inherit(txn).await?,
                Stage::Committed => {
                    if reach("outbox::before-delete") {
                        let (ids, created) = (&batch.ids, batch.created());
                        shared.table.retire(at, &State::LIVE, ids, created).await?;
                    }
                    if reach("outbox::after-delete") {
                        self.check_applied(txn).await?;
                    }
                    self.count(batch.ids.len());
                    Stage::Spent
                }
                _ if !reach("outbox::await-decision") => return Ok(()),
                _ => {
                    let late = |_| format!("the transaction {txn} is not decided yet");
                    timeout(DECISION_WAIT, ended).await.map_err(late)?;
                    continue;
                }
            };
            shared.batches.set(txn, next);
        }
    }

    /// Asks the cluster about a batch whose branch is lost. If it has forgotten, the rows are delivered again.
    async fn inherit(&self, txn: TxnId) -> Answer<Stage> {
        match self.shared.cluster.decide(txn).await {
            Ok(Ending::Committed) => Ok(Stage::Committed),
            Ok(Ending::Aborted) => Ok(Stage::Spent),
            Ok(Ending::Expired) => {
                tracing::warn!(%txn, "the outcome of a batch is forgotten, so its messages may arrive twice");
                Ok(Stage::Spent)
            }
            Ok(Ending::Open) => Err(format!("the transaction {txn} is not decided yet")),
            Err(failure) => Err(failure.to_string()),
        }
    }

    /// Fails while the destination may not know that `txn` is committed. It would publish the next batch first.
    async fn check_applied(&self, txn: TxnId) -> Answer<()> {
        let has_next = self.shared.progress.contains_key(&self.at);
        if self.applied == Some(txn) || self.at.saga().is_some() || !has_next {
            return Ok(());
        }
        let described = self.shared.client.describe(txn).await;
        let described = described.map_err(|failure| failure.to_string())?;
        let mut branches = described.branches.iter();
        let is_applied = matches!(described.state(), TxnState::Ended | TxnState::Expired)
            || branches.any(|one| one.participant == self.at.name() && one.state == "committed");
        match is_applied {
            true => Ok(()),
            false => Err(format!(
                "{} has not applied the transaction {txn} yet",
                self.at
            )),
        }
    }

    /// Removes the spent batches from the journal.
    pub(super) async fn clear(&self) {
        if let Some(write) = self.shared.batches.clear() {
            // After an error, the term ends.
            let _ = self.writes.force(write).await;
        }
    }
}
