//! A customer starts one saga after the other, and approves, cancels or forgets it.

use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use serde_json::{Value, json};
use tokio::time::sleep;
use triumvir_client::draw_txn;

use super::{Sagas, insist};
use crate::history::Saga;
use crate::until::Until;

/// The longest pause before each thing that a customer does.
const PAUSE_MAX: Duration = Duration::from_millis(600);
/// How long a customer waits for the end of a saga.
const PATIENCE: Duration = Duration::from_secs(10);

impl Sagas<'_> {
    pub(super) async fn customer(&self, mut rng: StdRng, until: &Until) {
        while !until.is_reached() {
            pause(&mut rng).await;
            let is_tour = rng.random_bool(0.35);
            let kind = if is_tour {
                self.tour_kind()
            } else {
                self.kind.clone()
            };
            let name = self.new_order(&kind, &mut rng);
            match is_tour {
                true => self.travel(&name, &mut rng).await,
                false => self.buy(&name, &mut rng).await,
            }
            tokio::select! {
                biased;
                () = until.reached() => {}
                _ = self.target.client.sagas().wait(&name, PATIENCE) => {}
            }
        }
    }

    fn new_order(&self, kind: &str, rng: &mut StdRng) -> String {
        let participants = self.target.participants.iter();
        let stores: Vec<_> = participants.filter(|one| one.other.is_none()).collect();
        let name = format!("{kind}/{}", self.orders().len());
        let saga = Saga {
            name: name.clone(),
            at: stores.sample(rng, 2).map(|one| one.name.clone()).collect(),
            in_transaction: rng.random_bool(0.3),
            state: Some("unknown".to_owned()),
            ..Saga::default()
        };
        self.order(&name, |order| order.saga = saga);
        name
    }

    async fn buy(&self, name: &str, rng: &mut StdRng) {
        let sagas = self.target.client.sagas();
        let refused = ["reserve", "charge", "pack", "ship"].get(rng.random_range(0..16));
        let input = json!({ "refused": refused });
        let acknowledged = match self.order(name, |order| order.saga.in_transaction) {
            true => self.start_in_transaction(name, &input, rng).await,
            false => insist(|| sagas.start(name, &input)).await.is_ok(),
        };
        self.order(name, |order| order.saga.acknowledged = acknowledged);
        pause(rng).await;
        if acknowledged && rng.random_bool(0.1) {
            let _ = insist(|| sagas.start(name, &input)).await;
        }
        // Without a signal, the wait runs out.
        let mut expected = Some("undone");
        if rng.random_bool(0.9) {
            let signal = insist(|| sagas.signal(name, "approved", true)).await;
            if refused.is_none() {
                expected = signal.is_ok().then_some("done");
            }
        }
        if rng.random_bool(0.2) {
            let cancel = insist(|| sagas.cancel(name)).await;
            // An attempt at the last step may be out, or have ended before the answer.
            let is_in_time =
                cancel.is_ok_and(|saga| saga.undo || saga.ended_millis == 0 && saga.step != "ship");
            expected = (is_in_time || expected == Some("undone")).then_some("undone");
        }
        self.order(name, |order| {
            order.saga.expected = expected.map(str::to_owned)
        });
    }

    /// Returns whether the commit was acknowledged. Some of these transactions are given up.
    async fn start_in_transaction(&self, name: &str, input: &Value, rng: &mut StdRng) -> bool {
        let Ok(parts) = self.append(name, "start").await else {
            return false;
        };
        let (client, txn) = (&self.target.client, draw_txn());
        let is_committed = client.sagas().start_in(txn, name, input).await.is_ok()
            && rng.random_bool(0.8)
            && self.commit(txn, parts).await;
        if !is_committed {
            let _ = insist(|| client.abort(txn)).await;
        }
        is_committed
    }
}

pub(super) async fn pause(rng: &mut StdRng) {
    sleep(PAUSE_MAX.mul_f64(rng.random())).await;
}
