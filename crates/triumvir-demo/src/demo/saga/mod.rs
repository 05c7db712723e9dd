//! `--saga`: each order is a saga, whose steps run in worker processes.

mod timeline;
mod worker;

use std::cell::RefCell;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use triumvir_client::{Client, SagaDescription, SagaState};

pub(super) use self::timeline::timeline;
pub(super) use self::worker::{Workers, work};
use super::ledger::ClientOutcome;
use super::meter::Meter;
use super::orders::Order;
use super::replay::Replayed;

/// The kind of the sagas.
const KIND: &str = "order";
/// How long one saga may take.
const PATIENCE: Duration = Duration::from_secs(120);

/// Runs a saga for each order, `clients` at a time. One that is undone counts as refused.
///
/// # Errors
///
/// A saga cannot be started, or does not end.
pub(super) async fn replay(
    client: &Client,
    orders: &[Order],
    clients: usize,
    meter: &Meter,
) -> anyhow::Result<Replayed> {
    let (client, replayed) = (
        client.with_timeout(PATIENCE),
        RefCell::new(Replayed::default()),
    );
    let one = async |order: &Order| {
        meter.began();
        let (name, began) = (format!("{KIND}/{}", order.row), Instant::now());
        let saga = run(&client, &name, order)
            .await
            .with_context(|| format!("saga {name}"))?;
        let outcome = match saga.state() {
            SagaState::Done => ClientOutcome::Committed,
            SagaState::Undone => ClientOutcome::Refused,
            _ => bail!(
                "saga {name} has not ended, and is at the step {:?}. {} {}",
                saga.step,
                saga.stuck,
                saga.error
            ),
        };
        meter.detour(|detours| detours.aborts += failures(&saga));
        meter.answered(order.row, outcome, began.elapsed());
        meter.settled();
        let mut replayed = replayed.borrow_mut();
        replayed.ledger.note(order.row, outcome);
        let candidates = replayed.saga.take().into_iter().chain([saga]);
        replayed.saga = candidates.max_by_key(|saga| (saga.timeline.len(), failures(saga)));
        Ok(())
    };
    stream::iter(orders)
        .map(Ok)
        .try_for_each_concurrent(clients, &one)
        .await?;
    Ok(replayed.into_inner())
}

async fn run(client: &Client, name: &str, order: &Order) -> anyhow::Result<SagaDescription> {
    client
        .sagas()
        .start(name, serde_json::to_value(order)?)
        .await?;
    Ok(client.sagas().wait(name, PATIENCE).await?)
}

/// How many of its attempts have failed.
fn failures(saga: &SagaDescription) -> u64 {
    saga.timeline
        .iter()
        .map(|one| u64::from(one.failures))
        .sum()
}
