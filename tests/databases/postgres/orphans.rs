//! Applications that prepare work and never ask to commit it.

use std::time::Duration;

use anyhow::ensure;
use triumvir_client::{CommitError, TxnId, draw_txn};
use triumvir_tests::{Setup, Shop, orders, replicas};
use triumvir_wire::v1;

/// Proves: if an application aborts its transaction, its rows are unlocked at once. The timeout for
/// abandoned work is an hour here.
#[tokio::test(flavor = "multi_thread")]
async fn aborted_work_is_rolled_back_at_once() -> anyhow::Result<()> {
    let setup = Setup::new()
        .either_form()
        .participants_with(&["--orphan-after", "1h"]);
    let mut shop = Shop::open_with(setup).await?;
    let txn = draw_txn();
    shop.prepare("stock", txn, 1).await?;
    shop.client().abort_at(txn, ["orders", "stock"]).await?;
    shop.wait_nothing_prepared().await?;
    // Work that is prepared too late is found by the next check, since the transaction has ended.
    shop.prepare("stock", txn, 2).await?;
    shop.wait_nothing_prepared().await?;
    shop.check(txn, false).await
}

/// Proves: if an application dies after its first PREPARE, its rows are unlocked. A later commit of
/// the same transaction is reported as aborted.
#[tokio::test(flavor = "multi_thread")]
async fn abandoned_work_is_rolled_back() -> anyhow::Result<()> {
    let setup = Setup::new()
        .either_form()
        .participants_with(&["--orphan-after", "1s"]);
    let mut shop = Shop::open_with(setup).await?;
    let txn = draw_txn();
    shop.prepare("orders", txn, 1).await?;
    shop.wait_nothing_prepared().await?;
    let late = shop.commit(txn).await;
    ensure!(matches!(late, Err(CommitError::Aborted { .. })), "{late:?}");
    shop.check(txn, false).await
}

/// Proves: work that is prepared after the commit, at a participant that the request did not name, is rolled back at once.
/// The timeout for abandoned work is an hour here.
#[tokio::test(flavor = "multi_thread")]
async fn work_that_comes_after_a_commit_without_it_is_rolled_back() -> anyhow::Result<()> {
    let setup = Setup::new()
        .either_form()
        .participants_with(&["--orphan-after", "1h"]);
    let mut shop = Shop::open_with(setup).await?;
    let txn = draw_txn();
    shop.prepare("orders", txn, 1).await?;
    let transaction = shop.client().transaction().id(txn);
    let orders = transaction.at("orders", triumvir_client::prepared());
    orders.commit().await?;
    shop.prepare("stock", txn, 1).await?;
    shop.wait_nothing_prepared().await?;
    let found = shop.attempts(txn).await?;
    ensure!(found == ["1", ""], "{found:?}");
    Ok(())
}

/// Proves: an id from a clock that is far ahead does not keep rows locked until that time. The cluster knows no outcome for it,
/// as for an id from before its restore, so the rollback is no heuristic outcome.
#[tokio::test(flavor = "multi_thread")]
async fn work_under_an_id_of_the_future_is_undone() -> anyhow::Result<()> {
    let setup = Setup::new()
        .either_form()
        .participants_with(&["--orphan-after", "1s"]);
    let mut shop = Shop::open_with(setup).await?;
    let day = 24 * 60 * 60 * 1000;
    let ahead = TxnId::from_u128(draw_txn().as_u128() + (day << 80));
    shop.prepare("orders", ahead, 1).await?;
    shop.wait_nothing_prepared().await?;
    for replica in replicas() {
        let findings = shop.system.wait_status(&replica).await?.findings;
        ensure!(
            findings.iter().all(|one| one.kind != "heuristic-outcome"),
            "{findings:?}"
        );
    }
    shop.check(ahead, false).await
}

/// Proves: work that was prepared under a mistyped gid is named in the error, and an operator can
/// settle it at once. The timeout for abandoned work is an hour here.
#[tokio::test(flavor = "multi_thread")]
async fn a_mistyped_name_is_reported_and_can_be_settled() -> anyhow::Result<()> {
    let setup = Setup::new()
        .either_form()
        .participants_with(&["--orphan-after", "1h"]);
    let mut shop = Shop::open_with(setup).await?;
    let txn = draw_txn();
    let prepare = format!("prepare transaction 'triumvir/order/{txn}'");
    let work = ["set role app", "begin", "select txid_current()", &prepare];
    shop.server.psql("orders", &work).await?;
    let transaction = shop.client().transaction().id(txn);
    let ended = transaction.at("orders", triumvir_client::prepared());
    let refused = ended.commit().await.map(drop);
    ensure!(
        refused
            .as_ref()
            .is_err_and(|error| error.to_string().contains("triumvir/order/")),
        "{refused:?}"
    );
    shop.wait_listed("orders", "under a wrong name").await?;
    let id = txn.to_string();
    let settle = ["participant", "settle", "orders", &id, "--as", "aborted"];
    let settle = [&settle[..], &["--because", "mistyped"]].concat();
    let output = shop.system.run(&settle).await?;
    ensure!(output.status == Some(0), "{output:?}");
    let audit = shop.system.run(&["cluster", "audit"]).await?;
    let entry = format!("at orders: settle {txn} as aborted (mistyped)");
    ensure!(audit.stdout.contains(&entry), "{audit:?}");
    shop.wait_nothing_prepared().await
}

