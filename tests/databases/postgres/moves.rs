//! Adapters whose machine is lost. One command starts another one elsewhere, on an empty folder. It finishes what
//! the lost one had prepared, as the cluster has decided.
//!
//! Only with a data directory: a hosted adapter loses no vote with its machine.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::ensure;
use tokio::task::JoinSet;
use triumvir_client::{CommitError, draw_txn, prepared};
use triumvir_testkit::{Cluster, ProcessName};
use triumvir_tests::{FIRST, Setup, Shop, orders, stock};

use super::recipe::{audit, place};

const WORKERS: u64 = 3;
const ORDERS: u64 = 10;

/// The adapter ends at this point, after it has forced its vote and before any acknowledgement.
const PRE_COMMITTED: &str = "participant::before-ack-sent=return(kill)";

/// Starts the adapter of a lost machine elsewhere: at another address, on an empty folder.
fn start_elsewhere(shop: &mut Shop, lost: &ProcessName) -> anyhow::Result<()> {
    let cluster = &mut shop.system.cluster;
    cluster.wipe(lost)?;
    let before = cluster.slot(lost)?.address();
    cluster.remove_slot(lost)?;
    ensure!(cluster.add_slot(lost.clone())?.address() != before);
    cluster.add_participant_args(["--replace-lost-folder"]);
    Ok(cluster.restart(lost)?)
}

/// Proves: if the adapter is lost after its vote and the transaction is not decided, the transaction is aborted,
/// and both databases undo their part at once.
#[tokio::test(flavor = "multi_thread")]
async fn an_adapter_lost_before_the_decision_aborts() -> anyhow::Result<()> {
    let mut shop = Shop::open_with(Setup::no_timeouts().directory_form()).await?;
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    shop.system.freeze(&orders()).await?;
    let asked = shop.begin_commit(txn);
    shop.system.wait_branch(txn, "stock", "yes").await?;
    shop.system.cluster.kill(&stock()).await?;
    start_elsewhere(&mut shop, &stock())?;
    let ended = asked.await?;
    shop.system.cluster.resume(&orders())?;
    ensure!(
        matches!(ended, Err(CommitError::Aborted { .. })),
        "{ended:?}"
    );
    shop.wait_nothing_prepared().await?;
    shop.check(txn, false).await
}

/// Proves: if the adapter is lost between the decision and its commit, the new one commits, and only once. Later
/// transactions use the new one, and none waits for the lost one.
#[tokio::test(flavor = "multi_thread")]
async fn an_adapter_lost_after_the_decision_loses_no_work() -> anyhow::Result<()> {
    let setup = Setup::no_timeouts()
        .directory_form()
        .failpoints(stock(), PRE_COMMITTED);
    let mut shop = Shop::open_with(setup).await?;
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    let asked = shop.begin_commit(txn);
    shop.system.wait_killed(&stock()).await?;
    // The acknowledgement of the other participant is enough to decide.
    let committed = asked.await??;
    ensure!(committed.applying == ["stock"], "{committed:?}");
    start_elsewhere(&mut shop, &stock())?;
    shop.wait_nothing_prepared().await?;
    shop.prepare("stock", txn, 2).await?;
    shop.wait_nothing_prepared().await?;
    shop.check(txn, true).await?;
    let next = draw_txn();
    shop.prepare_both(next).await?;
    shop.commit(next).await?;
    shop.check(next, true).await?;
    let client = shop.client().clone();
    let probe = async |_: &mut Cluster| match client.list(false, 10, None).await {
        Ok(open) if open.transactions.is_empty() => Ok(()),
        open => Err(format!("{open:?}")),
    };
    let cluster = &mut shop.system.cluster;
    Ok(cluster
        .wait_until("every transaction to end", probe)
        .await?)
}

