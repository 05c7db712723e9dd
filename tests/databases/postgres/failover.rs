//! Failover to a standby that lacks the latest transactions.
//!
//! An adapter with a data directory knows what is missing. The journal of a hosted one goes back with the data, and the
//! cluster refuses it.

use anyhow::ensure;
use triumvir_client::{CommitError, TxnId, draw_txn, prepared};
use triumvir_testkit::{Cluster, Postgres, ProcessName};
use triumvir_tests::{PARTICIPANTS, Setup, Shop, before_commit, gid, is_hosted, stock};

use super::dump::note;
use super::encryption::{certificate, encrypt};

/// The adapters look into work that has come back as prepared only after this time.
const SOON: [&str; 2] = ["--orphan-after", "8s"];

/// Opens a shop whose server has a standby. The adapters know both servers and use the one that
/// accepts writes.
async fn open(setup: Setup) -> anyhow::Result<(Shop, Postgres)> {
    let mut server = Shop::server(&[]).await?;
    encrypt(&server, &certificate("db", &["127.0.0.1"])?)?;
    server.write(
        "pg_hba.conf",
        "host all all all trust\nhostssl replication all all trust\n",
    )?;
    server.stop().await?;
    server.restart().await?;
    let standby = server.standby().await?;
    let (first, second) = (server.address(), standby.address());
    let replication = format!("postgres://postgres@{first},{second}/postgres?sslmode=require");
    let setup = setup.participants_with(&["--replication-url", &replication]);
    let shop = Shop::open_with_standby(setup, server, &standby).await?;
    Ok((shop, standby))
}

/// Waits until the standby has caught up, then stops its replication.
async fn cut_off(shop: &mut Shop, standby: &Postgres) -> anyhow::Result<()> {
    let Shop { system, server } = shop;
    let position = server
        .psql("postgres", &["select pg_current_wal_lsn()"])
        .await?;
    let probe = async |_: &mut Cluster| {
        let query = format!("select pg_last_wal_replay_lsn() >= '{position}'");
        match standby.psql("postgres", &[&query]).await {
            Ok(there) if there == "t" => Ok(()),
            other => Err(format!("{other:?}")),
        }
    };
    system
        .cluster
        .wait_until("the standby to follow", probe)
        .await?;
    let alone = [
        "alter system set primary_conninfo = ''",
        "select pg_reload_conf()",
    ];
    standby.psql("postgres", &alone).await?;
    let probe = async |_: &mut Cluster| {
        let receivers = "select count(*) from pg_stat_wal_receiver";
        match standby.psql("postgres", &[receivers]).await {
            Ok(none) if none == "0" => Ok(()),
            other => Err(format!("{other:?}")),
        }
    };
    Ok(system
        .cluster
        .wait_until("the standby to be alone", probe)
        .await?)
}

/// Proves: if the standby has the prepared work but not its commit, the work is committed again.
/// This holds even if the old server still accepts connections and never answers, like a hanging
/// machine. A hosted adapter is refused, and leaves the work prepared.
#[tokio::test(flavor = "multi_thread")]
async fn a_commit_that_the_standby_lacks_is_repeated() -> anyhow::Result<()> {
    let point = &before_commit("1*return(stop)");
    let setup = Setup::no_timeouts().either_form().participants_with(&SOON);
    let (mut shop, standby) = open(setup.failpoints(stock(), point)).await?;
    let adapter = shop.system.adapter("stock").await?;
    let txn = draw_txn();
    shop.prepare("stock", txn, 1).await?;
    let client = shop.client().clone();
    let commit = client
        .transaction()
        .id(txn)
        .at("stock", prepared())
        .commit();
    let asked = tokio::spawn(commit);
    shop.system.cluster.wait_stopped(&adapter).await?;
    cut_off(&mut shop, &standby).await?;
    shop.system.cluster.resume(&adapter)?;
    asked.await??;
    shop.wait_nothing_prepared().await?;
    shop.system.wait_settled().await?;
    // The adapter must not repeat the commit before the test has looked.
    shop.system.freeze(&adapter).await?;
    shop.server.pause()?;
    standby.promote().await?;
    let _hanging = std::mem::replace(&mut shop.server, standby);
    ensure!(
        shop.prepared().await?.len() == 1,
        "the standby was to lack the commit"
    );
    shop.system.cluster.resume(&adapter)?;
    let (left, applied) = match is_hosted() {
        true => {
            shop.system.wait_trouble("stock", "TV0020").await?;
            (vec![gid("stock", txn)], "")
        }
        false => (Vec::new(), "1"),
    };
    shop.wait_prepared(&left).await?;
    let [_, taken] = shop.attempts(txn).await?;
    ensure!(taken == applied, "{taken}");
    Ok(())
}

