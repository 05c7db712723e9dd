//! The read-only role.

use anyhow::ensure;
use triumvir_client::{Code, draw_txn, put};
use triumvir_tests::{System, stock};
use triumvir_transport::Role;
use triumvir_wire::versions::feature_level_max;

use super::{client, run_as};

/// Proves: a viewer can run the commands that show something, and none that changes something. That includes the calls
/// that read, but change something if their request says so.
#[tokio::test(flavor = "multi_thread")]
async fn a_viewer_sees_what_an_operator_sees_and_changes_nothing() -> anyhow::Result<()> {
    let mut system = System::start().await?;
    system.wait_level(feature_level_max()).await?;
    let own = system.cluster.issue(Role::Viewer, "vera")?;
    let committed = system
        .client
        .transaction()
        .at("stock", put("a", "b"))
        .commit()
        .await?;
    system.client.sagas().start("order/1", 1).await?;
    let (txn, audit) = (committed.txn.to_string(), system.client.audit().await?);
    for line in [
        &["list"][..],
        &["describe", &txn],
        &["outcome", &txn],
        &["saga", "list"],
        &["saga", "show", "order/1"],
        &["saga", "plans"],
        &["outside", "list"],
        &["participant", "orphans", "stock"],
        &["kv", "locks", "--at", "stock"],
        &["cluster", "audit"],
        &["access", "list"],
    ] {
        let output = run_as(&system, &own, line).await?;
        ensure!(output.status == Some(0), "{line:?}: {output:?}");
    }
    let (unknown, backup) = (
        draw_txn(),
        own.join("backup").to_string_lossy().into_owned(),
    );
    for line in [
        &["commit", "--at", "stock", "put:a=c"][..],
        &["abort", &unknown.to_string()],
        &["kv", "get", "--at", "stock", "a"],
        &["saga", "cancel", "order/1"],
        &["participant", "drain", "stock"],
        &["backup", "save", &backup],
        &["backup", "close", "--because", "test"],
        &["access", "revoke", "testkit"],
    ] {
        let output = run_as(&system, &own, line).await?;
        ensure!(output.stderr.contains("TV0053"), "{line:?}: {output:?}");
    }
    let viewer = client(&system, &own)?;
    let participant = system.cluster.slot(&stock())?.address().to_string();
    for refused in [
        viewer.decide(unknown).await.map(drop),
        viewer.sagas().plans("order", true).await.map(drop),
        viewer.support_info(&participant).await.map(drop),
    ] {
        ensure!(
            refused
                .as_ref()
                .is_err_and(|failure| failure.code == Code::NotPermitted),
            "{refused:?}"
        );
    }
    ensure!(system.client.audit().await? == audit);
    Ok(())
}
