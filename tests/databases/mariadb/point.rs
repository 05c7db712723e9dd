//! Backups of one moment: dumps that begin in a hold, and a position in the binary log.

use std::path::Path;

use anyhow::{Context as _, ensure};
use tokio::task::JoinSet;
use triumvir_client::{CommitError, draw_txn, sql};
use triumvir_testkit::{Cluster, Mariadb};
use triumvir_tests::{PARTICIPANTS, Setup, System, is_hosted, wait};

use super::depot::{Depot, USER, server};

/// The file and the position in the binary log of a new point.
async fn point(depot: &Depot) -> anyhow::Result<(String, String)> {
    let at = format!("--at=stock={}", depot.server.url_as("root", "stock"));
    let line = ["backup", "point", "nightly", &at];
    let made = depot.system.run_ok(&line).await?;
    let made: serde_json::Value = serde_json::from_str(&made.stdout)?;
    let position = made["databases"][0]["position"].as_str();
    let (file, position) = position
        .and_then(|text| text.split_once(':'))
        .context("no position")?;
    Ok((file.to_owned(), position.to_owned()))
}

/// Proves: if an older copy of the server replays the binary log up to a point, it has exactly what was committed before.
#[tokio::test(flavor = "multi_thread")]
async fn the_binary_log_is_replayed_up_to_a_point() -> anyhow::Result<()> {
    let server = server(&["--log-bin", "--sync-binlog=1"]).await?;
    let url = server.url_as(USER, "stock");
    let mut depot =
        Depot::open_at(Setup::new().either_form().apart(&["stock"]), server, url).await?;
    depot.order(draw_txn()).commit().await?;
    depot.wait_nothing_prepared().await?;
    depot.server.stop().await?;
    depot.server.copy_data(false).await?;
    depot.server.restart().await?;
    // The adapter refuses work until it has connected again. A query changes nothing in the binary log.
    let client = depot.system.client.clone();
    let asked = async || {
        let query = client.transaction().at("stock", sql("select 1"));
        Ok(query.commit().await)
    };
    wait("the adapter", asked).await?;
    let (file, from) = point(&depot).await?;
    // A journal in the database has changed since the copy. The file begins with the restart.
    let from = if is_hosted() { "4".to_owned() } else { from };
    for _ in 0..2 {
        depot.order(draw_txn()).commit().await?;
    }
    let (last, to) = point(&depot).await?;
    ensure!(file == last, "{file} {last}");
    depot.order(draw_txn()).commit().await?;
    depot.wait_nothing_prepared().await?;

    let address = depot.server.address();
    let mut read = tokio::process::Command::new(depot.server.program_path("mariadb-binlog")?);
    read.args(["--no-defaults", "--read-from-remote-server", "--user=root"]);
    read.arg(format!("--host={}", address.ip()));
    read.arg(format!("--port={}", address.port()));
    read.arg(format!("--start-position={from}"));
    let log = read.arg(format!("--stop-position={to}")).arg(file);
    let log = log.output().await?;
    ensure!(log.status.success(), "{log:?}");
    depot.system.kill_adapters(&["stock"]).await?;
    depot.server.stop().await?;
    depot.server.copy_data(true).await?;
    depot.server.restart().await?;
    let count = "select n, (select count(*) from stock.taken) from stock.stock";
    let before = depot.server.sql(count).await?;
    ensure!(before == "999\t1", "{before}");
    depot.server.sql(&String::from_utf8(log.stdout)?).await?;
    let replayed = depot.server.sql(count).await?;
    ensure!(replayed == "997\t3", "{replayed}");
    let prepared = depot.server.sql("xa recover").await?;
    ensure!(prepared.is_empty(), "{prepared}");
    Ok(())
}

/// What `dump-mariadb.sh` has written, as soon as it is complete.
async fn dumped(system: &mut System, file: &Path) -> anyhow::Result<String> {
    // The rows of a journal are binary.
    let read = || std::fs::read(file).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    let complete = async |_: &mut Cluster| match read() {
        Ok(text) if text.contains("\n-- Dump completed") => Ok(()),
        other => Err(format!("{other:?}")),
    };
    system
        .cluster
        .wait_until("a complete dump", complete)
        .await?;
    let text = read()?;
    let rows = text.lines().find(|line| line.contains("'counted'"));
    Ok(rows.context("no rows")?.to_owned())
}

/// Proves: dumps that `dump-mariadb.sh` begins in a hold have the same transactions, while writers change both
/// databases.
#[tokio::test(flavor = "multi_thread")]
async fn dumps_fit_together() -> anyhow::Result<()> {
    let server = Mariadb::start(&[]).await?;
    for name in PARTICIPANTS {
        let table = "create table account (id int primary key, n int, note text)";
        let rows = "insert into account values (1, 0, 'counted'), (2, 0, 'counted')";
        let database = format!("create database {name}; use {name}; {table}; {rows}");
        server.sql(&database).await?;
    }
    let urls = PARTICIPANTS.map(|name| (name.to_owned(), server.url_as("root", name)));
    // On a busy machine, a second can be too short.
    let setup = Setup::new()
        .either_form()
        .replicas_with(&["--hold-max", "10s"]);
    let mut system = System::start_with(setup.databases(urls)).await?;
    let mut writers = JoinSet::new();
    for id in 1..=2 {
        let client = system.client.clone();
        writers.spawn(async move {
            loop {
                let add = sql("update account set n = n + 1 where id = ?").param(id);
                let both = client.transaction().at("orders", add.clone());
                match both.at("stock", add).commit().await {
                    Ok(_) | Err(CommitError::Aborted { .. }) => {}
                    Err(error) => return error,
                }
            }
        });
    }

    let folder = tempfile::tempdir()?;
    let address = server.address();
    let (host, port) = (address.ip(), address.port());
    let options = format!("[client]\nhost={host}\nport={port}\nuser=root\n");
    std::fs::write(folder.path().join(".my.cnf"), options)?;
    let files = folder.path();
    let folder = files.to_str().context("a path")?;
    let script = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../docs/examples/dump-mariadb.sh"
    );
    let dump = server.program_path("mariadb-dump")?;
    let (home, dump) = (format!("HOME={folder}"), format!("DUMP={}", dump.display()));
    let env = ["env", "-C", folder, &home, &dump, "sh", script];
    let hold = ["hold", "--at", "orders", "--at", "stock", "--"];
    let mut seen = Vec::new();
    while seen.len() < 3 {
        let ran = system
            .run(&[&hold[..], &env, &PARTICIPANTS].concat())
            .await?;
        match ran.status {
            Some(0) => {}
            Some(6) => continue,
            _ => anyhow::bail!("{ran:?}"),
        }
        let orders = dumped(&mut system, &files.join("orders.sql")).await?;
        let stock = dumped(&mut system, &files.join("stock.sql")).await?;
        ensure!(orders == stock, "{orders} {stock}");
        if seen.last() != Some(&orders) {
            seen.push(orders);
        }
        ensure!(writers.try_join_next().is_none(), "a writer has ended");
    }
    // A dump that fails ends the command.
    let missing = [&hold[..], &env, &["missing"]].concat();
    let mut ran = system.run(&missing).await?;
    while ran.status == Some(6) {
        ran = system.run(&missing).await?;
    }
    ensure!(ran.status == Some(7), "{ran:?}");
    Ok(())
}
