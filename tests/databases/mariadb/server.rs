//! Databases that hang, are down, or are not set up for the adapter.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::future::{select_all, try_join_all};
use triumvir_client::{CommitError, draw_txn, sql};
use triumvir_mariadb::MariadbConfig;
use triumvir_testkit::{Cluster, is_mysql};
use triumvir_tests::{
    Setup, before_commit, is_hosted, refused_database, refused_start, stock, vote_no,
};

use super::depot::{Depot, USER, server, session};

/// Between two attempts.
const PAUSE: Duration = Duration::from_millis(100);

/// Proves: a hanging database does not block its adapter. New work is refused with the reason, and is
/// accepted again when the database answers.
#[tokio::test(flavor = "multi_thread")]
async fn a_hanging_database_refuses_work_and_comes_back() -> anyhow::Result<()> {
    let mut depot = Depot::open_with(Setup::new().either_form().database_goes_down()).await?;
    depot.server.pause()?;
    let refused = depot.order(draw_txn()).commit().await;
    ensure!(refused.is_err(), "{refused:?}");
    depot.server.resume()?;
    depot.wait_nothing_prepared().await?;
    let Depot { system, server } = &mut depot;
    let client = system.client.clone();
    let probe = async |_: &mut Cluster| {
        let take = sql("update stock set n = n - 1");
        let committed = client.transaction().at("stock", take).commit().await;
        committed.map(drop).map_err(|error| error.to_string())
    };
    let waited_for = "an order to be committed";
    system.cluster.wait_until(waited_for, probe).await?;
    let left = server.sql("select n from stock.stock").await?;
    ensure!(left == "999", "{left}");
    Ok(())
}

/// Proves: an adapter that starts while its database is down answers the cluster and refuses new work.
/// When the database is back, it finishes the work that it has voted on.
#[tokio::test(flavor = "multi_thread")]
async fn an_adapter_starts_without_its_database() -> anyhow::Result<()> {
    let point = &before_commit("return(kill)");
    let setup = Setup::no_timeouts()
        .either_form()
        .database_goes_down()
        .replicas_with(&["--applied-wait", "1s"]);
    let mut depot = Depot::open_with(setup.failpoints(stock(), point)).await?;
    let adapter = depot.system.adapter("stock").await?;
    let txn = draw_txn();
    let asked = depot.begin(txn);
    depot.system.wait_killed(&adapter).await?;
    asked.await??;
    depot.server.stop().await?;
    if is_hosted() {
        // The adapter answers nothing, so the cluster refuses for it.
        depot.system.start_missing()?;
        depot.system.wait_away("stock").await?;
        let take = sql("update stock set n = n - 1");
        let refused = depot
            .system
            .client
            .transaction()
            .at("stock", take)
            .commit()
            .await;
        let is_right = matches!(&refused, Err(CommitError::Refused(why)) if why.detail.contains("the database cannot be used"));
        ensure!(is_right, "{refused:?}");
    } else {
        depot.system.restart_missing().await?;
        let refused = vote_no(depot.order(draw_txn()).commit().await)?;
        ensure!(refused.word() == "unavailable", "{refused:?}");
    }
    depot.server.restart().await?;
    depot.wait_nothing_prepared().await?;
    depot.check(txn, true).await
}

/// Proves: if the data of the server is replaced by an older copy, an alarm names what is missing, and nothing else.
/// The cluster refuses a journal that was in the copy.
#[tokio::test(flavor = "multi_thread")]
async fn committed_work_that_an_old_copy_lacks_raises_an_alarm() -> anyhow::Result<()> {
    let mut depot = Depot::open_with(Setup::new().either_form()).await?;
    let before = draw_txn();
    depot.order(before).commit().await?;
    depot.server.stop().await?;
    depot.server.copy_data(false).await?;
    depot.server.restart().await?;
    let after = loop {
        // The adapter refuses work until it has connected again.
        if let Ok(committed) = depot.order(draw_txn()).commit().await {
            break committed.txn;
        }
        tokio::time::sleep(PAUSE).await;
    };
    // The answer does not wait for the journal of the adapter.
    depot.system.wait_settled().await?;
    depot.server.stop().await?;
    depot.server.copy_data(true).await?;
    depot.server.restart().await?;
    let lost = |txn| format!("was restored and has lost this committed transaction txn={txn}");
    depot
        .system
        .wait_loss_noticed("stock", &lost(after))
        .await?;
    let log = depot.system.adapter_log("stock");
    ensure!(!log.contains(&lost(before)), "{log}");
    let shown = if is_hosted() {
        "TV0020".to_owned()
    } else {
        after.to_string()
    };
    let probe = async || {
        let status = depot.system.run(&["cluster", "status"]).await?;
        let is_shown = status.stdout.contains(&shown);
        Ok(is_shown.then_some(()).ok_or(status))
    };
    triumvir_tests::wait("the status to show the loss", probe).await
}

