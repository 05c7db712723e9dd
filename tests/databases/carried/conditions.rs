//! Where votes cannot be carried, or not proved, and what operators can do to such work.

use anyhow::{Context as _, ensure};
use nix::unistd::geteuid;
use tokio::net::TcpStream;
use tokio::process::Command;
use triumvir_client::{Code, CommitError, State, draw_txn, prepared};
use triumvir_testkit::{PortLease, Process, ProcessGroup};
use triumvir_tests::{PARTICIPANTS, Setup, replicas, wait};
use triumvir_wire::v1::CarriedVotes;

use super::application::{Application, Step};
use super::rig::Kind::{Mariadb, Postgres};
use super::rig::{Kind, Rig, Session};
use super::unless_mysql;

#[track_caller]
fn assert_unproved(vote: anyhow::Result<String>) {
    let text = format!("{:#}", vote.expect_err("the vote is proved"));
    assert!(
        text.contains("has no lock in this database") || text.contains("sql_warnings"),
        "{text}"
    );
}

/// Proves: work in a copy of a database does not commit, although the copy has all its tables. A drained database proves
/// no vote and refuses the transaction, also for an application with an earlier offer.
#[tokio::test(flavor = "multi_thread")]
async fn a_clone_and_a_drained_database_prove_no_vote() -> anyhow::Result<()> {
    clone_and_drain([Postgres, Postgres]).await?;
    unless_mysql([Postgres, Mariadb], clone_and_drain).await
}

