//! Several replicas killed together, at chosen steps of a transaction.

use anyhow::ensure;
use triumvir_client::Mode;
use triumvir_testkit::{Cluster, ProcessName};
use triumvir_tests::{Decision, FIRST, Setup, System, replicas};
use triumvir_wire::v1::State;

/// Kills both followers before they apply a record, so that neither can report it to a participant.
fn silent_followers(setup: Setup) -> Setup {
    let points = "replica::before-pre-commit-applied=return(kill)";
    setup
        .failpoints(ProcessName::Replica(2), points)
        .failpoints(ProcessName::Replica(3), points)
}

/// Proves: if the record is only in the log of the dead leader, it may be lost. The successor
/// adopts the prepared branches and writes its own record.
///
/// Both followers are paused before the order begins. The leader proposes only while its lease is
/// valid, so the lease is longer than usual here.
#[tokio::test(flavor = "multi_thread")]
async fn leader_killed_with_the_record_in_its_own_log_alone() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::no_timeouts().election_timeout("2s", "10s")).await?;
    let (leader, followers) = system.roles().await?;
    let client = system.connect(&leader).await?;
    for follower in &followers {
        system.freeze(follower).await?;
    }
    let pending = client.begin();
    system
        .wait_state_at(&leader, pending.txn, State::Proposed)
        .await?;
    system.cluster.kill(&leader).await?;
    for follower in &followers {
        system.cluster.resume(follower)?;
    }
    let pending = system.repeat(pending);
    system.check_outcome(pending, Decision::Commit).await
}

/// Proves: if all replicas are down and all participants are prepared, the participants decide
/// among themselves. The cluster accepts their decision when it is back.
///
/// When the replicas are killed, the leader has not proposed the record. A follower that led before
/// was killed by its failpoint before it could send anything.
#[tokio::test(flavor = "multi_thread")]
async fn all_coordinators_killed_with_all_prepared() -> anyhow::Result<()> {
    let setup = silent_followers(Setup::short_timers());
    let (mut system, pending) = System::start_with_all_votes(setup, Mode::ThreePhase).await?;
    system.cluster.kill_all(&replicas()).await?;
    system.wait_unlocked().await?;
    // A fence round can only choose abort.
    assert!(!system.is_applied(pending.txn).await?);
    system.check_outcome(pending, Decision::Abort).await
}

/// Proves: one pre-committed participant is enough to commit. It commits without any coordinator
/// and reports the commit to the other participant, which never received pre-commit.
///
/// The leader dies when it receives the acknowledgement. The followers die before they apply the
/// record, so they cannot have reported it to any participant.
#[tokio::test(flavor = "multi_thread")]
async fn all_coordinators_killed_after_one_saw_pre_commit() -> anyhow::Result<()> {
    let leader = "leader::before-pre-commit=return(drop stock);leader::on-ack=return(kill)";
    let setup = silent_followers(Setup::short_timers()).failpoints(FIRST, leader);
    let mut system = System::start_with(setup).await?;
    let pending = system.connect(&FIRST).await?.begin();
    system.wait_killed(&FIRST).await?;
    // A follower that has not yet learned that the record is committed may still run.
    system.cluster.kill_all(&replicas()[1..]).await?;
    system.wait_unlocked().await?;
    assert!(system.is_applied(pending.txn).await?);
    system.check_outcome(pending, Decision::Commit).await
}

/// Proves: one participant that has not voted is enough to abort. When the other participant asks
/// for its vote, it refuses. Both then release their locks without any coordinator.
#[tokio::test(flavor = "multi_thread")]
async fn all_coordinators_killed_with_one_participant_not_yet_voted() -> anyhow::Result<()> {
    let points = "leader::before-can-commit=return(drop stock);leader::after-vote=return(kill)";
    let mut system = System::start_with(Setup::short_timers().failpoints(FIRST, points)).await?;
    let pending = system.connect(&FIRST).await?.begin();
    system.wait_killed(&FIRST).await?;
    system.cluster.kill_all(&replicas()[1..]).await?;
    system.wait_unlocked().await?;
    assert!(!system.is_applied(pending.txn).await?);
    system.check_outcome(pending, Decision::Abort).await
}

/// Proves: a leader without a majority decides nothing. When the followers are back, it finishes
/// the transaction.
#[tokio::test(flavor = "multi_thread")]
async fn both_followers_killed_and_back() -> anyhow::Result<()> {
    let (mut system, pending) =
        System::start_with_all_votes(Setup::no_timeouts(), Mode::ThreePhase).await?;
    system.cluster.kill_all(&replicas()[1..]).await?;
    system.cluster.resume(&FIRST)?;
    system.check_outcome(pending, Decision::Commit).await
}

/// Proves: a single follower decides nothing. When the others are back, a new leader adopts the
/// transaction.
#[tokio::test(flavor = "multi_thread")]
async fn leader_and_one_follower_killed_and_back() -> anyhow::Result<()> {
    let (mut system, pending) =
        System::start_with_all_votes(Setup::no_timeouts(), Mode::ThreePhase).await?;
    system.cluster.kill_all(&replicas()[..2]).await?;
    system.check_outcome(pending, Decision::Commit).await
}

/// Proves: in two-phase mode the participants stay prepared while all replicas are down, as
/// documented. The cluster finishes the transaction when it is back.
#[tokio::test(flavor = "multi_thread")]
async fn two_phase_participants_wait_for_the_coordinators() -> anyhow::Result<()> {
    let (mut system, pending) =
        System::start_with_all_votes(Setup::short_timers(), Mode::TwoPhase).await?;
    system.cluster.kill_all(&replicas()).await?;
    system.check_outcome(pending, Decision::Commit).await
}

/// Proves: a leader that restarts before the other replicas notice leads again only after an
/// election. The followers may have entries of its old term that it had not written to disk itself.
/// If it continued that term, it could write different entries at the same positions, and the
/// replicas would diverge for good.
#[tokio::test(flavor = "multi_thread")]
async fn a_quickly_restarted_leader_needs_a_new_term() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::no_timeouts()).await?;
    let (leader, followers) = system.roles().await?;
    let term = system.wait_status(&leader).await?.term;
    for follower in &followers {
        system.freeze(follower).await?;
    }
    system.cluster.kill(&leader).await?;
    system.cluster.restart(&leader)?;
    let probe = async |cluster: &mut Cluster| {
        let status = cluster.status(&leader).await;
        status.map_err(|error| error.to_string())
    };
    let back = system
        .cluster
        .wait_until("the former leader", probe)
        .await?;
    ensure!(back.leader.is_none(), "{:?} leads", back.leader);
    for follower in &followers {
        system.cluster.resume(follower)?;
    }
    system.cluster.wait_ready().await?;
    let (leader, _) = system.roles().await?;
    let status = system.wait_status(&leader).await?;
    ensure!(status.term > term, "{leader} leads in {}", status.term);
    let pending = system.begin();
    let pending = system.wait_committed(pending).await?;
    system.check_outcome(pending, Decision::Commit).await
}
