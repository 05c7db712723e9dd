//! What happens around an outbox without any crash: a second name, an outage, staging, a refused message, a slow INSERT.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Error, ensure};
use serde_json::{Value, json};
use tokio::sync::Mutex;
use triumvir_adapter::database::{Dialect, Queries, TextRow};
use triumvir_client::{TxnId, payload};
use triumvir_outbox::sql::{MYSQL, SqlTable};
use triumvir_outbox::table::{FIRST, Range, State, Table as _};
use triumvir_tests::{Left, Setup, System, wait};

use super::broker::Broker;
use super::rig::{ORDERS, Rig, Server, Session, insert, message};
use crate::brokers::webhook::receiver::Receiver;

async fn one_of_two_names_relays(server: Server) -> anyhow::Result<()> {
    let setup = Setup::clear_text()
        .one_replica()
        .hosted(&[ORDERS, "billing"])
        .database("billing", server.url())
        .replicas_with(&["--outbox", "orders=events", "--outbox", "billing=events"]);
    let rig = Rig::start(server, setup).await?;
    rig.wait_finding("has the same database").await?;
    let all: Vec<_> = (0..20).map(|number| number.to_string()).collect();
    for data in &all {
        rig.sql(&message("orders.new", "a", data)).await?;
    }
    rig.wait_rows("").await?;
    rig.wait_no_batch().await?;
    rig.wait_stream(&all).await
}

