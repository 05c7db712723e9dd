//! Servers whose settings change, that two clusters share, or that have unusual accounts.

use anyhow::ensure;
use triumvir_client::{Branch, Transaction, draw_txn, sql};
use triumvir_mariadb::Console;
use triumvir_testkit::{Cluster, is_mysql};
use triumvir_tests::{DEADLINE, Setup, System, path, wait};

use super::application::{order, prepare};
use super::depot::{Depot, USER, server, session};

/// Takes a book as soon as the participant works.
async fn take(system: &System) -> anyhow::Result<()> {
    let take = || -> Transaction {
        let take = sql("update stock set n = n - 1").expect_rows(1);
        system.client.transaction().at("stock", take)
    };
    wait("a commit", async || Ok(take().commit().await.map(drop))).await
}

/// Proves: while the server does not fsync its commits, no vote is YES, the status names the setting, and work with an
/// earlier vote is committed.
#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_stops_its_fsyncs_gets_no_vote() -> anyhow::Result<()> {
    const SETTING: &str = "innodb_flush_log_at_trx_commit";
    let mut depot = Depot::open_with(Setup::new().either_form()).await?;
    let (orders, voted) = (triumvir_tests::orders(), draw_txn());
    depot.system.freeze(&orders).await?;
    let asked = depot.begin(voted);
    depot.system.wait_vote(voted, "stock").await?;
    depot
        .server
        .sql(&format!("set global {SETTING} = 2"))
        .await?;
    depot.system.cluster.resume(&orders)?;
    asked.await??;

    let refused = depot.order(draw_txn()).commit().await;
    ensure!(format!("{refused:?}").contains(SETTING), "{refused:?}");
    let txn = draw_txn();
    drop(prepare(&depot, USER, txn, Branch::mysql("stock", txn)).await?);
    let refused = order(&depot, txn).commit().await;
    ensure!(format!("{refused:?}").contains(SETTING), "{refused:?}");
    wait("the status to name the setting", async || {
        let status = depot.system.run(&["cluster", "status"]).await?;
        Ok(status.stdout.contains(SETTING).then_some(()).ok_or(status))
    })
    .await?;
    depot.wait_nothing_prepared().await?;
    depot.check(voted, true).await?;
    depot
        .server
        .sql(&format!("set global {SETTING} = 1"))
        .await?;
    take(&depot.system).await
}

/// Proves: the server cuts off no result of the adapter's sessions. Concurrent votes read their markers with one query.
#[tokio::test(flavor = "multi_thread")]
async fn the_adapter_ignores_a_limit_on_results() -> anyhow::Result<()> {
    let server = server(&[]).await?;
    server.sql("set global sql_select_limit = 1").await?;
    let url = server.url_as(USER, "stock");
    let depot = Depot::open_at(Setup::new().either_form(), server, url).await?;
    take(&depot.system).await?;
    let both = sql("select n from (select 1 n union select 2) two").expect_rows(2);
    let transaction = depot.system.client.transaction();
    transaction.at("stock", both).commit().await?;
    Ok(())
}

/// Proves: a vote is not sent if the server stops its fsyncs just before the vote's row is written.
#[tokio::test(flavor = "multi_thread")]
async fn a_vote_whose_row_has_no_fsync_is_withdrawn() -> anyhow::Result<()> {
    let mut depot = Depot::open_with(Setup::new().hosted(&["stock"])).await?;
    depot.system.cluster.wait_holder("stock").await?;
    let weaken = "create trigger stock.weaken before insert on stock.triumvir_journal \
        for each row set global innodb_flush_log_at_trx_commit = 2";
    depot.server.sql(weaken).await?;
    let txn = draw_txn();
    let refused = depot.order(txn).commit().await;
    ensure!(refused.is_err(), "{refused:?}");
    depot.wait_nothing_prepared().await?;
    depot.check(txn, false).await
}

