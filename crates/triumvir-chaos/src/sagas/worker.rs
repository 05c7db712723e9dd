//! A worker runs steps. Sometimes it fails, vanishes, or pauses beyond its attempt and commits late.

use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::StdRng;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use triumvir_client::{Part, SagaPlan, SagaStep, StepAttempt, StepError};

use super::{AGAIN, Sagas, effect};

/// How long a first attempt may take, and how long a saga waits for its signal.
pub(super) const TIMEOUT: Duration = Duration::from_secs(1);
/// How long a claim waits.
pub(super) const CLAIM_WAIT: Duration = Duration::from_secs(5);

impl Sagas<'_> {
    pub(super) fn order_plan(&self) -> SagaPlan {
        let steps = [
            SagaStep::step("reserve").undo().timeout(TIMEOUT),
            SagaStep::call("charge").undo().timeout(TIMEOUT),
            SagaStep::step("pack").undo().timeout(TIMEOUT),
            SagaStep::wait("approved").within(TIMEOUT),
            SagaStep::step("ship").pivot().timeout(TIMEOUT),
        ];
        SagaPlan::new(&self.kind, steps)
    }

    /// Works until `stop`. It finishes its last attempt, so that the run sees a late commit.
    pub(super) async fn worker(&self, plan: SagaPlan, mut rng: StdRng, stop: &CancellationToken) {
        // The default name has the id of the process, so a seed of the simulator would not repeat exactly.
        let plan = plan.worker("chaos");
        let sagas = self.target.client.sagas();
        while let Some(claimed) = stop
            .run_until_cancelled(sagas.claim(&plan, CLAIM_WAIT))
            .await
        {
            match claimed {
                Ok(Some(attempt)) => {
                    if let Err(why) = self.attempt(&attempt, &mut rng).await {
                        let _ = attempt.abort(why).await;
                    }
                }
                Ok(None) | Err(_) => sleep(AGAIN).await,
            }
        }
    }

    async fn attempt(&self, attempt: &StepAttempt, rng: &mut StdRng) -> Result<(), StepError> {
        self.order(&attempt.saga, |order| {
            _ = order.first_attempt.get_or_insert(attempt.txn())
        });
        if !attempt.undo && attempt.input["refused"] == attempt.step {
            if attempt.step == "charge" && attempt.number() == 1 && rng.random() {
                self.call_provider(attempt);
                return Err("the answer is lost on purpose, and the retry is refused".into());
            }
            return Err(StepError::Refused("the input says so".to_owned()));
        }
        if attempt.step == "charge" {
            self.call_provider(attempt);
        }
        // Only first attempts go wrong on purpose, so that the saga ends soon.
        let mut happens = |chance| attempt.number() == 1 && rng.random_bool(chance);
        if happens(0.05) {
            return Err("an error on purpose".into());
        }
        let (vanishes, is_late) = (happens(0.04), happens(0.1));
        // Its commit request has no step, like a transaction that a new leader adopts.
        let is_careless = happens(if is_late { 0.5 } else { 0.04 });
        if vanishes {
            return Ok(());
        }
        if is_late {
            sleep(TIMEOUT.mul_f64(rng.random_range(0.9..1.8))).await;
        }
        let (result, parts) = match attempt.saga.starts_with(&self.tour_kind()) {
            true => self.tour_step(attempt, rng).await?,
            false => (true.into(), self.parts(attempt).await?),
        };
        if is_careless {
            self.commit(attempt.txn(), parts).await;
        } else {
            parts
                .into_iter()
                .for_each(|(at, part)| attempt.at(&at, part));
            let _ = attempt.commit(result).await;
        }
        Ok(())
    }

    async fn parts(&self, attempt: &StepAttempt) -> anyhow::Result<Vec<(String, Part)>> {
        match attempt.step.as_str() {
            "charge" => Ok(Vec::new()),
            step => {
                self.append(&attempt.saga, &effect(step, attempt.undo))
                    .await
            }
        }
    }

    /// The payment provider acts once for each key, and refunds only what it has charged.
    fn call_provider(&self, attempt: &StepAttempt) {
        self.order(&attempt.saga, |order| match attempt.undo {
            false => order.saga.charges.insert(attempt.key.clone()),
            true if attempt.given_up && order.saga.charges.is_empty() => false,
            true => order.saga.refunds.insert(attempt.key.clone()),
        });
    }
}
