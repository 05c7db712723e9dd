//! The operator resumes sagas after a restore, as docs/run/disasters.md says, and cuts long backoffs short.

use futures::future::join_all;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use triumvir_client::{ListSagasRequest, SagaDescription, SagaSkip};
use triumvir_wire::v1::{CloseRestore, lost_request::Action};

use super::{AGAIN, Sagas, effect};
use crate::history::effects;

/// After so many failures the backoff is longer than a second. It would grow beyond the end of the run.
const FAILURES_MAX: u32 = 5;

impl Sagas<'_> {
    /// Returns when all sagas have started and ended.
    pub(super) async fn operator(&self, all_started: &CancellationToken, closes_restore: bool) {
        let client = &self.target.client;
        let list = |kind| {
            client.sagas().list(ListSagasRequest {
                kind,
                limit: 1000,
                ..ListSagasRequest::default()
            })
        };
        loop {
            sleep(AGAIN).await;
            let is_last = all_started.is_cancelled();
            let (Ok(mut open), Ok(tours), Ok(deployed)) = (
                list(self.kind.clone()).await,
                list(self.tour_kind()).await,
                list(self.release_kind()).await,
            ) else {
                continue;
            };
            open.sagas
                .extend(tours.sagas.into_iter().chain(deployed.sagas));
            if is_last && open.sagas.is_empty() {
                return;
            }
            let has_restored = open.sagas.iter().any(|saga| saga.restored);
            if has_restored && closes_restore {
                let close = Action::Close(CloseRestore::default());
                let _ = client.lost(Some(close), "to resume the sagas").await;
            }
            // Until then, transactions of the lost cluster can change the lists.
            if !has_restored || self.is_restore_closed().await {
                // What fails is tried again in the next round.
                join_all(open.sagas.iter().map(|saga| self.help(saga))).await;
            }
        }
    }

    async fn is_restore_closed(&self) -> bool {
        let replicas = self.target.client.status().await.into_iter();
        let mut statuses = replicas.filter_map(|one| one.status.ok());
        statuses.any(|one| one.leader == Some(one.replica) && !one.restore_unfinished)
    }

    async fn help(&self, saga: &SagaDescription) -> anyhow::Result<()> {
        // Its steps have no effects. A choice of another release is refused, and the saga then needs its own.
        if (saga.restored || saga.took_effect()) && saga.name.starts_with(&self.release_kind()) {
            self.target.client.sagas().retry(&saga.name).await?;
            return Ok(());
        }
        if saga.restored && saga.name.starts_with(&self.tour_kind()) {
            let because = "the children that it has started since the backup are lost";
            self.target
                .client
                .sagas()
                .terminate(&saga.name, because)
                .await?;
            return Ok(());
        }
        if saga.restored {
            return self.resume(&saga.name).await;
        }
        if !saga.stuck.is_empty() {
            self.order(&saga.name, |order| {
                order.saga.stuck = Some(saga.stuck.clone())
            });
        } else if saga.failures < FAILURES_MAX || saga.due_millis == 0 {
            return Ok(());
        }
        self.target.client.sagas().retry(&saga.name).await?;
        Ok(())
    }

    /// Skips what the participants and the payment provider show, and lets the saga go on.
    async fn resume(&self, name: &str) -> anyhow::Result<()> {
        let sagas = self.target.client.sagas();
        let mut saga = sagas.describe(name).await?;
        // Nothing can be skipped before a worker has given the saga its plan.
        if !saga.restored || saga.plan.is_none() {
            return Ok(());
        }
        let known = self.order(name, |order| order.saga.clone());
        let mut shown = Vec::new();
        for at in &known.at {
            shown.extend(effects(&self.store.list(at, name).await?));
        }
        shown.extend(known.charges.first().map(|_| "charge"));
        shown.extend(known.refunds.first().map(|_| "undo charge"));
        shown.extend(shown.contains(&"ship").then_some("approved"));
        let must_turn = shown.iter().any(|effect| effect.starts_with("undo"))
            || known.in_transaction && !shown.contains(&"start");
        while !saga.step.is_empty() {
            let is_shown = shown.contains(&effect(&saga.step, saga.undo).as_str());
            if !is_shown && (saga.undo || !must_turn) {
                break;
            }
            let skip = SagaSkip {
                step: saga.step,
                undo: saga.undo,
                refused: !is_shown,
                result: String::new(),
                because: "the data shows it".to_owned(),
            };
            saga = sagas.skip_visit(name, saga.visit, skip).await?;
        }
        sagas.retry(name).await?;
        Ok(())
    }
}
