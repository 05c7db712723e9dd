//! Rows with an earliest time, kept rows, and what is wrong around the table.

use std::collections::BTreeSet;

use anyhow::ensure;
use serde_json::json;
use triumvir_tests::{Setup, wait};

use super::broker::{Broker, TO};
use super::rig::{ORDERS, Rig, Server, insert, message};
use super::webhooks::{Partner, row, start};
use crate::brokers::nats::{EVENTS, Shop};

/// The same statement with an earliest time.
fn not_before(statement: &str, time: &str) -> String {
    let statement = statement.replacen("(at, part)", "(at, part, not_before)", 1);
    format!("{}, {time})", &statement[..statement.len() - 1])
}

/// Proves: a table is extended while its relay runs, and no row then leaves before its time. Delivered rows are kept, found
/// by their key, sent again, and deleted in the end.
async fn rows_wait_for_their_time_and_are_kept(server: Server) -> anyhow::Result<()> {
    let (a, b) = (
        Partner::start(["200 OK"; 2]).await?,
        Partner::start(["200 OK"; 2]).await?,
    );
    let setup = Setup::new()
        .one_replica()
        .replicas_with(&["--adapters-outbox-keep", "1h"]);
    let rig = start(server, setup, &[("a", &a), ("b", &b)]).await?;
    rig.sql(&message("orders.new", "k", "before")).await?;
    rig.wait_rows("").await?;
    rig.wait_finding("outbox-not-kept").await?;
    rig.extend().await?;
    let tomorrow = "now() + interval '1' day";
    let rows = [
        not_before(&message("orders.new", "k", "tomorrow"), tomorrow),
        not_before(&row(&["a"], "k", "tomorrow"), tomorrow),
        not_before(&row(&["a"], "k", "yesterday"), "now() - interval '1' day"),
        message("orders.new", "order-42", "now"),
        row(&["a", "b"], "order-42", "both"),
    ];
    rig.sql(&rows.join(";")).await?;
    rig.wait_rows("later:2 sent:3").await?;
    rig.wait_stream(&["before", "now"]).await?;
    let found = rig.outbox("list", &["--key", "order-42"]).await?;
    for (row, to) in [(0, json!(["orders.new"])), (1, json!(["a", "b"]))] {
        let row = &found["rows"][row];
        ensure!(
            row["to"] == to && row["sent_ago_millis"].is_u64(),
            "{found}"
        );
    }
    ensure!(rig.outbox("list", &["--key", "order-4"]).await?["rows"] == json!([]));
    let later = rig.outbox("list", &["--state", "later"]).await?;
    ensure!(
        later["rows"][0]["due_in_millis"].as_u64() > Some(23 * 3_600_000),
        "{later}"
    );

    let again = |to| ["--state", "sent", "--to", to, "--all"];
    ensure!(rig.outbox("retry", &again("b")).await?["retried"] == 1);
    wait("the duplicate window to end", async || {
        ensure!(rig.outbox("retry", &again(TO)).await?["retried"] == 1);
        rig.wait_rows("later:2 sent:3").await?;
        rig.wait_no_batch().await?;
        rig.system.wait_none_listed(EVENTS).await?;
        let stored = Shop::stored(&rig.broker.url()).await?;
        let is_repeated = matches!(&stored[..], [_, first, second] if first == second);
        Ok(is_repeated.then_some(()).ok_or(stored))
    })
    .await?;
    rig.wait_stream(&["before", "now", "now"]).await?;
    b.wait_confirmed(&["both", "both"]).await?;
    ensure!(b.ids("both").len() == 1 && a.confirmed().len() == 2);
    rig.outbox("retry", &[&later["rows"][0]["id"].to_string()])
        .await?;
    rig.sql("update triumvir_outbox set not_before = now() + interval '1' second where at = 'hooks' and state = 'later'")
        .await?;
    rig.wait_rows("sent:5").await?;
    rig.wait_stream(&["before", "now", "now", "tomorrow"])
        .await?;
    ensure!(a.ids("tomorrow").len() == 1);
    rig.sql("update triumvir_outbox set sent_at = sent_at - interval '2' hour where at = 'hooks'")
        .await?;
    rig.wait_rows("sent:2").await
}