/// Replaces the data of the server by an older copy, and waits for the alarm that names what is missing. Others have
/// written more by then than was lost.
async fn put_back_an_old_copy(setup: Setup, on_new_timeline: bool) -> anyhow::Result<()> {
    let mut shop = Shop::open_with(setup.apart(&PARTICIPANTS)).await?;
    note(&shop).await?;
    shop.server.stop().await?;
    shop.server.copy_data(false).await?;
    shop.server.restart().await?;
    let txn = loop {
        let txn = draw_txn();
        shop.prepare_both(txn).await?;
        // The adapters may not be connected yet.
        if shop.commit(txn).await.is_ok() {
            break txn;
        }
    };
    note(&shop).await?;
    shop.system.kill_adapters(&PARTICIPANTS).await?;
    shop.server.stop().await?;
    shop.server.copy_data(true).await?;
    if on_new_timeline {
        shop.server.write("standby.signal", "")?;
    }
    shop.server.restart().await?;
    if on_new_timeline {
        shop.server.promote().await?;
    }
    let others_write = [
        "checkpoint",
        "create table written as select generate_series(1, 100000)",
    ];
    shop.server.psql("postgres", &others_write).await?;
    shop.system.start_missing()?;
    for participant in PARTICIPANTS {
        let lost = format!("may have lost this committed transaction txn={txn}");
        shop.system.wait_loss_noticed(participant, &lost).await?;
    }
    shop.check(txn, false).await
}

/// Proves: if the data of the server is replaced by an older copy, an alarm names what is missing.
#[tokio::test(flavor = "multi_thread")]
async fn committed_work_that_an_old_copy_lacks_raises_an_alarm() -> anyhow::Result<()> {
    put_back_an_old_copy(Setup::new().either_form(), false).await
}

/// Proves the same if the server begins a new timeline, as after a restore by a backup program, nobody can tell the
/// adapter where it begins, and others write before the adapter connects. Only with a data directory: a hosted adapter
/// does not compare timelines.
#[tokio::test(flavor = "multi_thread")]
async fn committed_work_that_a_backup_lacks_raises_an_alarm() -> anyhow::Result<()> {
    put_back_an_old_copy(Setup::new().directory_form(), true).await
}

/// Proves: if a server was restored to a point at which work was only prepared, the adapter does not commit it: perhaps
/// all databases were restored to this point, and no other one has the transaction any more. Only with a data directory,
/// which outlasts the restore.
#[tokio::test(flavor = "multi_thread")]
async fn work_that_a_restore_brings_back_waits_for_a_person() -> anyhow::Result<()> {
    let point = "participant::before-ack-sent=1*return(stop)";
    let setup = Setup::no_timeouts()
        .directory_form()
        .participants_with(&SOON);
    let (mut shop, mut restored) = open(setup.failpoints(stock(), point)).await?;
    let target = [
        ("recovery_target_name", "nightly"),
        ("recovery_target_action", "promote"),
    ];
    restored.configure(&target)?;
    restored.stop().await?;
    restored.restart().await?;
    let txn = draw_txn();
    shop.prepare("stock", txn, 1).await?;
    let commit = shop.client().transaction().id(txn);
    let asked = tokio::spawn(commit.at("stock", prepared()).commit());
    shop.system.cluster.wait_stopped(&stock()).await?;
    let set = "select pg_create_restore_point('nightly')";
    shop.server.psql("postgres", &[set]).await?;
    shop.system.cluster.resume(&stock())?;
    asked.await??;
    let is_restored = async |_: &mut Cluster| {
        let asked = restored
            .psql("postgres", &["select pg_is_in_recovery()"])
            .await;
        match asked {
            Ok(answer) if answer == "f" => Ok(()),
            other => Err(format!("{other:?}")),
        }
    };
    let what = "the server to reach the point";
    shop.system.cluster.wait_until(what, is_restored).await?;
    shop.server.kill().await?;
    shop.server = restored;
    undo_by_hand(&mut shop, txn).await
}

/// Proves the same for a copy of the server's files, such as a snapshot of its volume: no setting and no new timeline
/// tell of this restore. The work is not taken for an orphan that still waits for its commit request. Only with a data
/// directory, too.
#[tokio::test(flavor = "multi_thread")]
async fn work_that_a_copy_brings_back_waits_for_a_person() -> anyhow::Result<()> {
    let point = "participant::before-ack-sent=return(kill)";
    let setup = Setup::no_timeouts()
        .directory_form()
        .participants_with(&["--orphan-after", "1h"]);
    let mut shop = Shop::open_with(setup.failpoints(stock(), point)).await?;
    let txn = draw_txn();
    shop.prepare("stock", txn, 1).await?;
    let commit = shop.client().transaction().id(txn);
    let asked = tokio::spawn(commit.at("stock", prepared()).commit());
    shop.system.wait_killed(&stock()).await?;
    shop.server.stop().await?;
    shop.server.copy_data(false).await?;
    shop.server.restart().await?;
    shop.system.restart_missing().await?;
    shop.wait_nothing_prepared().await?;
    // The answer depends on how long all this has taken.
    asked.abort();
    shop.system.wait_settled().await?;
    shop.server.stop().await?;
    shop.server.copy_data(true).await?;
    shop.server.restart().await?;
    undo_by_hand(&mut shop, txn).await
}

