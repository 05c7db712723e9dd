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

/// Proves: if the application then prepares other work under the same name, the adapter does not commit that, too.
#[tokio::test(flavor = "multi_thread")]
async fn a_copy_after_a_commit_by_hand_is_not_committed() -> anyhow::Result<()> {
    let mut depot = Depot::open_with(Setup::no_timeouts().either_form()).await?;
    let txn = draw_txn();
    let mut branch = Branch::mysql("stock", txn);
    drop(prepare(&depot, USER, txn, branch.clone()).await?);
    depot.system.freeze(&orders()).await?;
    let asked = tokio::spawn(order(&depot, txn).commit());
    depot.system.wait_branch(txn, "stock", "yes").await?;
    // For so long after its vote, the adapter relies on the name.
    tokio::time::sleep(Duration::from_millis(100)).await;
    let by_hand = format!("xa commit '{txn}','stock',1414943281");
    depot.server.sql(&by_hand).await?;
    // The first marker would refuse a second one.
    branch.last.remove(0);
    let mut copy = prepare(&depot, "root", txn, branch).await?;
    let [id] = &copy.rows("select connection_id()").await?.concat()[..] else {
        anyhow::bail!("the connection has no id");
    };
    let open = format!("select count(*) from information_schema.processlist where id = {id}");
    drop(copy);
    depot.wait_sql(&open, "0").await?;
    depot.system.cluster.resume(&orders())?;
    asked.await??;
    depot
        .system
        .wait_settled_despite(&["an operator must decide"])
        .await?;
    depot.check(txn, true).await
}
