//! A database with an outbox has lost the transaction of a client, which may have been a consumer.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use triumvir_client::{State, draw_txn, payload, prepared};
use triumvir_testkit::Postgres;
use triumvir_tests::{Setup, gid, replicas, wait};

use super::alone::{copy_data, settle};
use super::rig::{ORDERS, Rig, Server, message};
use crate::brokers::nats::EVENTS;

async fn wait_held(rig: &Rig) -> anyhow::Result<()> {
    wait("the outbox to be held", async || {
        let printed = rig.system.run(&["outbox", "status", ORDERS]).await?.stdout;
        let is_held = printed.contains("participant acknowledge orders");
        Ok(is_held.then_some(()).ok_or(printed))
    })
    .await?;
    rig.wait_rows("ready:1").await
}

/// Proves: the relay's batches are told from the client's transaction. The rows wait until the loss is acknowledged, also
/// under the next holder.
#[tokio::test(flavor = "multi_thread")]
async fn the_relay_waits_until_lost_transactions_are_acknowledged() -> anyhow::Result<()> {
    let setup = Setup::new().hosted(&[ORDERS]);
    let setup = setup.replicas_with(&["--outbox", "orders=events"]);
    let mut rig = Rig::start(Server::Postgres(Postgres::start(&[]).await?), setup).await?;
    rig.sql(&message("orders.new", "a", "first")).await?;
    settle(&mut rig, &["first"]).await?;
    copy_data(&mut rig.server, false).await?;
    rig.sql(&message("orders.new", "a", "lost")).await?;
    settle(&mut rig, &["first", "lost"]).await?;
    let txn = draw_txn();
    let gid = gid(ORDERS, txn);
    let work = format!("begin; create table parcels (a int); prepare transaction '{gid}'");
    rig.sql(&work).await?;
    let packed = payload(r#"{"publish": [{"to": "orders.new", "data": "packed"}]}"#);
    let pack = rig.system.client.transaction().id(txn);
    let pack = pack.at(ORDERS, prepared()).at(EVENTS, packed);
    pack.commit().await?;
    rig.system.wait_state(txn, State::Ended).await?;
    copy_data(&mut rig.server, true).await?;
    rig.sql(&message("orders.new", "a", "after")).await?;
    rig.wait_finding("journal go-on").await?;

    let go_on = ["journal", "go-on", ORDERS, "--because", "a test"];
    let shown: Value = serde_json::from_str(&rig.system.run_ok(&go_on).await?.stdout)?;
    let batches = shown["batches"].as_array().context("no batches")?;
    ensure!(batches.len() == 1, "{shown}");
    let status = rig.system.run(&["cluster", "status"]).await?.stdout;
    let status: Value = serde_json::from_str(&status)?;
    let recorded = &status["losses"][0]["transactions"];
    ensure!(*recorded == json!([txn.to_string()]), "{status}");
    wait_held(&rig).await?;
    rig.system.cluster.kill_all(&replicas()).await?;
    rig.system.restart_missing().await?;
    wait_held(&rig).await?;

    let acknowledge = ["participant", "acknowledge", ORDERS, "--because", "a test"];
    rig.system.run_ok(&acknowledge).await?;
    rig.wait_stream(&["first", "lost", "packed", "after"]).await
}
