//! Failover to a replica, behind an address that moves.

use std::net::SocketAddr;

use anyhow::ensure;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::sync::watch;
use triumvir_client::{Branch, draw_txn};
use triumvir_mariadb::Console;
use triumvir_testkit::{Mariadb, is_mysql};
use triumvir_tests::{Setup, orders, stock, wait};

use super::depot::{Depot, USER, server, session, wait_sql};

/// An address that leads to the server in `target`.
pub(crate) async fn moving_address(
    target: watch::Receiver<SocketAddr>,
) -> anyhow::Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok((mut near, _)) = listener.accept().await {
            let target = *target.borrow();
            tokio::spawn(async move {
                copy_bidirectional(&mut near, &mut TcpStream::connect(target).await?).await
            });
        }
    });
    Ok(address)
}

async fn replicating(id: u32) -> anyhow::Result<Mariadb> {
    server(&[
        "--log-bin",
        "--sync-binlog=1",
        "--binlog-format=ROW",
        &format!("--server-id={id}"),
    ])
    .await
}

/// Makes a replica from a dump, as the manual says.
async fn replicate(depot: &Depot, replica: &Mariadb) -> anyhow::Result<()> {
    let (port, file) = (
        depot.server.address().port(),
        tempfile::NamedTempFile::new()?,
    );
    let drained = depot.system.run(&["participant", "drain", "stock"]).await?;
    ensure!(drained.status == Some(0), "{drained:?}");
    let mut dump = Command::new(replica.program_path("mariadb-dump")?);
    dump.args([
        "--no-defaults",
        "--user=root",
        "--host=127.0.0.1",
        &format!("--port={port}"),
    ]);
    dump.args([
        "--single-transaction",
        "--master-data",
        "--databases",
        "stock",
        "--result-file",
    ]);
    let dumped = dump.arg(file.path()).output().await?;
    ensure!(dumped.status.success(), "{dumped:?}");
    let resumed = depot
        .system
        .run(&["participant", "resume", "stock"])
        .await?;
    ensure!(resumed.status == Some(0), "{resumed:?}");
    let source = format!(
        "change master to master_host = '127.0.0.1', master_port = {port}, master_user = 'root'"
    );
    let dump = std::fs::read_to_string(&file)?;
    replica
        .sql(&format!("{source};\n{dump}\nstart slave"))
        .await?;
    Ok(())
}

/// Proves: if the replica lacks a commit and a later transaction, the adapter commits the first again, and names the second.
/// Only with a data directory, which outlasts the failover.
#[tokio::test(flavor = "multi_thread")]
async fn soak_a_lost_transaction_makes_no_other_one_wait() -> anyhow::Result<()> {
    if is_mysql() {
        return Ok(()); // There, the adapter cannot tell a failover from a restore.
    }
    let (primary, replica) = tokio::try_join!(replicating(1), replicating(2))?;
    let (target, targets) = watch::channel(primary.address());
    let url = format!("mysql://{USER}@{}/stock", moving_address(targets).await?);
    let mut depot = Depot::open_at(Setup::new().directory_form(), primary, url).await?;
    replicate(&depot, &replica).await?;
    depot.system.cluster.wait_ready().await?;

    let [kept, lost] = [draw_txn(), draw_txn()];
    depot.system.freeze(&orders()).await?;
    let asked = depot.begin(kept);
    depot.system.wait_vote(kept, "stock").await?;
    let position = depot.server.sql("select @@gtid_binlog_pos").await?;
    wait_sql(
        &mut depot.system,
        &replica,
        "select @@gtid_slave_pos",
        &position,
    )
    .await?;
    replica.sql("stop slave; reset slave all").await?;
    depot.system.cluster.resume(&orders())?;
    asked.await??;
    depot.order(lost).commit().await?;
    depot.system.wait_settled().await?;
    ensure!(replica.sql("xa recover").await?.contains(&kept.to_string()));

    target.send(replica.address())?;
    depot.server = replica;
    let named = format!("has lost this committed transaction txn={lost}");
    depot.system.wait_logged(&stock(), &named).await?;
    depot.wait_nothing_prepared().await?;
    depot.check(kept, true).await
}

/// Opens sessions until one has at least this id.
async fn session_from(url: &str, least: u64) -> anyhow::Result<(u64, Console)> {
    loop {
        let mut opened = session(url).await?;
        let id = opened.rows("select connection_id()").await?;
        let id = id.concat().concat().parse()?;
        if id >= least {
            return Ok((id, opened));
        }
    }
}

/// Proves: after a failover, the sessions that have the ids of those that prepared are neither ended nor waited for, whether
/// or not the adapter may end them. That also holds for an adapter that starts later.
#[tokio::test(flavor = "multi_thread")]
async fn a_failover_ends_no_session_of_a_stranger() -> anyhow::Result<()> {
    if is_mysql() {
        return Ok(()); // There, the marker of an application names no session.
    }
    let (primary, replica) = tokio::try_join!(replicating(1), replicating(2))?;
    let position = primary.sql("select @@gtid_binlog_pos").await?;
    let follow = format!(
        "reset master; set global gtid_slave_pos = '{position}'; change master to master_host = '127.0.0.1', \
         master_port = {}, master_user = 'root', master_use_gtid = slave_pos; start slave",
        primary.address().port()
    );
    replica.sql(&follow).await?;
    let (target, targets) = watch::channel(primary.address());
    let url = format!("mysql://{USER}@{}/stock", moving_address(targets).await?);
    let setup = Setup::no_timeouts().either_form().apart(&["stock"]);
    let mut depot = Depot::open_at(setup, primary, url).await?;
    depot.order(draw_txn()).commit().await?;
    depot.system.wait_settled().await?;
    depot.system.kill_adapters(&["stock"]).await?;

    let (mut txns, mut strangers) = (Vec::new(), Vec::new());
    for user in [USER, "root"] {
        let (url, txn) = (replica.url_as(user, "stock"), draw_txn());
        let least = session_from(&url, 0).await?.0 + 1;
        let (id, mut owner) = session_from(&depot.server.url_as(user, "stock"), least).await?;
        let Branch { first, last, .. } = Branch::mysql("stock", txn);
        owner.rows(&[first, last].concat().join("; ")).await?;
        let (same, stranger) = session_from(&url, id).await?;
        ensure!(same == id, "the id {id} is taken");
        txns.push(txn);
        strangers.push(stranger);
    }
    let position = depot.server.sql("select @@gtid_binlog_pos").await?;
    let applied = "select @@gtid_slave_pos";
    wait_sql(&mut depot.system, &replica, applied, &position).await?;
    replica.sql("stop slave; reset slave all").await?;
    target.send(replica.address())?;
    depot.server = replica;

    depot.system.restart_missing().await?;
    depot
        .system
        .wait_listed("stock", &txns[1].to_string())
        .await?;
    depot.system.kill_adapters(&["stock"]).await?;
    depot.system.restart_missing().await?;
    for (txn, mut stranger) in txns.into_iter().zip(strangers) {
        depot.system.client.abort(txn).await?;
        wait("the work to be rolled back", async || {
            let left = depot.server.sql("xa recover").await?;
            Ok((!left.contains(&txn.to_string())).then_some(()).ok_or(left))
        })
        .await?;
        stranger.rows("select 1").await?;
    }
    Ok(())
}
