//! Where votes cannot be carried, or not proved, and what operators can do to such work.

use anyhow::ensure;
use triumvir_client::{Code, CommitError, State, draw_txn, prepared};
use triumvir_testkit::Postgres;
use triumvir_tests::{PARTICIPANTS, Setup, System, replicas, wait};
use triumvir_wire::v1::CarriedVotes;

use super::application::{Application, Step};
use super::rig::Rig;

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
    let copy = "create database clone; create table clone.done like done; create table clone.triumvir_branch like triumvir_branch; \
        grant insert on clone.* to app";
    rig.sql(1, copy).await?;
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
    let Some(rig) = Rig::open(Setup::new()).await? else {
        return Ok(());
    };
    let mut application = Application::begin(&rig, rig.wait_offers().await?).await?;
    let semi_sync =
        "set global rpl_semi_sync_master_timeout = 1, global rpl_semi_sync_master_enabled = 1";
    rig.sql(1, semi_sync).await?;
    rig.wait_no_offer(1, "semi-synchronous").await?;
    assert_unproved(application.vote(1).await);
    Ok(())
}

/// Proves: work that is rolled back by hand after its record is reported as a heuristic outcome, and its transaction ends.
/// A request with voters that are not its participants is refused.
#[tokio::test(flavor = "multi_thread")]
async fn lost_work_is_reported_and_wrong_voters_are_refused() -> anyhow::Result<()> {
    let Some(mut rig) = Rig::open(Setup::new()).await? else {
        return Ok(());
    };
    let mut application = loop {
        let mut application = Application::at(&rig, Step::Record).await?;
        replicas()
            .iter()
            .try_for_each(|one| rig.system.cluster.pause(one))?;
        let undone = application
            .send(1, |offer| {
                offer.commit.join("; ").replace("XA COMMIT", "XA ROLLBACK")
            })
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
