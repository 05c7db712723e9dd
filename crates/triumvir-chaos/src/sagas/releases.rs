//! Sagas under deploys. Each run draws two releases of one program, whose workers come and go.

use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use triumvir_client::{SagaPlan, SagaStep};

use super::worker::{CLAIM_WAIT, TIMEOUT};
use super::{AGAIN, Sagas, insist};
use crate::history::{END, Release, Saga};
use crate::until::Until;

/// One release is there from the start, and goes within twice this time. The other comes within this time, and stays.
const PHASE: Duration = Duration::from_secs(4);
/// The first is away for so long that the cluster gives its sagas to the other.
const AWAY: Duration = Duration::from_secs(15);
const BETWEEN_STARTS: Duration = Duration::from_millis(600);

/// A program, and the same after one or two changes.
pub(super) fn draw(rng: &mut StdRng) -> [Release; 2] {
    let mut old = vec![("first".to_owned(), vec![END.to_owned()])];
    (0..3).for_each(|_| change(&mut old, rng));
    let mut new = old.clone();
    (0..rng.random_range(1..=2)).for_each(|_| change(&mut new, rng));
    [old, new]
}

/// Adds a step before or after another one, or as a branch at the end of the list.
fn change(steps: &mut Release, rng: &mut StdRng) {
    let (name, at) = (
        format!("step{}", steps.len()),
        rng.random_range(0..steps.len()),
    );
    match rng.random_range(0..3) {
        0 => {
            let next = steps[at].0.clone();
            let targets = steps.iter_mut().flat_map(|(_, targets)| targets);
            targets
                .filter(|target| **target == next)
                .for_each(|target| target.clone_from(&name));
            steps.insert(at, (name, vec![next]));
        }
        1 => {
            let targets = std::mem::replace(&mut steps[at].1, vec![name.clone()]);
            steps.insert(at + 1, (name, targets));
        }
        _ => {
            steps[at].1.push(name.clone());
            steps.push((name, vec![END.to_owned()]));
        }
    }
}

impl Sagas<'_> {
    pub(super) fn release_kind(&self) -> String {
        format!("{}-deploy", self.kind)
    }

    pub(super) async fn start_under_deploys(&self, releases: &[Release; 2], until: &Until) {
        while !until.is_reached() {
            let name = format!("{}/{}", self.release_kind(), self.orders().len());
            let saga = Saga {
                name: name.clone(),
                releases: releases.to_vec(),
                state: Some("unknown".to_owned()),
                expected: Some("done".to_owned()),
                ..Saga::default()
            };
            self.order(&name, |order| order.saga = saga);
            let started = insist(|| self.target.client.sagas().start(&name, true)).await;
            self.order(&name, |order| order.saga.acknowledged = started.is_ok());
            sleep(BETWEEN_STARTS).await;
        }
    }

    /// Runs a release. One that `leaves` comes and goes until `until`, and then stays, so that each saga can end.
    pub(super) async fn deploy(
        &self,
        (steps, version): (&Release, u32),
        leaves: bool,
        mut rng: StdRng,
        until: &Until,
        stop: &CancellationToken,
    ) {
        let calls = steps
            .iter()
            .map(|(name, _)| SagaStep::call(name).timeout(TIMEOUT));
        let plan = SagaPlan::new(&self.release_kind(), calls)
            .version(version)
            .worker("chaos");
        if !leaves {
            sleep(PHASE.mul_f64(rng.random())).await;
        }
        while leaves && !until.is_reached() {
            let present = PHASE.mul_f64(rng.random_range(0.5..2.0));
            let _ = timeout(present, self.serve(&plan, steps, &mut rng)).await;
            stop.run_until_cancelled(sleep(AWAY)).await;
        }
        stop.run_until_cancelled(self.serve(&plan, steps, &mut rng))
            .await;
    }

    /// Like a person's code, a step chooses only where the next one of its own list is not to follow.
    async fn serve(&self, plan: &SagaPlan, steps: &Release, rng: &mut StdRng) {
        loop {
            let Ok(Some(attempt)) = self.target.client.sagas().claim(plan, CLAIM_WAIT).await else {
                sleep(AGAIN).await;
                continue;
            };
            let mut rest = steps.iter().skip_while(|(name, _)| *name != attempt.step);
            let target = rest
                .next()
                .and_then(|(_, targets)| targets.choose(rng))
                .map_or(END, String::as_str);
            if target != END && attempt.step == steps[0].0 {
                attempt.wake_after(PHASE);
            }
            match target {
                _ if target == rest.next().map_or(END, |(name, _)| name) => {}
                END => attempt.end(),
                step => attempt.go_to(step),
            }
            let _ = attempt.commit(true).await;
        }
    }
}
