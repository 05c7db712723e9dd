//! Applications that carry their votes: docs/internals/carried-votes.md.

mod application;
mod conditions;
mod lost;
mod rig;

use std::time::Duration;

use anyhow::ensure;
use triumvir_client::{CommitError, Outcome, State, prepared};
use triumvir_tests::{FIRST, Left, PARTICIPANTS, Setup, replicas, wait};

use self::application::{Application, STEPS, Step};
use self::rig::Rig;

/// Proves: whether the application dies or hangs, no row stays locked, and the transaction commits once it has its record.
/// An application that wakes up changes nothing. Each commit gets its row in the journal.
#[tokio::test(flavor = "multi_thread")]
async fn an_application_may_stop_at_each_step() -> anyhow::Result<()> {
    let Some(mut rig) = Rig::open(Setup::new()).await? else {
        return Ok(());
    };
    for (step, hangs) in STEPS
        .into_iter()
        .flat_map(|step| [(step, false), (step, true)])
    {
        let mut application = Application::at(&rig, step).await?;
        let (txn, commits) = (application.txn, step >= Step::Record);
        if !hangs {
            application.sessions.clear();
        }
        ensure!(rig.wait_end(txn).await? == commits, "{step:?}");
        if hangs {
            let went = application.go_to(Step::Commits).await;
            ensure!(
                went.is_ok() == (step == Step::Commits),
                "{step:?}: {went:?}"
            );
            application.sessions.clear();
            ensure!(
                rig.wait_end(txn).await? == commits,
                "{step:?}, after it has woken up"
            );
        }
        if commits {
            rig.system.wait_state(txn, State::Ended).await?;
            let described = rig.system.client.describe(txn).await?;
            let is_plain = described
                .branches
                .iter()
                .all(|it| it.ended_otherwise.is_empty());
            ensure!(described.carried && is_plain, "{described:?}");
            let row = format!(
                "select length(at) from triumvir_journal where txn = '{txn}' and committed"
            );
            ensure!(rig.sql(1, &row).await? == ",orders,stock,".len().to_string());
        }
        let outcome = rig.system.client.decide(txn).await?.outcome;
        ensure!(
            (outcome == Some(Outcome::Committed)) == commits,
            "{step:?}: {outcome:?}"
        );
    }
    Ok(())
}

/// Proves: without a majority, the participants finish among themselves, and keep what the application has accepted. It
/// can accept nothing after they have aborted, and the cluster agrees when it is back.
#[tokio::test(flavor = "multi_thread")]
async fn the_last_replica_finishes_what_all_have_voted_on() -> anyhow::Result<()> {
    let Some(mut rig) = Rig::open(Setup::production()).await? else {
        return Ok(());
    };
    let all = replicas();
    for step in [Step::OneVote, Step::Votes, Step::Record, Step::OneCommit] {
        let mut application = Application::at(&rig, step.min(Step::Record)).await?;
        // Usually, the leader has not asked the adapters yet.
        all.iter()
            .try_for_each(|one| rig.system.cluster.pause(one))?;
        let _ = application.go_to(step).await;
        rig.system.cluster.kill_all(&all).await?;
        rig.system.cluster.restart(&FIRST)?;
        if step == Step::OneVote {
            // The other database has no branch, and only a holder that the cluster has accepted says so.
            rig.system.start_missing()?;
        }
        let (txn, has_accepted) = (application.txn, application.has_accepted());
        let is_committed = rig.wait_end(txn).await?;
        ensure!(is_committed || !has_accepted, "{step:?}");
        ensure!(!is_committed || step >= Step::Record, "{step:?}");
        rig.system.restart_missing().await?;
        let _ = application.go_to(Step::Commits).await;
        ensure!(
            is_committed || !application.has_accepted(),
            "{step:?}: accepted after the abort"
        );
        application.sessions.clear();
        ensure!(
            rig.wait_end(txn).await? == is_committed,
            "{step:?}, after it has woken up"
        );
        let outcome = rig.system.client.decide(txn).await?.outcome;
        ensure!(
            (outcome == Some(Outcome::Committed)) == is_committed,
            "{step:?}: {outcome:?}"
        );
    }
    Ok(())
}

