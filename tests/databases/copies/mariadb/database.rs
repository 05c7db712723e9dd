//! What happens to the database that has the journal: failover, restore, and the move from a data directory and back.

use std::path::Path;

use anyhow::{Context as _, ensure};
use triumvir_client::TxnId;
use triumvir_mariadb::Console;
use triumvir_testkit::{Mariadb, is_mysql};
use triumvir_tests::{DEADLINE, Setup, stock};

use super::address::Address;
use super::{
    AFTER_COMMIT, AFTER_LOAD, BEFORE_COMMIT, BEFORE_VOTE, Copies, OF_BRANCH, PATIENT, Part,
};
use crate::databases::mariadb::depot::{Depot, server};

async fn with_binlog(id: u32) -> anyhow::Result<Mariadb> {
    let id = format!("--server-id={id}");
    let mut server = server(&["--log-bin=binlog", "--sync-binlog=1", &id]).await?;
    if is_mysql() {
        // All servers of the tests have the same UUID in this file.
        let data = server.sql("select @@datadir").await?;
        std::fs::remove_file(Path::new(&data).join("auto.cnf"))?;
        server.stop().await?;
        server.restart().await?;
    }
    Ok(server)
}

/// The file and the position at which the binary log ends.
async fn position(server: &Mariadb) -> anyhow::Result<(String, String)> {
    let url = server.url_as("root", "stock");
    let position = async {
        Console::connect(&url, DEADLINE)
            .await?
            .binlog_position()
            .await
    };
    let position = position.await.map_err(anyhow::Error::msg)?;
    let (file, at) = position.split_once(':').context("no position")?;
    Ok((file.to_owned(), at.to_owned()))
}

/// Loses the primary server together with the holder, which stands at `point`.
async fn fail_over_at(point: &str, part: Part) -> anyhow::Result<()> {
    let (primary, replica) = tokio::try_join!(with_binlog(1), with_binlog(2))?;
    let (change, source) = match is_mysql() {
        true => ("replication source", "source"),
        false => ("master", "master"),
    };
    let (port, (file, at)) = (primary.address().port(), position(&primary).await?);
    let follow = format!(
        "change {change} to {source}_host = '127.0.0.1', {source}_port = {port}, {source}_user = 'root', \
         {source}_log_file = '{file}', {source}_log_pos = {at}; start replica"
    );
    replica.sql(&follow).await?;
    let address = Address::of(primary.address()).await?;
    let mut copies = Copies::open_at(Setup::new(), primary, address.url.clone()).await?;
    let asked = copies.ask_until(point, part).await?;
    let next = copies.start(PATIENT, None)?;

    let (file, at) = position(&copies.depot.server).await?;
    let has_all = format!("select {source}_pos_wait('{file}', {at}, 90) >= 0");
    ensure!(replica.sql(&has_all).await? == "1");
    copies.depot.server.kill().await?;
    copies.kill_holder().await?;
    replica.sql("stop replica; reset replica all").await?;
    address.move_to(replica.address()).await;
    copies.depot.server = replica;
    copies.wait_holder(next).await?;
    copies.check(asked, point == BEFORE_VOTE).await?;
    copies.commit(part).await
}

/// Proves: a commit that only its marker shows is found on the new primary.
#[tokio::test(flavor = "multi_thread")]
async fn the_database_fails_over_meanwhile() -> anyhow::Result<()> {
    fail_over_at(AFTER_COMMIT, Part::Sql).await
}

/// Proves: the primary and the holder can be lost together at every step.
#[tokio::test(flavor = "multi_thread")]
async fn soak_the_database_fails_over_at_every_step() -> anyhow::Result<()> {
    for point in OF_BRANCH {
        for part in [Part::Sql, Part::Application] {
            let failed_over = fail_over_at(point, part).await;
            failed_over.with_context(|| format!("{point}, {part:?}"))?;
        }
    }
    Ok(())
}