/// Proves: if a copy of the server has work that was only prepared then, the adapter does not commit it, also after a
/// restart: perhaps all databases were restored, and no other one has the transaction any more. Only with a data
/// directory, which outlasts the restore.
#[tokio::test(flavor = "multi_thread")]
async fn work_that_a_copy_brings_back_waits_for_a_person() -> anyhow::Result<()> {
    let point = "participant::before-pre-committed-forced=return(kill)";
    let setup = Setup::no_timeouts()
        .directory_form()
        .replicas_with(&["--applied-wait", "1s"]);
    let mut depot = Depot::open_with(setup.failpoints(stock(), point)).await?;
    let txn = draw_txn();
    let asked = depot.begin(txn);
    depot.system.wait_killed(&stock()).await?;
    asked.await??;
    depot.server.stop().await?;
    depot.server.copy_data(false).await?;
    depot.server.restart().await?;
    depot.system.restart_missing().await?;
    depot.wait_nothing_prepared().await?;
    depot.order(draw_txn()).commit().await?;
    depot.system.wait_settled().await?;
    depot.server.stop().await?;
    depot.server.copy_data(true).await?;
    depot.server.restart().await?;
    depot.system.wait_listed("stock", "was restored").await?;
    depot.system.cluster.kill(&stock()).await?;
    depot.system.restart_missing().await?;
    depot.system.wait_listed("stock", "was restored").await?;
    depot.system.force_rollback("stock", txn).await?;
    depot.wait_nothing_prepared().await?;
    let left = depot.server.sql("select n from stock.stock").await?;
    ensure!(left == "1000", "{left}");
    Ok(())
}

/// Proves: a version that lacks what the adapter needs is refused by name, and no other one. `cargo xtask test --servers
/// oldest` runs this with MySQL 8.0.29, too.
#[tokio::test(flavor = "multi_thread")]
async fn only_old_versions_are_refused() -> anyhow::Result<()> {
    let server = server(&[]).await?;
    let version = server.sql("select version()").await?;
    let config = MariadbConfig {
        url: server.url_as(USER, "stock"),
        ..MariadbConfig::default()
    };
    let checked = triumvir_mariadb::check(&config).await;
    let wanted = match version.starts_with("8.0.29") {
        true => {
            matches!(&checked, Err(why) if why.contains("The adapter needs MariaDB 10.5.2, MySQL 8.0.30"))
        }
        false => checked.is_ok(),
    };
    ensure!(wanted, "{version}: {checked:?}");
    Ok(())
}