#[tokio::test(flavor = "multi_thread")]
async fn two_names_for_one_postgres() -> anyhow::Result<()> {
    one_of_two_names_relays(Server::postgres().await?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn two_names_for_one_mysql() -> anyhow::Result<()> {
    one_of_two_names_relays(Server::mysql().await?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_stay_in_the_table_while_the_broker_is_down() -> anyhow::Result<()> {
    let mut rig = Rig::hosted(Server::postgres().await?).await?;
    rig.sql(&message("orders.new", "a", "0")).await?;
    rig.wait_stream(&["0"]).await?;
    let Broker::Nats(nats) = &mut rig.broker else {
        anyhow::bail!("the rig has NATS");
    };
    nats.kill().await?;
    let count = Cell::new(1);
    wait("the relay to hold its rows back", async || {
        let status = rig
            .system
            .run_ok(&["outbox", "status", ORDERS])
            .await?
            .stdout;
        let data = count.replace(count.get() + 1).to_string();
        rig.sql(&message("orders.new", "a", &data)).await?;
        Ok(status
            .contains("its broker takes no messages")
            .then_some(())
            .ok_or(status))
    })
    .await?;
    if let Broker::Nats(nats) = &mut rig.broker {
        nats.restart().await?;
    }
    let all: Vec<_> = (0..count.get()).map(|number| number.to_string()).collect();
    rig.wait_stream(&all).await
}

/// To the second cluster, the database is what a physical clone of production is to staging.
#[tokio::test(flavor = "multi_thread")]
async fn the_rows_of_another_cluster_are_bad_after_a_reset() -> anyhow::Result<()> {
    let mut rig = Rig::hosted(Server::postgres().await?).await?;
    rig.sql(&message("orders.new", "a", "delivered")).await?;
    rig.wait_rows("").await?;
    let staging = Setup::clear_text()
        .one_replica()
        .hosted(&[ORDERS])
        .database(ORDERS, rig.server.url())
        .replicas_with(&["--outbox", "orders=events"]);
    rig.system = System::of(staging.cluster()?)?;
    rig.sql(&message("orders.new", "a", "copied")).await?;
    rig.system.start_missing()?;
    wait("the reset", async || {
        let reset = rig
            .system
            .run(&["journal", "reset", ORDERS, "--force"])
            .await?;
        Ok((reset.status == Some(0)).then_some(()).ok_or(reset))
    })
    .await?;
    rig.wait_rows("bad:1").await
}

/// The restored cluster refuses the ids of the relay's own clock for longer than the test waits.
#[tokio::test(flavor = "multi_thread")]
async fn rows_are_delivered_at_once_after_a_restore() -> anyhow::Result<()> {
    let flags = ["--outbox", "orders=events,saga.order"];
    let setup = Setup::clear_text()
        .default_name()
        .hosted(&[ORDERS])
        .replicas_with(&flags);
    let mut rig = Rig::start(Server::postgres().await?, setup).await?;
    rig.sql(&message("orders.new", "a", "before")).await?;
    rig.wait_rows("").await?;
    rig.wait_no_batch().await?;
    rig.system.wait_settled().await?;
    rig.system
        .cluster
        .kill_all(&triumvir_tests::replicas())
        .await?;
    rig.system
        .restore_ahead(Left::Folder, "".as_ref(), "1h")
        .await?;
    rig.sql(&message("orders.new", "a", "after")).await?;
    rig.sql(&insert("saga.order", r#"{"start": {"key": "1"}}"#))
        .await?;
    rig.wait_rows("").await?;
    rig.system.client.sagas().describe("order/1").await?;
    rig.wait_stream(&["before", "after"]).await
}

/// The rows of one batch have nothing to do with each other. A relay of revision ebf3a2f2 marks the id of its batch.
#[tokio::test(flavor = "multi_thread")]
async fn an_operator_drops_only_the_refused_message_of_a_batch() -> anyhow::Result<()> {
    drop_from_batch(true).await
}

/// The same holds for an id without that mark.
#[tokio::test(flavor = "multi_thread")]
async fn a_batch_is_known_by_its_field() -> anyhow::Result<()> {
    drop_from_batch(false).await
}

async fn drop_from_batch(is_marked: bool) -> anyhow::Result<()> {
    let mut receiver = Receiver::start().await?;
    let setup = Setup::new()
        .one_replica()
        .hosted(&[ORDERS])
        .replicas_with(&["--outbox", "orders=hooks"])
        .database(
            "hooks",
            format!("webhook:chat=http://{}/", receiver.address),
        );
    let rig = Rig::start(Server::postgres().await?, setup).await?;
    let messages = ["poison", "good"].map(|data| json!({"to": "chat", "key": "k", "data": data}));
    let (client, part) = (
        &rig.system.client,
        json!({"batch": !is_marked, "publish": messages}),
    );
    let txn = match is_marked {
        true => triumvir_wire::batch_ids::mark_batch(client.draw_txn()),
        false => client.draw_txn(),
    };
    let batch = client.transaction().id(txn);
    batch
        .at("hooks", payload(part.to_string()))
        .commit()
        .await?;
    loop {
        let request = receiver.next().await?;
        if request.body == b"good" {
            return request.answer("200 OK").await;
        }
        request.answer("422 Unprocessable Content").await?;
        let listed = rig
            .system
            .run_ok(&["participant", "orphans", "hooks"])
            .await?
            .stdout;
        if listed.contains("messages with this cause: 1") {
            let txn = find_txn(&serde_json::from_str(&listed)?).context("no transaction")?;
            let txn = TxnId::from_u128(u128::from_str_radix(&txn.replace('-', ""), 16)?);
            let settled = rig.system.settle("hooks", txn, "aborted").await?;
            ensure!(settled.status == Some(0), "{settled:?}");
        }
    }
}

fn find_txn(json: &Value) -> Option<String> {
    match json {
        Value::Object(fields) if fields.contains_key("txn") => {
            fields["txn"].as_str().map(Into::into)
        }
        Value::Object(fields) => fields.values().find_map(find_txn),
        Value::Array(all) => all.iter().find_map(find_txn),
        _ => None,
    }
}

struct Mysql(Mutex<Session>);

impl Queries for Mysql {
    const DIALECT: Dialect = Dialect::Mysql;

    async fn query(&self, text: &str) -> Result<Vec<TextRow>, String> {
        let (mut session, mut rows) = (self.0.lock().await, Vec::new());
        for statement in text.split("; ") {
            rows.extend(
                session
                    .run(statement)
                    .await
                    .map_err(|error| error.to_string())?,
            );
        }
        let row = |row: Vec<String>| row.into_iter().map(|text| Some(text.into())).collect();
        Ok(rows.into_iter().map(row).collect())
    }
}

/// An INSERT of several rows reserves all ids with its first row, which may have another destination.
#[tokio::test(flavor = "multi_thread")]
async fn in_mysql_any_uncommitted_row_holds_the_floor() -> anyhow::Result<()> {
    let server = Server::mysql().await?;
    let (mut slow, mut quick) = (server.session().await?, server.session().await?);
    quick.run(MYSQL).await?;
    slow.run(&format!("begin; {}", insert("other", "{}")))
        .await?;
    quick.run(&insert("events", "{}")).await?;
    let table = SqlTable::new(Mysql(Mutex::new(quick)), Duration::ZERO);
    let range = Range {
        at: "events",
        state: State::Ready,
        after: FIRST,
    };
    let nobody = Some(BTreeSet::new());
    ensure!(table.writers(range, 2).await.map_err(Error::msg)? != nobody);
    slow.run("commit").await?;
    ensure!(table.writers(range, 2).await.map_err(Error::msg)? == nobody);
    Ok(())
}