/// Proves: a name with a control character is shown, and its work can be settled.
#[tokio::test(flavor = "multi_thread")]
async fn work_under_an_invalid_name_can_be_settled() -> anyhow::Result<()> {
    let setup = Setup::new()
        .either_form()
        .participants_with(&["--orphan-after", "1h"]);
    let mut shop = Shop::open_with(setup).await?;
    let txn = draw_txn();
    let prepare = format!("prepare transaction E'triumvir/orders/{txn}\\r'");
    let work = ["set role app", "begin", "select txid_current()", &prepare];
    shop.server.psql("orders", &work).await?;
    shop.wait_listed("orders", "no commit request can find it")
        .await?;
    let settled = shop.system.settle("orders", txn, "aborted").await?;
    ensure!(settled.status == Some(0), "{settled:?}");
    shop.wait_nothing_prepared().await
}

/// Proves: work that nobody asks to commit is rolled back although the clocks of the adapters are an hour ahead of
/// those of the replicas.
#[tokio::test(flavor = "multi_thread")]
async fn clocks_that_differ_keep_no_work_locked() -> anyhow::Result<()> {
    let setup = Setup::new()
        .either_form()
        .participants_with(&["--orphan-after", "1s"]);
    let mut shop = Shop::open_with(setup.replicas_with(&["--allow-chaos"])).await?;
    let (hour, lasts) = (60 * 60 * 1000, Duration::from_secs(600));
    for replica in replicas() {
        let address = shop.system.cluster.slot(&replica)?.address().to_string();
        let step = v1::InjectRequest {
            fault: v1::Fault::ClockStep.into(),
            step_millis: -hour,
            lasts_millis: lasts.as_millis() as u64,
            ..v1::InjectRequest::default()
        };
        shop.client().inject(&address, step).await?;
    }
    shop.prepare("orders", draw_txn(), 1).await?;
    shop.wait_nothing_prepared().await
}

/// Proves: prepared work is listed with its locks. An operator who knows that no commit request will come can abort it
/// at once. It cannot be committed after that.
#[tokio::test(flavor = "multi_thread")]
async fn prepared_work_is_listed_with_its_locks() -> anyhow::Result<()> {
    let setup = Setup::new()
        .either_form()
        .participants_with(&["--orphan-after", "1h"]);
    let mut shop = Shop::open_with(setup).await?;
    let txn = draw_txn();
    shop.prepare("stock", txn, 1).await?;
    let output = shop
        .system
        .run(&["participant", "orphans", "stock"])
        .await?;
    let report: serde_json::Value = serde_json::from_str(&output.stdout)?;
    let one = &report["transactions"][0];
    ensure!(one["txn"] == txn.to_string(), "{report}");
    ensure!(
        one["locks"].to_string().contains("stock RowExclusiveLock"),
        "{report}"
    );
    for line in [&["describe", &txn.to_string()][..], &["list"]] {
        let shown = shop.system.run(line).await?;
        let shown: serde_json::Value = serde_json::from_str(&shown.stdout)?;
        let same = &shown["prepared"][0];
        ensure!(
            same["participant"] == "stock" && same["locks"] == one["locks"],
            "{line:?}: {shown}"
        );
    }
    let refused = shop.system.settle("stock", txn, "committed").await?;
    refused.expect_error(5, "TV0048", Some("not-applied"))?;
    let settled = shop.system.settle("stock", txn, "aborted").await?;
    ensure!(settled.status == Some(0), "{settled:?}");
    shop.wait_nothing_prepared().await?;
    let late = shop.commit(txn).await;
    ensure!(matches!(late, Err(CommitError::Aborted { .. })), "{late:?}");
    Ok(())
}

/// Proves: if the adapter dies after it has prepared the SQL of a commit request, but before it has voted, the rows
/// are unlocked soon after its restart. No replica remembers the transaction, and the timeout for abandoned work is
/// an hour here.
#[tokio::test(flavor = "multi_thread")]
async fn the_work_of_an_interrupted_vote_is_rolled_back() -> anyhow::Result<()> {
    let point = "participant::before-vote-forced=return(kill)";
    let setup =
        Setup::new()
            .either_form()
            .participants_with(&["--allow-sql", "--orphan-after", "1h"]);
    let mut shop = Shop::open_with(setup.failpoints(orders(), point)).await?;
    let adapter = shop.system.adapter("orders").await?;
    let insert = triumvir_client::sql("insert into orders (attempt) values (1)");
    let transaction = shop.client().transaction().at("orders", insert);
    let asked = tokio::spawn(transaction.commit());
    shop.system.wait_killed(&adapter).await?;
    ensure!(shop.prepared().await?.len() == 1, "nothing is prepared");
    asked.abort();
    let (leader, _) = shop.system.roles().await?;
    shop.system.cluster.kill(&leader).await?;
    shop.system.restart_missing().await?;
    shop.wait_nothing_prepared().await
}