/// Proves: if the server is not set up for the adapter, the adapter does not work, and its error
/// contains the statement that helps. With these statements the database can be used.
#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_is_not_set_up_is_refused_with_the_remedy() -> anyhow::Result<()> {
    let mut flags = vec!["--log-bin", "--sync-binlog=0"];
    flags.extend(is_mysql().then_some("--xa-detach-on-prepare=OFF"));
    let server = server(&flags).await?;
    let url = server.url_as(USER, "stock");
    let wrong = "revoke create on stock.* from app; create table stock.old (a int) engine = MyISAM";
    server.sql(wrong).await?;
    let mut remedies = vec![
        "SET GLOBAL sync_binlog = 1",
        "ALTER TABLE stock.old ENGINE = InnoDB",
    ];
    if is_mysql() {
        server
            .sql("revoke xa_recover_admin on *.* from app")
            .await?;
        remedies.insert(0, "GRANT XA_RECOVER_ADMIN ON *.* TO 'app'@'%'");
        remedies.insert(2, "SET GLOBAL xa_detach_on_prepare = 1");
    }
    for remedy in remedies {
        refused_database("stock", &url, remedy).await?;
        server.sql(remedy).await?;
    }
    let mut tables = vec!["DELETE on it: "];
    tables.extend(is_hosted().then_some("DELETE on them: "));
    for words in tables {
        let reason = refused_database("stock", &url, words).await?;
        let (_, statement) = reason.split_once(words).context("the statement")?;
        server.sql(&format!("use stock; {statement}")).await?;
    }
    let depot = Depot::open_at(Setup::new().either_form(), server, url).await?;
    let txn = draw_txn();
    depot.order(txn).commit().await?;
    depot.check(txn, true).await?;
    // A second adapter for the same name is refused, too.
    let url = depot.server.url_as(USER, "stock");
    refused_start("stock", &url, &[], "another adapter works").await?;
    Ok(())
}

/// Proves: a server that cannot take part at all is refused at once, with the reason.
#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_cannot_take_part_is_refused() -> anyhow::Result<()> {
    let (settings, reason) = match is_mysql() {
        true => (
            &["--innodb-flush-log-at-trx-commit=2"][..],
            "can be lost or stay locked",
        ),
        // A Galera cluster with one member.
        false => (
            &[
                "--wsrep-on=on",
                "--wsrep-provider=/usr/lib/galera/libgalera_smm.so",
                "--wsrep-provider-options=gmcast.listen_addr=tcp://127.0.0.1:0;gcache.size=1M",
                "--wsrep-cluster-address=gcomm://",
                "--binlog-format=row",
            ][..],
            "refuses XA transactions",
        ),
    };
    let server = server(settings).await?;
    refused_database("stock", &server.url_as(USER, "stock"), reason).await?;
    Ok(())
}

/// Proves: after a restart the server numbers its connections from the beginning. The adapter ends none of those that
/// belong to others, and goes on.
#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_server_keeps_the_connections_of_others() -> anyhow::Result<()> {
    const OTHERS: usize = 60;
    let server = server(&[]).await?;
    // The adapter gets a number that the other connections reach again.
    try_join_all((0..OTHERS / 2).map(|_| server.sql("select 1"))).await?;
    let url = server.url_as(USER, "stock");
    let mut depot =
        Depot::open_at(Setup::new().either_form().apart(&["stock"]), server, url).await?;
    let adapter = depot.system.adapter("stock").await?;
    let lock = "select is_used_lock('triumvir/stock')";
    let lock = depot.server.sql(lock).await?;
    depot.system.freeze(&adapter).await?;
    depot.server.kill().await?;
    depot.server.restart().await?;
    let Depot { system, server } = &mut depot;
    // One connection for all questions. A new one for each could get the adapter's number.
    let mut console = session(&server.url_as("root", "stock")).await?;
    let others = (0..OTHERS).map(|_| Box::pin(server.sql("do sleep(3600)")));
    let others = select_all(others);
    let work = async {
        let query = format!("select info from information_schema.processlist where id = {lock}");
        let other = async |_: &mut Cluster| match console.rows(&query).await {
            Ok(info) if info.concat() == ["do sleep(3600)"] => Ok(()),
            found => Err(format!("{found:?}")),
        };
        let waited_for = format!("somebody else's connection {lock}");
        system.cluster.wait_until(&waited_for, other).await?;
        system.cluster.resume(&adapter)?;
        let lock = "select is_used_lock('triumvir/stock') is not null";
        let locked = async |_: &mut Cluster| match server.sql(lock).await {
            Ok(locked) if locked == "1" => Ok(()),
            found => Err(format!("{found:?}")),
        };
        let waited = system
            .cluster
            .wait_until("the adapter's lock", locked)
            .await;
        Ok(waited?)
    };
    tokio::select! {
        (ended, ..) = others => anyhow::bail!("a connection was ended: {ended:?}"),
        done = work => done,
    }
}