/// Proves: if the lost adapter was the only voter, the transaction is committed as the cluster has recorded.
#[tokio::test(flavor = "multi_thread")]
async fn a_lost_adapter_that_was_the_only_voter_loses_no_work() -> anyhow::Result<()> {
    let setup = Setup::no_timeouts()
        .directory_form()
        .failpoints(stock(), PRE_COMMITTED);
    let mut shop = Shop::open_with(setup).await?;
    let txn = draw_txn();
    shop.prepare("stock", txn, 1).await?;
    let transaction = shop.client().transaction().id(txn);
    let asked = tokio::spawn(transaction.at("stock", prepared()).commit());
    shop.system.wait_killed(&stock()).await?;
    start_elsewhere(&mut shop, &stock())?;
    match asked.await? {
        // A call that is repeated after the adapter is replaced cannot tell the outcome.
        Ok(_) | Err(CommitError::Unknown { .. }) => {}
        Err(error) => return Err(error.into()),
    }
    shop.wait_nothing_prepared().await?;
    let [_, taken] = shop.attempts(txn).await?;
    ensure!(taken == "1", "{taken}");
    Ok(())
}

/// Proves: while applications place orders and die at every step, an adapter is cut off and replaced. Every order is
/// applied once, in both databases. The old adapter stops when it reaches the cluster again.
#[tokio::test(flavor = "multi_thread")]
async fn an_adapter_that_was_cut_off_is_replaced_under_load() -> anyhow::Result<()> {
    // The new adapter runs under another name in the test, and so has no certificate.
    let setup = Setup::new().directory_form().without_encryption();
    let mut shop = Shop::open_with(setup.replicas_with(&["--vote-timeout", "2s"])).await?;
    let placed_so_far = Arc::<AtomicUsize>::default();
    let mut workers = JoinSet::new();
    for worker in 0..WORKERS {
        let (client, app, count) = (shop.client().clone(), shop.worker(), placed_so_far.clone());
        workers.spawn(async move {
            let mut placed = Vec::new();
            for order in 0..ORDERS {
                placed.push(place(&client, &app, worker, order).await?);
                count.fetch_add(1, Ordering::Relaxed);
            }
            anyhow::Ok(placed)
        });
    }
    wait_placed(&mut shop, &placed_so_far, 5).await?;
    shop.system.freeze(&stock()).await?;
    // The server has noticed that it cannot reach the adapter's machine.
    let end = "select count(pg_terminate_backend(pid)) from pg_stat_activity \
               where application_name = 'triumvir/stock'";
    shop.server.psql("postgres", &[end]).await?;
    let elsewhere = ProcessName::participant("stock-elsewhere");
    let url = shop.server.url_as("app", "stock");
    let cluster = &mut shop.system.cluster;
    let replicas: Vec<_> = cluster
        .addresses()
        .iter()
        .map(ToString::to_string)
        .collect();
    let replicas = replicas.join(",");
    cluster.add_slot(elsewhere.clone())?;
    let name = cluster.status(&FIRST).await?.cluster;
    let start = ["participant", "postgres", "--name", "stock", "--url", &url];
    let rest = ["--replicas", &replicas, "--cluster", &name];
    let rest = [&rest[..], &["--replace-lost-folder"]].concat();
    cluster.set_command(&elsewhere, [&start[..], &rest].concat())?;
    cluster.restart(&elsewhere)?;
    let before = placed_so_far.load(Ordering::Relaxed);
    wait_placed(&mut shop, &placed_so_far, before + 5).await?;

    shop.system.cluster.resume(&stock())?;
    let status = shop.system.cluster.wait_exit(&stock()).await?;
    let log = shop.system.cluster.slot(&stock())?.log_tail();
    ensure!(
        status.code() == Some(1) && (log.contains("TV0021") || log.contains("TV0046")),
        "{status}:\n{log}"
    );
    let mut placed = Vec::new();
    while let Some(ended) = workers.join_next().await {
        placed.extend(ended??);
    }
    ensure!(placed.len() as u64 == WORKERS * ORDERS);
    audit(&mut shop, &placed).await
}

async fn wait_placed(shop: &mut Shop, placed: &AtomicUsize, target: usize) -> anyhow::Result<()> {
    let probe = async |_: &mut Cluster| match placed.load(Ordering::Relaxed) {
        count if count >= target => Ok(()),
        count => Err(format!("{count} of {target}")),
    };
    let cluster = &mut shop.system.cluster;
    Ok(cluster.wait_until("orders to be placed", probe).await?)
}
