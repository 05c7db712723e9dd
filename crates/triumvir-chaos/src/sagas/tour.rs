//! A tour is a saga that takes a random route through its plan: it loops, branches, sleeps, takes queued signals, and starts
//! children. Each step appends its place in the route to the tour's list, and each compensation the place in its step's result.

use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use serde_json::{Value, json};
use triumvir_client::{Part, SagaPlan, SagaSignal, SagaStep, StepAttempt, StepError, draw_txn};

use super::worker::TIMEOUT;
use super::{Sagas, insist};
use crate::history::Saga;

/// What a route is made of. After `fork`, a tour joins two children, and `heard` follows a signal.
const STOPS: [&str; 4] = ["left", "right", "fork", "heard"];
/// A signal that a restore has lost never comes.
const SIGNAL_WAIT: Duration = Duration::from_secs(60);

impl Sagas<'_> {
    pub(super) fn tour_kind(&self) -> String {
        format!("{}-tour", self.kind)
    }

    pub(super) fn tour_plan(&self) -> SagaPlan {
        let step = |name| SagaStep::step(name).undo().timeout(TIMEOUT);
        let call = |name| SagaStep::call(name).timeout(TIMEOUT);
        let steps = [
            call("choose"),
            step("left"),
            step("right"),
            step("fork"),
            SagaStep::join("join"),
            call("joined"),
            SagaStep::wait("mail")
                .signals(["letter"])
                .within(SIGNAL_WAIT),
            step("heard"),
            call("close"),
        ];
        SagaPlan::new(&self.tour_kind(), steps)
    }

    /// Starts the tour of the new saga `name`, and sends its signals.
    pub(super) async fn travel(&self, name: &str, rng: &mut StdRng) {
        let stops = (0..rng.random_range(1..=4)).filter_map(|_| STOPS.choose(rng));
        let route: Vec<_> = stops.map(|stop| (*stop).to_owned()).collect();
        let is_refused = rng.random_bool(0.3);
        let at = self.order(name, |order| {
            (order.saga.route, order.saga.in_transaction) = (route.clone(), false);
            order.saga.at.clone()
        });
        for (place, _) in route.iter().enumerate().filter(|(_, stop)| *stop == "fork") {
            for child in children(name, place) {
                let saga = Saga {
                    name: child.clone(),
                    at: at.clone(),
                    route: vec!["left".to_owned()],
                    parent: Some((name.to_owned(), place)),
                    state: Some("unknown".to_owned()),
                    ..Saga::default()
                };
                self.order(&child, |order| order.saga = saga);
            }
        }
        let (sagas, input) = (self.target.client.sagas(), json!({ "refused": is_refused }));
        let acknowledged = insist(|| sagas.start(name, &input)).await.is_ok();
        let mut expected = is_refused.then_some("undone");
        for number in 1..=route.iter().filter(|stop| *stop == "heard").count() {
            self.write_letter(name, number, rng).await;
        }
        if rng.random_bool(0.2) {
            super::customer::pause(rng).await;
            let cancel = insist(|| sagas.cancel(name)).await;
            expected = expected.or(cancel.is_ok_and(|saga| saga.undo).then_some("undone"));
        } else if !route.contains(&"heard".to_owned()) {
            expected = expected.or(Some("done"));
        }
        self.order(name, |order| {
            (order.saga.acknowledged, order.saga.expected) =
                (acknowledged, expected.map(str::to_owned));
        });
    }

    /// Sends a letter twice. Another one may come before it, in a transaction that is aborted.
    async fn write_letter(&self, name: &str, number: usize, rng: &mut StdRng) {
        let (client, txn) = (&self.target.client, draw_txn());
        if rng.random_bool(0.5) {
            let _ = client
                .sagas()
                .send(SagaSignal::new(name, "letter", 0).within(txn))
                .await;
            let _ = insist(|| client.abort(txn)).await;
        }
        let letter = SagaSignal::new(name, "letter", number).id(&number.to_string());
        for _ in 0..2 {
            let _ = insist(|| client.sagas().send(letter.clone())).await;
        }
    }

    /// Chooses what follows the step of `attempt`. Returns its result and its parts.
    pub(super) async fn tour_step(
        &self,
        attempt: &StepAttempt,
        rng: &mut StdRng,
    ) -> Result<(Value, Vec<(String, Part)>), StepError> {
        let (name, step) = (&attempt.saga, attempt.step.as_str());
        let result = |step: &str| {
            attempt
                .results
                .get(step)
                .and_then(Value::as_u64)
                .map(|place| place as usize)
        };
        if attempt.undo {
            let place = result(step).ok_or("the compensation has no result")?;
            self.expect_children(name, place, &[&[], &[0, 1]]).await?;
            return Ok((Value::Null, self.append_element(name, 2 * place + 1).await?));
        }
        let done = STOPS
            .into_iter()
            .filter_map(result)
            .max()
            .map_or(0, |last| last + 1);
        let (mut next, mut parts) = (done, Vec::new());
        match step {
            "close" if attempt.input["refused"] == true => {
                return Err(StepError::Refused("the input says so".to_owned()));
            }
            "close" => return Ok((Value::Null, parts)),
            "choose" if attempt.progress.is_none() && rng.random_bool(0.2) => {
                return Err(attempt.later(TIMEOUT / 4, Some(true.into())));
            }
            "choose" => {}
            "joined" => {
                self.expect_children(name, done.saturating_sub(1), &[&[0]])
                    .await?
            }
            _ => (next, parts) = (done + 1, self.append_element(name, 2 * done).await?),
        }
        if step == "heard" && attempt.results["mail"]["value"] != attempt.visit {
            self.note_disorder(
                name,
                format!(
                    "has got {} as letter {}",
                    attempt.results["mail"], attempt.visit
                ),
            );
        }
        match self
            .order(name, |order| order.saga.route.get(next).cloned())
            .as_deref()
        {
            _ if step == "fork" => children(name, done)
                .iter()
                .for_each(|child| attempt.start_child(child, Value::Null)),
            None if attempt.parent.is_some() => attempt.end(),
            None => attempt.go_to("close"),
            Some("heard") => attempt.go_to("mail"),
            Some(stop) => {
                attempt.go_to(stop);
                attempt.wake_after(TIMEOUT.mul_f64(rng.random_range(0.0..0.3)));
            }
        }
        Ok((done.into(), parts))
    }

    /// If the step at this place has children, the list of each must be one of `wanted`.
    async fn expect_children(
        &self,
        name: &str,
        place: usize,
        wanted: &[&[u64]],
    ) -> anyhow::Result<()> {
        for child in children(name, place) {
            let Some(at) = self
                .orders()
                .get(&child)
                .map(|order| order.saga.at[0].clone())
            else {
                continue;
            };
            let list = self.store.list(&at, &child).await?;
            // A worker that is late sees what has happened since.
            let is_later = list == [0, 1];
            if !wanted.contains(&list.as_slice()) && !is_later {
                self.note_disorder(
                    name,
                    format!("has gone on while {child} has stored {list:?}"),
                );
            }
        }
        Ok(())
    }

    fn note_disorder(&self, name: &str, what: String) {
        self.order(name, |order| _ = order.saga.disorder.get_or_insert(what));
    }
}

fn children(parent: &str, place: usize) -> [String; 2] {
    ["a", "b"].map(|letter| format!("{parent}-{place}{letter}"))
}
