//! Programs in Go and Node.js add parts for a real broker and a real service to their own work in a database.

use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context as _, ensure};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use triumvir_tests::{Setup, Shop, path, wait};

use super::build_go;
use crate::brokers::nats::{self, EVENTS, events};
use crate::core::service::till::{PAYMENTS, SECRET, Service};
use crate::databases::postgres::example::encrypted;

/// Proves: while a participant is down, the program keeps nothing prepared. When it is back, the row, the message and the
/// payment commit once, all from the last attempt.
#[tokio::test(flavor = "multi_thread")]
async fn go_waits_for_a_stopped_participant() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    order(&[build_go("parts/main.go", &directory).await?]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn node_waits_for_a_stopped_participant() -> anyhow::Result<()> {
    order(&[
        "node".into(),
        path("tests/clients/languages/node/parts.mjs"),
    ])
    .await
}

async fn order(line: &[PathBuf]) -> anyhow::Result<()> {
    let (server, service) = (Shop::server(&[]).await?, Service::start(&[], SECRET).await?);
    let setup = Setup::new()
        .databases(Shop::urls(&server))
        .database(PAYMENTS, service.url(""))
        .environment("TRIUMVIR_SECRET", SECRET)
        .replicas_with(&["--away-after", "1s"]);
    let nats::Shop {
        system,
        server: broker,
    } = nats::Shop::open(setup).await?;
    let mut shop = Shop { system, server };
    shop.wait_logged("orders", "checked the prepared transactions")
        .await?;
    shop.system.cluster.kill(&events()).await?;

    let mut program = encrypted(&shop, line)?.stdout(Stdio::piped()).spawn()?;
    let mut attempts = BufReader::new(program.stdout.take().context("no output")?).lines();
    attempts.next_line().await?.context("no attempt")?;
    shop.wait_nothing_prepared().await?;
    ensure!(program.try_wait()?.is_none(), "it has not waited");

    shop.system.restart_missing().await?;
    let mut last = None;
    while let Some(id) = attempts.next_line().await? {
        last = Some(id);
    }
    ensure!(program.wait().await?.success());
    let last = last.context("no second attempt")?;

    shop.wait_nothing_prepared().await?;
    let rows = shop
        .server
        .psql("orders", &["select txn from orders"])
        .await?;
    ensure!(rows == last, "{rows} in place of {last}");
    wait("the payment", async || {
        let paid = service.get("/accounts/ann").await?;
        Ok(if paid == 20 { Ok(()) } else { Err(paid) })
    })
    .await?;
    let mut stream = nats::Shop {
        system: shop.system,
        server: broker,
    };
    let message = (
        format!("{last}/{EVENTS}/1"),
        r#"{"item":"bücher"}"#.to_owned(),
    );
    stream.wait_stored(&[message]).await
}