#[tokio::test(flavor = "multi_thread")]
async fn times_and_kept_rows_in_postgres() -> anyhow::Result<()> {
    rows_wait_for_their_time_and_are_kept(Server::postgres().await?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn times_and_kept_rows_in_mysql() -> anyhow::Result<()> {
    rows_wait_for_their_time_and_are_kept(Server::mysql().await?).await
}

/// Proves: no delivered row outlasts the erasure of its saga, not even one that an earlier release has kept.
#[tokio::test(flavor = "multi_thread")]
async fn rows_for_sagas_are_not_kept() -> anyhow::Result<()> {
    let flags = [
        "--outbox=orders=events,saga.order",
        "--adapters-outbox-keep=7d",
    ];
    let setup = Setup::new().one_replica().hosted(&[ORDERS]);
    let rig = Rig::start(Server::postgres().await?, setup.replicas_with(&flags)).await?;
    rig.extend().await?;
    let rows = [
        insert("saga.order", r#"{"start": {"key": "0", "input": "Bob"}}"#),
        "update triumvir_outbox set state = 'sent', sent_at = now()".to_owned(),
        insert("saga.order", r#"{"start": {"key": "1", "input": "Ann"}}"#),
        insert(
            "saga.order",
            r#"{"signal": {"key": "1", "name": "paid", "value": "IBAN"}}"#,
        ),
        message(TO, "k", "kept"),
    ];
    rig.sql(&rows.join(";")).await?;
    rig.wait_rows("sent:1").await?;
    ensure!(rig.sql("select at from triumvir_outbox").await? == [[EVENTS]]);
    let saga = rig.system.client.sagas().describe("order/1").await?;
    ensure!(saga.input == r#""Ann""#, "{saga:?}");
    Ok(())
}

/// Proves: among several rows that are due, exactly those stay that an open transaction has locked.
async fn locked_rows_that_are_due_delay_no_other(server: Server) -> anyhow::Result<()> {
    let partner = Partner::start(["200 OK"; 2]).await?;
    let mut rig = start(server, Setup::new().one_replica(), &[("a", &partner)]).await?;
    rig.extend().await?;
    let later = |key| not_before(&row(&["a"], key, key), "now() + interval '1' day");
    rig.sql(&["1", "2", "3", "4", "5"].map(later).join(";"))
        .await?;
    rig.wait_rows("later:5").await?;
    // The relay must not see the rows between the moment when they are due and their locks.
    let holder = rig.system.cluster.wait_holder(ORDERS).await?;
    rig.system.cluster.kill(&holder).await?;
    rig.sql("update triumvir_outbox set not_before = now() - interval '1' day")
        .await?;
    let mut editor = rig.session().await?;
    let lock = |id| format!("update triumvir_outbox set part = concat(part, ' ') where id = {id}");
    editor
        .run(&format!("begin; {}; {}", lock(2), lock(5)))
        .await?;
    rig.system.restart_missing().await?;
    rig.wait_rows("later:2").await?;
    let delivered = || BTreeSet::from_iter(partner.confirmed());
    ensure!(delivered().iter().eq(["1", "3", "4"]));
    editor.run("commit").await?;
    rig.wait_rows("").await?;
    ensure!(delivered().len() == 5);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn locked_rows_that_are_due_in_postgres() -> anyhow::Result<()> {
    locked_rows_that_are_due_delay_no_other(Server::postgres().await?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn locked_rows_that_are_due_in_mysql() -> anyhow::Result<()> {
    locked_rows_that_are_due_delay_no_other(Server::mysql().await?).await
}

/// Proves: a kept row is sent again with its id, and Artemis does not drop it as a duplicate.
#[tokio::test(flavor = "multi_thread")]
async fn artemis_takes_a_kept_row_again() -> anyhow::Result<()> {
    let flags = ["--outbox", "orders=events", "--adapters-outbox-keep", "1h"];
    let setup = Setup::new()
        .one_replica()
        .hosted(&[ORDERS])
        .replicas_with(&flags);
    let rig = Rig::with(Server::postgres().await?, Broker::artemis().await?, setup).await?;
    let Broker::Artemis(jms, _) = &rig.broker else {
        anyhow::bail!("the rig has Artemis");
    };
    rig.extend().await?;
    rig.sql(&message(TO, "k", "kept")).await?;
    rig.wait_rows("sent:1").await?;
    let first = jms.receive(TO, 1).await?;
    ensure!(rig.outbox("retry", &["--state", "sent", "--all"]).await?["retried"] == 1);
    let second = jms.receive(TO, 1).await?;
    ensure!(
        first[0]["triumvir_id"] == second[0]["triumvir_id"],
        "{first:?} {second:?}"
    );
    Ok(())
}

fn of_tenant(table: &str) -> String {
    let row = insert("events", "{}").replace("triumvir_outbox", "tenant.triumvir_outbox");
    format!("create schema tenant; create table tenant.triumvir_outbox {table}; {row}")
}

#[tokio::test(flavor = "multi_thread")]
async fn tenants_and_public_rights_in_postgres_are_findings() -> anyhow::Result<()> {
    let rig = Rig::hosted(Server::postgres().await?).await?;
    rig.sql(&of_tenant("(like triumvir_outbox including all)"))
        .await?;
    rig.sql("create role anon; grant insert on triumvir_outbox to anon")
        .await?;
    rig.wait_finding("tenant.triumvir_outbox").await?;
    rig.wait_finding("may write triumvir_outbox").await
}

#[tokio::test(flavor = "multi_thread")]
async fn tenants_and_public_rights_in_mysql_are_findings() -> anyhow::Result<()> {
    let rig = Rig::hosted(Server::mysql().await?).await?;
    let Server::Mysql(server) = &rig.server else {
        anyhow::bail!("the rig has MySQL");
    };
    let tenant = of_tenant("like orders.triumvir_outbox");
    server
        .sql(&format!("{tenant}; grant select on tenant.* to app"))
        .await?;
    let public = "select 1 /*M!101100 + 1 */";
    if server.sql(public).await?.trim() == "2" {
        server.sql("grant insert on orders.* to public").await?;
        rig.wait_finding("PUBLIC may write").await?;
    }
    rig.wait_finding("`tenant`.triumvir_outbox").await
}