/// Proves: participants of one name in two databases of a server both work, whichever comes first after a restart. One
/// leaves the prepared work of the other alone, also if it gets a commit request for it.
#[tokio::test(flavor = "multi_thread")]
async fn a_namesake_in_another_database_displaces_nobody() -> anyhow::Result<()> {
    let mut depot = Depot::open_with(Setup::new().either_form().apart(&["stock"])).await?;
    let staging = "create database staging; create table staging.stock as select * from stock.stock; \
        create user tester; grant all on staging.* to tester; \
        grant usage /*!80000 , xa_recover_admin */ on *.* to tester";
    depot.server.sql(staging).await?;
    let url = depot.server.url_as("tester", "staging");
    let setup = Setup::new().either_form().one_replica();
    let setup = setup.database("stock", url);
    let mut other = System::start_with(setup).await?;
    for system in [&mut depot.system, &mut other] {
        take(system).await?;
        let words = "has a participant of this name";
        system.wait_adapter_logged("stock", words).await?;
    }

    let txn = draw_txn();
    drop(prepare(&depot, USER, txn, Branch::mysql("stock", txn)).await?);
    let misdirected = other.client.transaction().id(txn);
    let misdirected = misdirected.at("stock", triumvir_client::prepared());
    ensure!(misdirected.commit().await.is_err());
    other.wait_listed("stock", "of the same name").await?;
    order(&depot, txn).commit().await?;

    let adapter = depot.system.adapter("stock").await?;
    depot.system.freeze(&adapter).await?;
    depot.server.stop().await?;
    depot.server.restart().await?;
    take(&other).await?;
    depot.system.cluster.resume(&adapter)?;
    take(&depot.system).await?;
    let left = "select (select n from stock.stock), (select n from staging.stock)";
    depot.wait_sql(left, "997\t998").await
}

/// Proves: a session that has only the lock of earlier releases is passed if it works in another database, and is
/// waited for if it works in the same one.
#[tokio::test(flavor = "multi_thread")]
async fn the_lock_of_an_earlier_release_counts_only_in_its_database() -> anyhow::Result<()> {
    let server = server(&[]).await?;
    let staging = format!("create database staging; grant all on staging.* to {USER}");
    server.sql(&staging).await?;
    let mut earlier = session(&server.url_as(USER, "staging")).await?;
    earlier.rows("do get_lock('triumvir/stock', 0)").await?;
    let url = server.url_as(USER, "stock");
    let mut depot = Depot::open_at(Setup::new().hosted(&["stock"]), server, url).await?;
    take(&depot.system).await?;
    earlier.rows("use stock").await?;
    let waits = async |cluster: &mut Cluster| {
        let status = cluster.status(&triumvir_tests::FIRST).await;
        let copies = status.map_err(|error| error.to_string())?.copies;
        let all_wait = copies.iter().any(|copies| copies.waiting.len() == 3);
        all_wait.then_some(()).ok_or(format!("{copies:?}"))
    };
    depot
        .system
        .cluster
        .wait_until("all copies to wait", waits)
        .await?;
    drop(earlier);
    take(&depot.system).await
}

/// Proves: an account with the plugin `ed25519` logs in, and a wrong password is an error.
#[tokio::test(flavor = "multi_thread")]
async fn an_account_with_ed25519_logs_in() -> anyhow::Result<()> {
    if is_mysql() {
        return Ok(());
    }
    let mut server = server(&[]).await?;
    // Debian's server comes without its plugins.
    if server.sql("install soname 'auth_ed25519'").await.is_err() {
        let plugins = path("target/mariadb/usr/lib/mysql/plugin");
        let plugins = format!("--plugin-dir={}", plugins.display());
        server = super::depot::server(&[&plugins, "--plugin-load-add=auth_ed25519"]).await?;
    }
    let change = format!("alter user {USER} identified via ed25519 using password('right')");
    server.sql(&change).await?;
    let wrong = server.url_as(&format!("{USER}:wrong"), "stock");
    let right = server.url_as(&format!("{USER}:right"), "stock");
    let refused = Console::connect(&wrong, DEADLINE).await;
    ensure!(format!("{refused:?}").contains("1045"), "{refused:?}");
    let opened = Console::connect(&right, DEADLINE).await;
    opened.map(drop).map_err(anyhow::Error::msg)
}
