//! Where votes cannot be carried, or not proved, and what operators can do to such work.

use anyhow::ensure;
use triumvir_client::{Code, CommitError, draw_txn, prepared};
use triumvir_testkit::{Mariadb, Postgres};
use triumvir_tests::{PARTICIPANTS, Setup, System, replicas, wait};
use triumvir_wire::document::carried::mariadb_lock;
use triumvir_wire::v1::CarriedVotes;

use super::application::{Application, Step};
use super::rig::Rig;
use crate::databases::mariadb::depot;

#[track_caller]
fn assert_unproved(vote: anyhow::Result<()>) {
    let text = format!("{:#}", vote.expect_err("the vote is proved"));
    assert!(text.contains("sql_warnings"), "{text}");
}

/// Proves: work in a copy of a database does not commit, although the copy has all its tables. A drained database proves
/// no vote and refuses the transaction, also for an application with an earlier offer.
#[tokio::test(flavor = "multi_thread")]
async fn a_clone_and_a_drained_database_prove_no_vote() -> anyhow::Result<()> {
    let Some(mut rig) = Rig::open(Setup::new()).await? else {
        return Ok(());
    };
    let offers = rig.wait_offers().await?;
    rig.system
        .run_ok(&["participant", "drain", "stock"])
        .await?;
    rig.wait_no_offer(1, "drained").await?;
    let mut late = Application::begin(&rig, offers).await?;
    late.vote(0).await?;
    assert_unproved(late.vote(1).await);
    let ended = late.hand_over(false).await;
    ensure!(
        matches!(ended, Err(CommitError::Aborted { .. })),
        "{ended:?}"
    );
    ensure!(!rig.wait_end(late.txn).await?);
    rig.system
        .run_ok(&["participant", "resume", "stock"])
        .await?;

    let offers = rig.wait_offers().await?;
    rig.connect_to_copy().await?;
    let mut astray = Application::begin(&rig, offers).await?;
    astray.vote(0).await?;
    assert_unproved(astray.vote(1).await);
    let ended = astray.hand_over(false).await;
    ensure!(
        matches!(ended, Err(CommitError::Aborted { .. })),
        "{ended:?}"
    );
    rig.wait_unlocked_at(0).await?;
    ensure!(!rig.is_applied_at(0, astray.txn).await?);
    Ok(())
}

/// Proves: work in a former primary does not commit, although an earlier holder's lock is still held there.
#[tokio::test(flavor = "multi_thread")]
async fn the_lock_of_an_earlier_holder_proves_no_vote() -> anyhow::Result<()> {
    let Some(mut rig) = Rig::open(Setup::new()).await? else {
        return Ok(());
    };
    let earlier = rig.wait_offers().await?;
    rig.system.cluster.kill_all(&replicas()).await?;
    rig.system.restart_missing().await?;
    let mut offers = rig.wait_offers().await?;
    offers[1] = earlier[1].clone();
    rig.connect_to_copy().await?;
    let mut holder = depot::session(&rig.urls[1]).await?;
    let lock = mariadb_lock(offers[1].lock.parse()?);
    holder.rows(&format!("do get_lock({lock}, 0)")).await?;

    let mut astray = Application::begin(&rig, offers).await?;
    astray.go_to(Step::Votes).await?;
    ensure!(astray.go_to(Step::Record).await.is_err(), "it may commit");
    let ended = astray.hand_over(true).await;
    ensure!(
        matches!(ended, Err(CommitError::Aborted { .. })),
        "{ended:?}"
    );
    rig.wait_unlocked_at(0).await?;
    ensure!(!rig.is_applied_at(0, astray.txn).await?);
    Ok(())
}

/// Proves: a transaction is not aborted because a holder has changed while its request was on the way.
#[tokio::test(flavor = "multi_thread")]
async fn the_adapters_vote_if_a_lock_has_changed() -> anyhow::Result<()> {
    let Some(rig) = Rig::open(Setup::new()).await? else {
        return Ok(());
    };
    let attempt = async || {
        let mut application = Application::at(&rig, Step::Votes).await?;
        application.offers[1].lock = "1".to_owned();
        let ended = application.hand_over(true).await;
        let is_committed = rig.wait_end(application.txn).await?;
        ensure!(is_committed == ended.is_ok(), "{ended:?}");
        Ok(ended.map(|_| application.txn))
    };
    let txn = wait("a commit in time", attempt).await?.to_string();
    let described = rig.system.run_ok(&["describe", &txn]).await?.stdout;
    ensure!(described.contains("no longer has"), "{described}");
    Ok(())
}

/// Proves: a server's own limits for idle transactions do not keep the rows of an application that hangs, and its session has
/// them again after a commit.
#[tokio::test(flavor = "multi_thread")]
async fn limits_for_idle_transactions_keep_no_rows() -> anyhow::Result<()> {
    let Some(rig) = Rig::open(Setup::new()).await? else {
        return Ok(());
    };
    for name in ["idle_transaction_timeout", "idle_write_transaction_timeout"] {
        rig.sql(1, &format!("set global {name} = 3600")).await?;
        let hanging = Application::at(&rig, Step::Votes).await?;
        ensure!(!rig.wait_end(hanging.txn).await?, "{name}");
    }
    let mut done = Application::at(&rig, Step::Commits).await?;
    let fails_unless_restored = "set sql_warnings = if(@@idle_write_transaction_timeout = 3600 and @@wait_timeout > 1, 0, 2)";
    done.sessions[1].rows(fails_unless_restored).await?;
    Ok(())
}

