//! An operator runs `XA COMMIT` or `XA ROLLBACK` on work that the cluster has to decide.

use std::time::Duration;

use anyhow::ensure;
use triumvir_client::{Branch, CommitError, Committed, TxnId, draw_txn};
use triumvir_testkit::Cluster;
use triumvir_tests::{Setup, orders};

use super::application::{order, prepare};
use super::depot::{Depot, USER};

/// Waits for the vote of the database, and finishes its part by hand before the decision. Until then
/// the other participant is paused.
async fn finish_by_hand(
    verb: &str,
) -> anyhow::Result<(Depot, TxnId, Result<Committed, CommitError>)> {
    let mut depot = Depot::open_with(Setup::no_timeouts().either_form()).await?;
    let txn = draw_txn();
    depot.system.freeze(&orders()).await?;
    let asked = depot.begin(txn);
    depot.system.wait_branch(txn, "stock", "yes").await?;
    // Another connection can finish the work only after the adapter has closed its own.
    let connections = "select count(*) from information_schema.processlist p \
         join stock.triumvir_branch b on b.connection = p.id";
    let uncommitted = format!("set transaction isolation level read uncommitted; {connections}");
    depot.wait_sql(&uncommitted, "0").await?;
    let xid = format!("'{txn}','stock',1414943281");
    depot.server.sql(&format!("xa {verb} {xid}")).await?;
    depot.system.cluster.resume(&orders())?;
    let ended = asked.await?;
    Ok((depot, txn, ended))
}

/// Proves: if an operator rolls back work that the cluster commits, the transaction is never reported
/// as committed.
#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_by_hand_is_never_reported_as_committed() -> anyhow::Result<()> {
    let (mut depot, txn, ended) = finish_by_hand("rollback").await?;
    // On a slow machine the client is first told that `stock` is still applying the transaction.
    let still_applying = matches!(&ended, Ok(committed) if committed.applying == ["stock"]);
    let ended_otherwise = matches!(&ended, Err(CommitError::EndedOtherwise { .. }));
    ensure!(still_applying || ended_otherwise, "{ended:?}");
    let again = depot.order(txn);
    let probe = async |_: &mut Cluster| match again.clone().commit().await {
        Err(CommitError::EndedOtherwise { .. }) => Ok(()),
        other => Err(format!("{other:?}")),
    };
    let waited_for = "the operator's action to be reported";
    depot.system.cluster.wait_until(waited_for, probe).await?;
    let output = depot.system.run(&["describe", &txn.to_string()]).await?;
    ensure!(output.stdout.contains("rolled it back"), "{output:?}");
    depot.system.wait_adapter_logged("stock", "ALARM").await
}

/// Proves: committing by hand what the cluster also commits does no harm.
#[tokio::test(flavor = "multi_thread")]
async fn a_commit_by_hand_of_what_is_committed_is_as_decided() -> anyhow::Result<()> {
    let (depot, txn, ended) = finish_by_hand("commit").await?;
    ended?;
    depot.check(txn, true).await
}

/// Finishes the work of an application by hand after the vote. Before the decision, other work is prepared under its name.
async fn replace_by_hand(
    verb: &str,
) -> anyhow::Result<(Depot, TxnId, Result<Committed, CommitError>)> {
    // The answer must wait until the adapter has found out.
    let setup = Setup::no_timeouts().replicas_with(&["--applied-wait", "1m"]);
    let mut depot = Depot::open_with(setup.either_form()).await?;
    let txn = draw_txn();
    let mut branch = Branch::mysql("stock", txn);
    drop(prepare(&depot, USER, txn, branch.clone()).await?);
    depot.system.freeze(&orders()).await?;
    let asked = tokio::spawn(order(&depot, txn).commit());
    depot.system.wait_branch(txn, "stock", "yes").await?;
    // For so long after its vote, the adapter relies on the name.
    tokio::time::sleep(Duration::from_millis(100)).await;
    let by_hand = format!("xa {verb} '{txn}','stock',1414943281");
    depot.server.sql(&by_hand).await?;
    if verb == "commit" {
        // The first marker would refuse a second one.
        branch.last.remove(0);
    }
    let mut copy = prepare(&depot, "root", txn, branch).await?;
    let id = copy.rows("select connection_id()").await?.concat().concat();
    drop(copy);
    let open = format!("select count(*) from information_schema.processlist where id = {id}");
    depot.wait_sql(&open, "0").await?;
    depot.system.cluster.resume(&orders())?;
    Ok((depot, txn, asked.await?))
}

/// Proves: after a commit by hand, the adapter does not commit other work under the same name, too.
#[tokio::test(flavor = "multi_thread")]
async fn a_copy_after_a_commit_by_hand_is_not_committed() -> anyhow::Result<()> {
    let (depot, txn, ended) = replace_by_hand("commit").await?;
    ensure!(ended?.applying.is_empty());
    depot.check(txn, true).await
}

/// Proves: after a rollback by hand, other work under the same name does not take its place, and the client is told.
#[tokio::test(flavor = "multi_thread")]
async fn a_copy_after_a_rollback_by_hand_is_undone() -> anyhow::Result<()> {
    let (mut depot, _, ended) = replace_by_hand("rollback").await?;
    let is_told = matches!(&ended, Err(CommitError::EndedOtherwise { .. }));
    ensure!(is_told, "{ended:?}");
    depot.wait_nothing_prepared().await?;
    let taken = depot.server.sql("select count(*) from stock.taken").await?;
    ensure!(taken == "0", "{taken}");
    Ok(())
}