/// Proves: a journal that lacks the row of an open record is not taken for an old copy, if that vote was carried.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_holder_finishes_what_has_no_row() -> anyhow::Result<()> {
    let Some(mut rig) = Rig::open(Setup::production()).await? else {
        return Ok(());
    };
    let earlier = Application::at(&rig, Step::Commits).await?;
    rig.system.wait_state(earlier.txn, State::Ended).await?;
    let application = Application::at(&rig, Step::Record).await?;
    // Usually, no holder has taken its branch over yet.
    rig.system.cluster.kill_all(&replicas()).await?;
    rig.system.restart_missing().await?;
    rig.wait_end(application.txn).await?;
    let next = Application::at(&rig, Step::Commits).await?;
    ensure!(rig.wait_end(next.txn).await?);
    Ok(())
}

/// Proves: a commit in one database is finished in the other, although the cluster that had its record is lost, and no
/// journal has a row. The restore can be closed, and applications can carry their votes again.
#[tokio::test(flavor = "multi_thread")]
async fn a_restored_cluster_contradicts_no_commit() -> anyhow::Result<()> {
    let Some(mut rig) = Rig::open(Setup::production().without_encryption().default_name()).await?
    else {
        return Ok(());
    };
    let mut application = Application::at(&rig, Step::Record).await?;
    replicas()
        .iter()
        .try_for_each(|one| rig.system.cluster.pause(one))?;
    let _ = application.go_to(Step::OneCommit).await;
    application.sessions.clear();
    rig.system.lose_all(Left::Nothing, "".as_ref()).await?;
    let close = async || {
        let closed = rig
            .system
            .run(&["backup", "close", "--because", "a test"])
            .await?;
        Ok((closed.status == Some(0)).then_some(()).ok_or(closed))
    };
    rig.wait_offers().await?;
    wait("the restore to be closed", close).await?;
    ensure!(rig.wait_end(application.txn).await? || !application.has_accepted());
    rig.system.wait_new_ids().await?;
    let next = Application::at(&rig, Step::Commits).await?;
    ensure!(rig.wait_end(next.txn).await?);
    Ok(())
}

/// Proves: a hold begins only when both databases show an earlier commit, and no later one gets its record meanwhile.
/// Another request under the same id neither commits nor rolls back one of the branches alone.
#[tokio::test(flavor = "multi_thread")]
async fn a_hold_and_a_rival_see_no_half() -> anyhow::Result<()> {
    let Some(rig) = Rig::open(Setup::new()).await? else {
        return Ok(());
    };
    let (client, long) = (&rig.system.client, Duration::from_secs(60));
    let earlier = Application::at(&rig, Step::OneCommit).await?;
    let hold = client.hold(PARTICIPANTS, long).await?;
    ensure!(rig.is_applied_at(0, earlier.txn).await? && rig.is_applied_at(1, earlier.txn).await?);
    let mut later = Application::at(&rig, Step::Votes).await?;
    let held = tokio::time::timeout(Duration::from_millis(500), later.go_to(Step::Record)).await;
    ensure!(
        !matches!(held, Ok(Ok(()))),
        "it has got its record during the hold"
    );
    hold.end().await?;
    let ended = later.hand_over(true).await;
    ensure!(rig.wait_end(later.txn).await? == ended.is_ok(), "{ended:?}");

    for (at, name) in PARTICIPANTS.into_iter().enumerate() {
        let mut application = Application::at(&rig, Step::Votes).await?;
        let rival = client
            .transaction()
            .id(application.txn)
            .at(name, prepared())
            .commit()
            .await;
        ensure!(rival.is_err(), "{rival:?}");
        let _ = application.go_to(Step::Commits).await;
        let ended = application.hand_over(true).await;
        ensure!(
            !matches!(ended, Err(CommitError::EndedOtherwise { .. })),
            "{ended:?}"
        );
        ensure!(
            rig.wait_end(application.txn).await? == ended.is_ok(),
            "{at}: {ended:?}"
        );
    }
    Ok(())
}