/// Proves: work whose votes are not proved commits with those of the adapters, and `describe` says why.
#[tokio::test(flavor = "multi_thread")]
async fn the_adapters_vote_on_an_unproved_request() -> anyhow::Result<()> {
    let Some(rig) = Rig::open(Setup::new()).await? else {
        return Ok(());
    };
    let attempt = async || {
        let mut application = Application::at(&rig, Step::Votes).await?;
        let ended = application.hand_over(false).await;
        ensure!(
            rig.wait_end(application.txn).await? == ended.is_ok(),
            "{ended:?}"
        );
        Ok(ended.map(|_| application.txn))
    };
    let txn = wait("a commit in time", attempt).await?.to_string();
    let described = rig.system.run_ok(&["describe", &txn]).await?.stdout;
    ensure!(described.contains("it is a test"), "{described}");
    Ok(())
}

/// Proves: PostgreSQL has no offer, and a request that claims its vote is refused, because nobody would confirm that commit.
#[tokio::test(flavor = "multi_thread")]
async fn the_vote_of_postgres_is_not_carried() -> anyhow::Result<()> {
    let (server, name) = (Postgres::start(&[]).await?, PARTICIPANTS[0]);
    let setup = Setup::new().database(name, server.url("postgres"));
    let system = System::start_with(setup.hosted(&[name])).await?;
    let says_why = async || {
        let begun = system.client.begin(vec![name.to_owned()]).await;
        let is_said = begun
            .as_ref()
            .is_ok_and(|all| all.participants[0].not_carried.contains("only in MariaDB"));
        Ok(is_said.then_some(()).ok_or(begun))
    };
    wait("the reason", says_why).await?;
    for voters in ["001", "002"] {
        let votes = CarriedVotes {
            voters: voters.to_owned(),
            proved: true,
            locks: String::new(),
        };
        let request = system
            .client
            .transaction()
            .fresh_id(draw_txn())
            .at(name, prepared());
        let ended = request.votes(Some(votes), String::new()).commit().await;
        ensure!(
            matches!(&ended, Err(CommitError::Refused(it)) if it.code == Code::Malformed),
            "{ended:?}"
        );
    }
    Ok(())
}

/// Proves: once commits wait for a replica of the database, there is no offer, and an earlier one proves no vote.
#[tokio::test(flavor = "multi_thread")]
async fn a_semi_synchronous_replica_ends_the_offer() -> anyhow::Result<()> {
    let server = Mariadb::start(&["--log-bin", "--sync-binlog=1", "--server-id=1"]).await?;
    let Some(rig) = Rig::open_on(server, Setup::new()).await? else {
        return Ok(());
    };
    // Without a replica that acknowledges, the holder's next write would end its term.
    let replica = Mariadb::start(&["--server-id=2", "--rpl-semi-sync-slave-enabled"]).await?;
    let port = rig.server.address().port();
    let follow = format!(
        "change master to master_host = '127.0.0.1', master_port = {port}, master_user = 'root'; start slave io_thread"
    );
    replica.sql(&follow).await?;
    wait("the replica", async || {
        let clients = rig
            .server
            .sql("show status like 'Rpl_semi_sync_master_clients'")
            .await?;
        Ok(clients.ends_with('1').then_some(()).ok_or(clients))
    })
    .await?;
    let mut application = Application::begin(&rig, rig.wait_offers().await?).await?;
    let semi_sync = "set global rpl_semi_sync_master_timeout = 3600000, global rpl_semi_sync_master_enabled = 1";
    rig.sql(1, semi_sync).await?;
    rig.wait_no_offer(1, "semi-synchronous").await?;
    assert_unproved(application.vote(1).await);
    Ok(())
}

/// Proves: a request with voters that are not its participants is refused.
#[tokio::test(flavor = "multi_thread")]
async fn wrong_voters_are_refused() -> anyhow::Result<()> {
    let Some(rig) = Rig::open(Setup::new()).await? else {
        return Ok(());
    };
    rig.wait_offers().await?;
    for voters in ["", "002001", "001", "001003", "1; drop table done"] {
        let request = rig.system.client.transaction().fresh_id(draw_txn());
        let request = PARTICIPANTS
            .into_iter()
            .fold(request, |all, name| all.at(name, prepared()));
        let votes = CarriedVotes {
            voters: voters.to_owned(),
            proved: true,
            locks: String::new(),
        };
        let ended = request.votes(Some(votes), String::new()).commit().await;
        ensure!(
            matches!(&ended, Err(CommitError::Refused(it)) if it.code == Code::Malformed),
            "{voters}: {ended:?}"
        );
    }
    Ok(())
}
