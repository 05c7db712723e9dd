//! Runs the shop in docs/examples/python/client as the README there describes.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Stdio;

use anyhow::ensure;
use tokio::process::Command;
use triumvir_testkit::{Cluster, Postgres, ProcessSlot};
use triumvir_tests::{FIRST, PARTICIPANTS, Setup, Shop, path, python};
use triumvir_transport::Role;

/// The number of books at the start.
const BOOKS: u32 = 20;

/// Proves: every order that the example reports as placed is in both databases once. An order that
/// one of them refuses is in neither. This holds even if the example's replica crashes, or the
/// example itself.
#[tokio::test(flavor = "multi_thread")]
async fn the_example_places_each_order_once() -> anyhow::Result<()> {
    // The replica dies after the sixth order is decided and before the example is told.
    let setup = Setup::clear_text()
        .either_form()
        .failpoints(FIRST, "leader::after-decision=5*off->return(kill)");
    let mut shop = open(setup).await?;
    ensure!(place(&shop, 12).await? == numbers(12));
    shop.system.wait_killed(&FIRST).await?;

    // Locks a row in `stock`. Order 13 waits for it after it has written to `orders`.
    let lock = [
        "begin",
        "select from items for update",
        "prepare transaction 'lock'",
    ];
    shop.server.psql("stock", &lock).await?;
    let mut worker = example(&shop, 13)?.stdout(Stdio::null()).spawn()?;
    wait_half_done(&mut shop).await?;
    worker.kill().await?;
    let unlock = "rollback prepared 'lock'";
    shop.server.psql("stock", &[unlock]).await?;

    // Place one order more than there are books.
    ensure!(place(&shop, BOOKS + 1).await? == numbers(BOOKS));
    shop.wait_nothing_prepared().await?;
    let query = "select string_agg(number::text, ' ' order by number) from placed_orders";
    let ordered = shop.server.psql("orders", &[query]).await?;
    let query = "select string_agg(order_number::text, ' ' order by order_number) from taken";
    let taken = shop.server.psql("stock", &[query]).await?;
    let expected: Vec<_> = numbers(BOOKS).iter().map(ToString::to_string).collect();
    ensure!(ordered == expected.join(" "), "orders: {ordered}");
    ensure!(taken == ordered, "taken for the orders: {taken}");
    let left = shop.server.psql("stock", &["select in_stock from items"]);
    ensure!(left.await? == "0");
    Ok(())
}

/// Opens a shop with empty databases.
pub(super) async fn open(setup: Setup) -> anyhow::Result<Shop> {
    let server = Postgres::start(&[]).await?;
    let databases = PARTICIPANTS.map(|name| format!("create database {name} owner app"));
    let statements = ["create role app login", &databases[0], &databases[1]];
    server.psql("postgres", &statements).await?;
    Shop::open_at(setup, server).await
}

fn numbers(last: u32) -> BTreeSet<u32> {
    (1..=last).collect()
}

/// Runs the example for orders 1 to `last`. Returns the orders that it reports as placed.
async fn place(shop: &Shop, last: u32) -> anyhow::Result<BTreeSet<u32>> {
    let output = example(shop, last)?.output().await?;
    ensure!(output.status.success(), "{output:?}");
    let said = String::from_utf8(output.stdout)?;
    let placed = said.lines().filter_map(|line| {
        let number = line.strip_prefix("order ")?.strip_suffix(" is placed")?;
        number.parse().ok()
    });
    Ok(placed.collect())
}

/// Waits until an order waits for the lock in `stock`.
async fn wait_half_done(shop: &mut Shop) -> anyhow::Result<()> {
    let Shop { system, server } = shop;
    let probe = async |_: &mut Cluster| {
        let query = "select datname from pg_stat_activity where wait_event_type = 'Lock'";
        match server.psql("postgres", &[query]).await {
            Ok(name) if name.contains("stock") => Ok(()),
            other => Err(format!("{other:?}")),
        }
    };
    let waited_for = "an order to wait for its book";
    Ok(system.cluster.wait_until(waited_for, probe).await?)
}

fn example(shop: &Shop, last: u32) -> anyhow::Result<Command> {
    let line = python("docs/examples/python/client/shop.py")?;
    let mut command = application(shop, &line, ProcessSlot::http_address);
    command.args([last.to_string(), BOOKS.to_string()]);
    Ok(command)
}

/// A program of the application. Its environment names the databases and the replicas, each with its
/// `address`. No replica answers at the first address.
pub(crate) fn application(
    shop: &Shop,
    line: &[PathBuf],
    address: fn(&ProcessSlot) -> SocketAddr,
) -> Command {
    let replicas = shop.system.cluster.replicas();
    let addresses: Vec<_> = replicas.map(|slot| address(slot).to_string()).collect();
    let server = shop.server.address();
    let mut command = Command::new(&line[0]);
    command
        .args(&line[1..])
        .env(
            "TRIUMVIR_REPLICAS",
            format!("127.0.0.1:1,{}", addresses.join(",")),
        )
        .env("PGHOST", server.ip().to_string())
        .env("PGPORT", server.port().to_string())
        .env("PGUSER", "app")
        .env("NODE_PATH", path("target/node/usr/share/nodejs"))
        .env("PYTHONPATH", path("clients/python/client/src"))
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .kill_on_drop(true);
    command
}

/// A program of the application, with its certificate.
pub(crate) fn encrypted(shop: &Shop, line: &[PathBuf]) -> anyhow::Result<Command> {
    let credentials = shop.system.cluster.issue(Role::Client, "shop")?;
    let mut command = application(shop, line, ProcessSlot::https_address);
    command.env("TRIUMVIR_CREDENTIALS", credentials);
    Ok(command)
}