/// Proves: a restored database stops the participant. `--replace-lost-folder` goes on, and commits what the restore has
/// brought back as prepared. The cluster also notices a journal that lacks only one commit of the present term.
#[tokio::test(flavor = "multi_thread")]
async fn a_restored_database_needs_one_command() -> anyhow::Result<()> {
    let mut copies = Copies::open().await?;
    let asked = copies.ask_until(BEFORE_COMMIT, Part::Sql).await?;
    let (txn, server) = (asked.0, &mut copies.depot.server);
    server.stop().await?;
    server.copy_data(false).await?;
    server.restart().await?;
    copies.depot.system.cluster.resume(&copies.holder)?;
    copies.check(asked, false).await?;

    let Depot { system, server } = &mut copies.depot;
    server.stop().await?;
    server.copy_data(true).await?;
    server.restart().await?;
    system.wait_logged(&copies.holder, "TV0020").await?;
    ensure!(server.sql("xa recover").await?.contains(&txn.to_string()));
    let refused = copies.holder.clone();
    let next = copies.start(&[PATIENT, &["--replace-lost-folder"]].concat(), None)?;
    copies.wait_holder(next).await?;
    copies.depot.wait_nothing_prepared().await?;
    copies.depot.check(txn, true).await?;
    copies.cluster().wait_ready().await?;

    let save = "use stock; create table state as select * from triumvir_participant; \
        create table ids as select txn from triumvir_journal";
    copies.depot.server.sql(save).await?;
    copies.commit(Part::Application).await?;
    copies.cluster().kill(&refused).await?;
    copies.kill_holder().await?;
    let restore = "use stock; delete from triumvir_journal where txn not in (select txn from ids); \
        delete from triumvir_participant; insert into triumvir_participant select * from state";
    copies.depot.server.sql(restore).await?;
    let next = copies.start(PATIENT, None)?;
    copies.depot.system.wait_logged(&next, "TV0020").await
}

/// Drains the participant, stops its process, and removes it.
async fn retire(copies: &mut Copies) -> anyhow::Result<()> {
    let system = &copies.depot.system;
    let drained = system.run(&["participant", "drain", "stock"]).await?;
    ensure!(drained.status == Some(0), "{drained:?}");
    copies.kill_holder().await?;
    let remove = ["participant", "remove", "stock", "--force"];
    let removed = copies.depot.system.run(&remove).await?;
    ensure!(removed.status == Some(0), "{removed:?}");
    Ok(())
}

/// Proves: a running participant moves from a data directory into its database, and back. There, old markers are removed,
/// unless their branch is live.
#[tokio::test(flavor = "multi_thread")]
async fn the_journal_moves_into_the_database_and_back() -> anyhow::Result<()> {
    let mut copies = Copies::of(Depot::open().await?);
    copies
        .depot
        .order(triumvir_client::draw_txn())
        .commit()
        .await?;
    let copy = copies.start(PATIENT, None)?;
    let waits = "an adapter with a data directory has the lock";
    copies.depot.system.wait_logged(&copy, waits).await?;
    retire(&mut copies).await?;
    copies.wait_holder(copy).await?;
    copies.cluster().wait_ready().await?;
    copies.commit(Part::Sql).await?;

    copies.kill_holder().await?;
    let copy = copies.start(PATIENT, Some(AFTER_LOAD))?;
    copies.cluster().wait_stopped(&copy).await?;
    let old = (1..=1500).map(|millis| format!("('stock', '{}', 0)", TxnId::at_millis(millis)));
    let [live, ended] = [1, 2].map(TxnId::at_millis);
    let rows = format!(
        "use stock; insert into triumvir_branch (participant, txn, connection) values {}; \
         insert into triumvir_journal values \
            ('stock', '{live}', null, false, '', '', '', ''), ('stock', '{ended}', 0, true, '', '', '', '')",
        old.collect::<Vec<_>>().join(",")
    );
    copies.depot.server.sql(&rows).await?;
    copies.cluster().resume(&copy)?;
    copies.wait_holder(copy).await?;
    let left = "select txn from stock.triumvir_branch where connection = 0";
    copies.depot.wait_sql(left, &live.to_string()).await?;

    copies.cluster().wait_ready().await?;
    retire(&mut copies).await?;
    let cluster = copies.cluster();
    cluster.set_args_of("stock", &[]);
    cluster.wipe(&stock())?;
    cluster.restart(&stock())?;
    cluster.wait_ready().await?;
    copies
        .depot
        .order(triumvir_client::draw_txn())
        .commit()
        .await?;
    copies
        .depot
        .wait_sql("select n from stock.stock", "997")
        .await
}