async fn clone_and_drain(kinds: [Kind; 2]) -> anyhow::Result<()> {
    let mut rig = Rig::open(kinds, Setup::new()).await?;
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
    rig.sql(1, "create database clone").await?;
    if let (Postgres, Some(server)) = (kinds[1], &rig.postgres) {
        let copy = "create table done (txn text); create table triumvir_vote (name text, txn uuid, phase int, refused bool); \
            grant insert on done, triumvir_vote to app";
        server.psql("clone", &[copy]).await?;
    } else {
        let copy = "create table clone.done like done; create table clone.triumvir_branch like triumvir_branch; \
            grant insert on clone.* to app";
        rig.sql(1, copy).await?;
    }
    rig.urls[1] = rig.urls[1].replace("/stock", "/clone");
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

/// Proves: a role without the right to insert markers is told so, and its work commits with the adapters' votes. `describe`
/// says why. A transaction pooler changes nothing for a role that has the right.
#[tokio::test(flavor = "multi_thread")]
async fn a_pooler_is_enough_and_a_missing_right_only_costs_time() -> anyhow::Result<()> {
    let mut rig = Rig::open([Postgres, Postgres], Setup::new()).await?;
    let port = rig.postgres.as_ref().context("no server")?.address().port();
    let (folder, group, lease) = (
        tempfile::tempdir()?,
        ProcessGroup::new()?,
        PortLease::take()?,
    );
    let (file, address) = (folder.path().join("pooler.ini"), lease.address());
    let settings = format!(
        "[databases]\n* = host=127.0.0.1 port={port} user=app\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {}\n\
         unix_socket_dir =\nauth_type = any\npool_mode = transaction\nserver_round_robin = 1\nmin_pool_size = 4\n\
         ignore_startup_parameters = options\n",
        address.port()
    );
    std::fs::write(&file, settings)?;
    let mut pooler = Command::new("/usr/sbin/pgbouncer");
    pooler
        .args(
            ["--user", "nobody"]
                .into_iter()
                .filter(|_| geteuid().is_root()),
        )
        .arg(&file);
    let _pooler = Process::spawn(&mut pooler, &group, &folder.path().join("log"))?;
    wait("PgBouncer", async || Ok(TcpStream::connect(address).await)).await?;
    rig.urls = PARTICIPANTS.map(|name| format!("postgres://app@{address}/{name}"));
    let pooled = Application::at(&rig, Step::Commits).await?;
    ensure!(rig.wait_end(pooled.txn).await?);

    let check = rig.wait_offers().await?.remove(1).check;
    let mut session = Session::open(&rig.urls[1]).await?;
    ensure!(session.run(&check).await?.is_empty());
    rig.sql(1, "revoke insert on triumvir_vote from app")
        .await?;
    ensure!(session.run(&check).await? == "the role app may not insert into triumvir_vote");
    let attempt = async || {
        let mut application = Application::begin(&rig, rig.wait_offers().await?).await?;
        application.vote(0).await?;
        ensure!(application.vote(1).await.is_err());
        application
            .send(1, |offer| offer.vote_unproved.join("; "))
            .await?;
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

/// Proves: once commits wait for a replica of the database, there is no offer, and an earlier one proves no vote.
#[tokio::test(flavor = "multi_thread")]
async fn a_synchronous_standby_ends_the_offer() -> anyhow::Result<()> {
    unless_mysql([Postgres, Mariadb], async |kinds| {
        let rig = Rig::open(kinds, Setup::new()).await?;
        let mut application = Application::begin(&rig, rig.wait_offers().await?).await?;
        let semi_sync =
            "set global rpl_semi_sync_master_timeout = 1, global rpl_semi_sync_master_enabled = 1";
        rig.sql(1, semi_sync).await?;
        rig.wait_no_offer(1, "semi-synchronous").await?;
        assert_unproved(application.vote(1).await);
        rig.sql(0, "alter system set synchronous_standby_names = 'absent'")
            .await?;
        rig.sql(0, "select pg_reload_conf()").await?;
        let is_heard = async || {
            let names = rig.sql(0, "show synchronous_standby_names").await?;
            Ok((names == "absent").then_some(()).ok_or(names))
        };
        wait("the new setting", is_heard).await?;
        let refused = format!(
            "{:#}",
            application.vote(0).await.expect_err("the marker is in")
        );
        ensure!(refused.contains("not-null"), "{refused}");
        Ok(())
    })
    .await
}

/// Proves: work that is rolled back by hand after its record is reported as a heuristic outcome, and its transaction ends.
/// A request with voters that are not its participants is refused.
#[tokio::test(flavor = "multi_thread")]
async fn lost_work_is_reported_and_wrong_voters_are_refused() -> anyhow::Result<()> {
    let mut rig = Rig::open([Postgres, Postgres], Setup::new()).await?;
    let mut application = loop {
        let mut application = Application::at(&rig, Step::Record).await?;
        replicas()
            .iter()
            .try_for_each(|one| rig.system.cluster.pause(one))?;
        let undone = application
            .send(1, |offer| offer.commit[0].replace("COMMIT", "ROLLBACK"))
            .await;
        replicas()
            .iter()
            .try_for_each(|one| rig.system.cluster.resume(one))?;
        if undone.is_ok() {
            break application;
        }
    };
    rig.system.wait_state(application.txn, State::Ended).await?;
    let ended = application.hand_over(true).await;
    let is_reported = matches!(&ended, Err(CommitError::EndedOtherwise { parts, .. }) if parts[0].participant == "stock");
    // After a pause that was long enough, the participants have aborted.
    ensure!(
        is_reported || !rig.wait_end(application.txn).await?,
        "{ended:?}"
    );

    for voters in ["", "002001", "001", "001003", "1; drop table done"] {
        let request = rig.system.client.transaction().fresh_id(draw_txn());
        let request = PARTICIPANTS
            .into_iter()
            .fold(request, |all, name| all.at(name, prepared()));
        let votes = CarriedVotes {
            voters: voters.to_owned(),
            proved: true,
        };
        let ended = request.votes(Some(votes), String::new()).commit().await;
        ensure!(
            matches!(&ended, Err(CommitError::Refused(it)) if it.code == Code::Malformed),
            "{voters}: {ended:?}"
        );
    }
    Ok(())
}
