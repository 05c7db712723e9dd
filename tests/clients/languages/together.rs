//! Services in Python, Go and Node.js share one transaction, each with its own database, over mTLS.

use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context as _, ensure};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Child;
use triumvir_tests::{FIRST, Setup, Shop, path, python};

use super::build_go;
use crate::databases::postgres::example::encrypted;

const DATABASES: [&str; 3] = ["orders", "stock", "payments"];

/// Proves: if the last service fails, no database has the order. If the leader is killed in the commit, each has it once.
/// The next order needs no restart.
#[tokio::test(flavor = "multi_thread")]
async fn three_languages_commit_while_the_leader_is_killed() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let go = build_go("main.go", &directory).await?;
    let mut shop = open().await?;
    let node = [
        "node".into(),
        path("tests/clients/languages/node/service.mjs"),
        "payments".into(),
    ];
    let (_go, stock) = serve(&shop, &[go, "stock".into()]).await?;
    let (_node, payments) = serve(&shop, &node).await?;
    let place = async |shop: &Shop, number| {
        let mut orders = encrypted(shop, &python("tests/clients/languages/orders.py")?)?;
        anyhow::Ok(orders.args([number, &*stock, &*payments]).output().await?)
    };

    let refused = place(&shop, "0").await?;
    ensure!(
        String::from_utf8_lossy(&refused.stderr).contains("is_positive"),
        "{refused:?}"
    );
    check(&mut shop, "").await?;

    let placed = place(&shop, "1").await?;
    ensure!(placed.status.success(), "{placed:?}");
    shop.system.wait_killed(&FIRST).await?;
    check(&mut shop, "1").await?;

    let placed = place(&shop, "2").await?;
    ensure!(placed.status.success(), "{placed:?}");
    check(&mut shop, "1\n2").await
}

async fn open() -> anyhow::Result<Shop> {
    let server = Shop::server(&[]).await?;
    server
        .psql("postgres", &["create database payments owner app"])
        .await?;
    for name in DATABASES {
        server
            .psql(name, &["set role app", "create table shared (number int)"])
            .await?;
    }
    let check = "alter table shared add constraint is_positive check (number > 0)";
    server.psql("payments", &[check]).await?;
    let setup = Setup::new()
        .databases(DATABASES.map(|name| (name.to_owned(), server.url_as("app", name))))
        .failpoints(FIRST, "leader::after-all-votes=return(kill)");
    let mut shop = Shop::open_at(setup, server).await?;
    shop.wait_logged("payments", "checked the prepared transactions")
        .await?;
    Ok(shop)
}

/// Starts a service. Returns it with its port.
async fn serve(shop: &Shop, line: &[PathBuf]) -> anyhow::Result<(Child, String)> {
    let mut service = encrypted(shop, line)?.stdout(Stdio::piped()).spawn()?;
    let output = BufReader::new(service.stdout.as_mut().context("no output")?);
    let port = output
        .lines()
        .next_line()
        .await?
        .context("the service has ended")?;
    Ok((service, port))
}

async fn check(shop: &mut Shop, numbers: &str) -> anyhow::Result<()> {
    shop.wait_nothing_prepared().await?;
    for name in DATABASES {
        let found = shop
            .server
            .psql(name, &["select number from shared order by 1"])
            .await?;
        ensure!(found == numbers, "{name}: {found}");
    }
    Ok(())
}
