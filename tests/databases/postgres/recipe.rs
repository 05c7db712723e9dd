//! Applications that die at any step and recover as docs/use/http.md describes, while adapters
//! crash. Each order must be in both databases exactly once, from the same attempt.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{bail, ensure};
use tokio::task::JoinSet;
use triumvir_client::{Client, CommitError, Outcome, TxnId, draw_txn, prepared};
use triumvir_testkit::Cluster;
use triumvir_tests::{PARTICIPANTS, Setup, Shop, Worker};

const WORKERS: u64 = 4;
const ORDERS: u64 = 12;

/// The step at which a worker dies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Dies {
    Never,
    AfterTheFirstPrepare,
    AfterBoth,
    /// It has sent the commit request but receives no answer.
    BeforeTheAnswer,
}

/// Chooses the step from the arguments alone, so that a failure can be reproduced.
fn fate(worker: u64, order: u64, attempt: u32) -> Dies {
    let mixed = (worker * 7919 + order * 104_729 + u64::from(attempt) * 1_299_709) % 97;
    match mixed % 7 {
        0 => Dies::AfterTheFirstPrepare,
        1 => Dies::AfterBoth,
        2 | 3 => Dies::BeforeTheAnswer,
        _ => Dies::Never,
    }
}

/// Places one order, however often the worker dies. Returns the transaction and the attempt that
/// succeeded.
pub(super) async fn place(
    client: &Client,
    app: &Worker,
    worker: u64,
    order: u64,
) -> anyhow::Result<Placed> {
    for attempt in 1..200 {
        let txn = draw_txn();
        let dies = fate(worker, order, attempt);
        if run(client, app, txn, attempt, dies).await? {
            return Ok(Placed { txn, attempt });
        }
    }
    bail!("order {order} of worker {worker} does not come to an end")
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Placed {
    txn: TxnId,
    attempt: u32,
}

/// Runs one attempt. Returns whether it was committed; otherwise nothing of it is applied.
async fn run(
    client: &Client,
    app: &Worker,
    txn: TxnId,
    attempt: u32,
    dies: Dies,
) -> anyhow::Result<bool> {
    let [orders, stock] = PARTICIPANTS;
    app.prepare(orders, txn, attempt).await?;
    if dies != Dies::AfterTheFirstPrepare {
        app.prepare(stock, txn, attempt).await?;
    }
    let transaction = client.transaction().id(txn);
    let transaction = transaction.at(orders, prepared()).at(stock, prepared());
    match dies {
        Dies::Never => match transaction.commit().await {
            Ok(_) => return Ok(true),
            Err(CommitError::Aborted { .. }) => return Ok(false),
            Err(CommitError::Refused(_) | CommitError::Unknown { .. }) => {}
            Err(error) => return Err(error.into()),
        },
        Dies::AfterTheFirstPrepare | Dies::AfterBoth => {}
        Dies::BeforeTheAnswer => {
            let asked = tokio::spawn(transaction.commit());
            // Gives the request time to leave. The worker never sees the answer.
            client.list(false, 1, None).await?;
            asked.abort();
        }
    }
    // The restarted worker knows the id and first asks for the outcome.
    let report = client.abort_at(txn, PARTICIPANTS).await?;
    match report.outcome {
        Some(Outcome::Committed) => Ok(true),
        Some(Outcome::Aborted(_)) => Ok(false),
        None => bail!("{txn}: {report:?}"),
    }
}

/// Proves: every order is applied exactly once, in both databases by the same attempt, while
/// applications die at every step and adapters are killed all the time.
#[tokio::test(flavor = "multi_thread")]
async fn applications_that_follow_the_recipe_lose_and_repeat_nothing() -> anyhow::Result<()> {
    let mut shop = Shop::open_with(Setup::new().either_form()).await?;
    let placed_so_far = Arc::<AtomicUsize>::default();
    let mut workers = JoinSet::new();
    for worker in 0..WORKERS {
        let (client, app) = (shop.client().clone(), shop.worker());
        let placed_so_far = placed_so_far.clone();
        workers.spawn(async move {
            let mut placed = Vec::new();
            for order in 0..ORDERS {
                placed.push(place(&client, &app, worker, order).await?);
                placed_so_far.fetch_add(1, Ordering::Relaxed);
            }
            anyhow::Ok(placed)
        });
    }
    let mut placed = Vec::new();
    let mut turn = 0;
    while !workers.is_empty() {
        // Some orders commit between two crashes, others are interrupted by one.
        let all = usize::try_from(WORKERS * ORDERS)?;
        let target = all.min(placed_so_far.load(Ordering::Relaxed) + 3);
        let probe = async |_: &mut Cluster| match placed_so_far.load(Ordering::Relaxed) {
            count if count >= target => Ok(()),
            count => Err(format!("{count} of {target}")),
        };
        shop.system
            .cluster
            .wait_until("orders to be placed", probe)
            .await?;
        shop.system.kill_adapters(&[PARTICIPANTS[turn % 2]]).await?;
        shop.system.restart_missing().await?;
        turn += 1;
        while let Some(ended) = workers.try_join_next() {
            placed.extend(ended??);
        }
    }
    ensure!(turn > 1, "no adapter was killed while orders were placed");
    ensure!(placed.len() as u64 == WORKERS * ORDERS);
    audit(&mut shop, &placed).await
}

/// Checks that each placed order is in both databases once, and nothing else.
pub(super) async fn audit(shop: &mut Shop, placed: &[Placed]) -> anyhow::Result<()> {
    shop.wait_nothing_prepared().await?;
    for Placed { txn, attempt } in placed {
        let attempts = shop.attempts(*txn).await?;
        let expected = [attempt.to_string(), attempt.to_string()];
        ensure!(
            attempts == expected,
            "{txn}: {attempts:?}, not {expected:?}"
        );
    }
    let query = "select count(*) from orders";
    let orders = shop.server.psql("orders", &[query]).await?;
    let left = shop
        .server
        .psql("stock", &["select 1000 - n from stock"])
        .await?;
    let all = placed.len().to_string();
    ensure!(
        orders == all && left == all,
        "{orders} orders, {left} books, {all} placed"
    );
    Ok(())
}
