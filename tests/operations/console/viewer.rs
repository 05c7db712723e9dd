//! What the pages offer to a viewer.

use anyhow::ensure;
use serde_json::json;
use triumvir_client::{Credentials, draw_txn};
use triumvir_tests::{DEADLINE, System};
use triumvir_transport::Role;

use super::Browser;
use crate::brokers::outbox::rig::{Rig, Server, message};

/// Each of `pages` has a path, words that both roles see, and the path of an action that only an operator is offered.
async fn compare(system: &mut System, pages: &[(&str, &str, &str)]) -> anyhow::Result<()> {
    let credentials = Credentials::load(system.cluster.issue(Role::Viewer, "vera")?)?;
    let viewer = Browser::open_as(system, credentials, DEADLINE, false).await?;
    let operator = Browser::open(system).await?;
    for &(path, words, action) in pages {
        operator
            .wait(&mut system.cluster, path, &[words, action])
            .await?;
        let page = viewer
            .read_with(&mut system.cluster, path, &[words])
            .await?;
        ensure!(!page.contains(action), "{action}: {page}");
    }
    Ok(())
}

/// Proves: a viewer sees members, findings, sagas, schedules and transactions without the links to their actions.
#[tokio::test(flavor = "multi_thread")]
async fn a_viewer_is_offered_no_action() -> anyhow::Result<()> {
    let mut system = System::start().await?;
    let sagas = system.client.sagas();
    sagas.start("order/1", 0).await?;
    sagas.start("order/2", json!("Elm Street")).await?;
    sagas.cancel("order/2").await?;
    sagas
        .schedule("report/leap", "0 0 29 2 *", "UTC", 0)
        .await?;
    system.run_ok(&["participant", "drain", "stock"]).await?;
    let transaction = format!("transaction/{}", draw_txn());
    let pages = [
        ("", "stock is drained", "/resume/"),
        ("members", "stock is drained", "/resume/"),
        ("members", "<b>orders</b>", "/drain/"),
        ("saga/order%2F1", "<dl", "/terminate/"),
        ("saga/order%2F2", "Elm Street", "/erase/"),
        ("schedules", "0 0 29 2", "/pause-schedule/"),
        (transaction.as_str(), "Its id is from", "/abort/"),
    ];
    compare(&mut system, &pages).await
}

/// Proves: a viewer sees the bad rows of an outbox without the links that retry and drop them.
#[tokio::test(flavor = "multi_thread")]
async fn a_viewer_is_offered_no_repair_of_an_outbox() -> anyhow::Result<()> {
    let mut rig = Rig::hosted(Server::postgres().await?).await?;
    rig.sql(&message("nowhere", "a", "a1")).await?;
    compare(
        &mut rig.system,
        &[("outboxes", "Bad and waiting rows for events", "-rows/")],
    )
    .await
}
