//! An operator runs `COMMIT PREPARED` or `ROLLBACK PREPARED` on work that the cluster has to
//! decide.

use std::time::Duration;

use anyhow::ensure;
use triumvir_client::{CommitError, TxnId, draw_txn};
use triumvir_testkit::{Cluster, ProcessName, ProcessSlot};
use triumvir_tests::{PARTICIPANTS, Setup, Shop, gid};

/// Prepares an order, waits for the vote of `orders`, and finishes its part by hand before the
/// decision. Until then `stock` is paused.
async fn finish_by_hand(verb: &str) -> anyhow::Result<(Shop, TxnId, Result<(), CommitError>)> {
    // The answer must wait until the adapter has found out, and the cluster has recorded it.
    let setup = Setup::no_timeouts()
        .either_form()
        .apart(&["stock"])
        .replicas_with(&["--applied-wait", "1m"]);
    let mut shop = Shop::open_with(setup).await?;
    let adapter = shop.system.adapter("stock").await?;
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    shop.system.freeze(&adapter).await?;
    let client = shop.client().clone();
    let asked = tokio::spawn(async move {
        let [orders, stock] = PARTICIPANTS;
        let transaction = client.transaction().id(txn);
        let transaction = transaction.at(orders, triumvir_client::prepared());
        transaction
            .at(stock, triumvir_client::prepared())
            .commit()
            .await
    });
    shop.system.wait_branch(txn, "orders", "yes").await?;
    let finish = format!("{verb} prepared '{}'", gid("orders", txn));
    shop.server.psql("orders", &[&finish]).await?;
    let slots = shop.system.cluster.slots();
    ensure!(slots.iter().all(ProcessSlot::is_started));
    shop.system.cluster.resume(&adapter)?;
    let ended = asked.await?.map(drop);
    Ok((shop, txn, ended))
}

/// Proves: if an operator rolls back work that the cluster commits, no replica ever reports the
/// transaction as committed, and the participant raises an alarm.
#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_by_hand_is_never_reported_as_committed() -> anyhow::Result<()> {
    let (mut shop, txn, ended) = finish_by_hand("rollback").await?;
    ensure!(
        matches!(ended, Err(CommitError::EndedOtherwise { .. })),
        "{ended:?}"
    );
    shop.wait_logged("orders", "ALARM").await?;
    let again = shop.commit(txn).await;
    ensure!(
        matches!(again, Err(CommitError::EndedOtherwise { .. })),
        "{again:?}"
    );
    let leader = ProcessName::Replica(shop.system.cluster.wait_leader().await?);
    shop.system.cluster.kill(&leader).await?;
    let again = shop.commit(txn).await;
    ensure!(
        matches!(again, Err(CommitError::EndedOtherwise { .. })),
        "{again:?}"
    );
    let output = shop.system.run(&["describe", &txn.to_string()]).await?;
    ensure!(output.stdout.contains("rolled back"), "{output:?}");
    let found = shop.attempts(txn).await?;
    ensure!(found == ["", "1"], "{found:?}");
    Ok(())
}

/// Proves: committing by hand what the cluster also commits does no harm.
#[tokio::test(flavor = "multi_thread")]
async fn a_commit_by_hand_of_what_is_committed_is_as_decided() -> anyhow::Result<()> {
    let (shop, txn, ended) = finish_by_hand("commit").await?;
    ended?;
    shop.check(txn, true).await
}

/// Proves: if the application then repeats its work under the same name, the running adapter does not commit this copy,
/// too.
#[tokio::test(flavor = "multi_thread")]
async fn a_copy_after_a_commit_by_hand_is_undone() -> anyhow::Result<()> {
    let mut shop = Shop::open_with(Setup::no_timeouts().either_form().apart(&["stock"])).await?;
    let adapter = shop.system.adapter("stock").await?;
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    shop.system.freeze(&adapter).await?;
    let asked = shop.begin_commit(txn);
    shop.system.wait_branch(txn, "orders", "yes").await?;
    // For so long after its vote, the adapter relies on the name.
    tokio::time::sleep(Duration::from_millis(100)).await;
    let finish = format!("commit prepared '{}'", gid("orders", txn));
    shop.server.psql("orders", &[&finish]).await?;
    shop.prepare("orders", txn, 2).await?;
    shop.system.cluster.resume(&adapter)?;
    asked.await??;
    shop.wait_nothing_prepared().await?;
    shop.check(txn, true).await
}

/// Proves: if an operator commits work that the cluster aborts, clients are no longer told that
/// nothing was applied and that they may redo the work.
#[tokio::test(flavor = "multi_thread")]
async fn a_commit_by_hand_of_what_is_aborted_is_never_reported_as_aborted() -> anyhow::Result<()> {
    let mut shop = Shop::open_with(Setup::no_timeouts().either_form().apart(&["stock"])).await?;
    let adapter = shop.system.adapter("stock").await?;
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    shop.system.freeze(&adapter).await?;
    let asked = shop.begin_commit(txn);
    shop.system.wait_branch(txn, "orders", "yes").await?;
    let finish = format!("commit prepared '{}'", gid("orders", txn));
    shop.server.psql("orders", &[&finish]).await?;
    shop.client().abort(txn).await?;
    ensure!(asked.await?.is_err());
    shop.system.cluster.resume(&adapter)?;
    let client = shop.client().clone();
    let probe = async |_: &mut Cluster| match client.describe(txn).await {
        Ok(report)
            if report
                .branches
                .iter()
                .any(|one| !one.ended_otherwise.is_empty()) =>
        {
            Ok(())
        }
        other => Err(format!("{other:?}")),
    };
    let waited_for = "the operator's action to be recorded";
    shop.system.cluster.wait_until(waited_for, probe).await?;
    let again = shop.commit(txn).await;
    ensure!(
        matches!(again, Err(CommitError::EndedOtherwise { .. })),
        "{again:?}"
    );
    let found = shop.attempts(txn).await?;
    ensure!(found == ["1", ""], "{found:?}");
    Ok(())
}