/// Waits until `txn` is left to a person, who undoes it.
async fn undo_by_hand(shop: &mut Shop, txn: TxnId) -> anyhow::Result<()> {
    shop.system.wait_listed("stock", "was restored").await?;
    shop.system.force_rollback("stock", txn).await?;
    shop.wait_nothing_prepared().await?;
    let [_, taken] = shop.attempts(txn).await?;
    ensure!(taken == "0" || taken.is_empty(), "{taken}");
    Ok(())
}

/// Proves: if the standby lacks a committed transaction entirely, an alarm names it.
#[tokio::test(flavor = "multi_thread")]
async fn committed_work_that_the_standby_lacks_raises_an_alarm() -> anyhow::Result<()> {
    let (mut shop, standby) = open(Setup::new().either_form()).await?;
    let [before, after] = [draw_txn(), draw_txn()];
    shop.prepare_both(before).await?;
    shop.commit(before).await?;
    cut_off(&mut shop, &standby).await?;
    shop.prepare_both(after).await?;
    shop.commit(after).await?;
    // The answer does not wait for the journals of the adapters.
    shop.system.wait_settled().await?;
    shop.server.kill().await?;
    standby.promote().await?;
    shop.server = standby;
    for participant in PARTICIPANTS {
        shop.system
            .wait_loss_noticed(
                participant,
                &format!("may have lost this committed transaction txn={after}"),
            )
            .await?;
    }
    shop.check(before, true).await?;
    shop.check(after, false).await
}

/// Proves: if the standby lacks the prepared work, the transaction is never reported as applied. An
/// operator has to settle it, and the answer is recorded. A hosted adapter is refused.
#[tokio::test(flavor = "multi_thread")]
async fn prepared_work_that_the_standby_lacks_needs_an_operator() -> anyhow::Result<()> {
    let point = &before_commit("1*return(stop)");
    let setup = Setup::no_timeouts()
        .either_form()
        .replicas_with(&["--applied-wait", "1s"]);
    let (mut shop, standby) = open(setup.failpoints(stock(), point)).await?;
    let adapter = shop.system.adapter("stock").await?;
    cut_off(&mut shop, &standby).await?;
    let txn = draw_txn();
    shop.prepare("stock", txn, 1).await?;
    let client = shop.client().clone();
    let commit = client
        .transaction()
        .id(txn)
        .at("stock", prepared())
        .commit();
    let asked = tokio::spawn(commit);
    shop.system.cluster.wait_stopped(&adapter).await?;
    shop.server.kill().await?;
    standby.promote().await?;
    shop.server = standby;
    // The standby reuses the PostgreSQL transaction id of the lost work, so the id's status alone
    // would say *committed*.
    for _ in 0..5 {
        shop.server
            .psql("stock", &["insert into taken values (null, 0)"])
            .await?;
    }
    shop.system.cluster.resume(&adapter)?;
    if is_hosted() {
        // The vote is lost with the work, and the only participant answers nothing any more.
        shop.system.wait_trouble("stock", "TV0020").await?;
        let described = client.describe(txn).await?;
        let is_applied = described
            .branches
            .iter()
            .any(|one| one.state == "committed");
        ensure!(!is_applied && !asked.is_finished(), "{described:?}");
        return shop.check(txn, false).await;
    }
    let committed = asked.await??;
    ensure!(committed.applying == ["stock"], "{committed:?}");
    shop.wait_logged("stock", "ALARM").await?;
    shop.wait_listed("stock", "\"for_a_person\": true").await?;
    let id = txn.to_string();
    let settle = [
        "participant",
        "settle",
        "stock",
        &id,
        "--as",
        "aborted",
        "--because",
        "lost",
    ];
    let output = shop.system.run(&settle).await?;
    ensure!(output.status == Some(0), "{output:?}");
    let leader = ProcessName::Replica(shop.system.cluster.wait_leader().await?);
    shop.system.wait_branch(txn, "stock", "committed").await?;
    ensure!(shop.system.cluster.slot(&leader)?.is_started());
    let again = client
        .transaction()
        .id(txn)
        .at("stock", prepared())
        .commit()
        .await;
    ensure!(
        matches!(again, Err(CommitError::EndedOtherwise { .. })),
        "{again:?}"
    );
    Ok(())
}
