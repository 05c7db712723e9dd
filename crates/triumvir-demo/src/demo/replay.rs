//! Replays the orders with many clients at the same time.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use triumvir_client::{Applied, Client, SagaDescription, TxnId};

use super::ledger::{ClientOutcome, Ledger};
use super::meter::Meter;
use super::orders::Order;
use super::purchase::{Ended, purchase, restock, settle};
use super::storage::Storage;

/// The number of products whose stock one transaction sets.
const RESTOCK_PRODUCTS: usize = 200;
/// How long to ask for an unknown outcome.
const DECIDE_PATIENCE: Duration = Duration::from_secs(60);
/// The pause before asking again.
const DECIDE_PAUSE: Duration = Duration::from_millis(200);

/// The result of a replay.
#[derive(Debug, Default)]
pub(super) struct Replayed {
    /// The outcomes that the clients received.
    pub(super) ledger: Ledger,
    /// Orders with an unknown outcome, with their transactions.
    pub(super) unknown: Vec<(u32, TxnId)>,
    /// With `--saga`: the saga to which most has happened.
    pub(super) saga: Option<SagaDescription>,
}

/// Sets the initial stock in the key-value store.
///
/// # Errors
///
/// A transaction did not commit.
pub(super) async fn stock(client: &Client, stock: &BTreeMap<i64, i64>) -> anyhow::Result<Storage> {
    let meter = Meter::new();
    let stock: Vec<_> = stock
        .iter()
        .map(|(product, pieces)| (*product, *pieces))
        .collect();
    for some in stock.chunks(RESTOCK_PRODUCTS) {
        let ended = settle(&restock(client, some), &meter)
            .await
            .context("setting the stock")?;
        anyhow::ensure!(
            ended == Ended::Committed,
            "setting the stock ended as {ended:?}"
        );
    }
    Ok(Storage::KeyValues)
}

/// Replays all orders, `clients` at a time.
///
/// # Errors
///
/// An order failed, for another reason than missing stock.
pub(super) async fn replay(
    client: &Client,
    storage: Storage,
    orders: &[Order],
    clients: usize,
    meter: &Meter,
) -> anyhow::Result<Replayed> {
    let replayed = Mutex::new(Replayed::default());
    stream::iter(orders)
        .map(Ok)
        .try_for_each_concurrent(clients, async |order: &Order| {
            meter.began();
            let began = Instant::now();
            let ended = settle(&purchase(client, storage, order), meter)
                .await
                .with_context(|| format!("order {}", order.row))?;
            let latency = began.elapsed();
            let outcome = note(&replayed, order.row, ended);
            meter.answered(order.row, outcome, latency);
            meter.settled();
            anyhow::Ok(())
        })
        .await?;
    Ok(replayed.into_inner())
}

fn note(replayed: &Mutex<Replayed>, row: u32, ended: Ended) -> ClientOutcome {
    let mut replayed = replayed.lock();
    let outcome = match ended {
        Ended::Committed => ClientOutcome::Committed,
        Ended::Refused(_) => ClientOutcome::Refused,
        Ended::Unknown(txn) => {
            replayed.unknown.push((row, txn));
            ClientOutcome::Unknown
        }
    };
    replayed.ledger.note(row, outcome);
    outcome
}

/// Resolves the unknown outcomes, so that the ledger has an outcome for each order.
///
/// # Errors
///
/// An outcome is still unknown after a minute.
pub(super) async fn resolve(client: &Client, replayed: &mut Replayed) -> anyhow::Result<()> {
    for (row, txn) in std::mem::take(&mut replayed.unknown) {
        let deadline = Instant::now() + DECIDE_PATIENCE;
        let outcome = loop {
            let report = client.decide(txn).await;
            match report.as_ref().map(triumvir_client::OutcomeReport::applied) {
                Ok(Applied::Applied) => break ClientOutcome::Committed,
                Ok(Applied::NotApplied) => break ClientOutcome::Refused,
                Ok(Applied::Unknown) | Err(_) => {}
            }
            anyhow::ensure!(
                Instant::now() < deadline,
                "order {row}: the outcome of transaction {txn} is still unknown: {report:?}"
            );
            tokio::time::sleep(DECIDE_PAUSE).await;
        };
        replayed.ledger.note(row, outcome);
    }
    Ok(())
}
