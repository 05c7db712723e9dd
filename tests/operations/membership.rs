//! Adds, promotes, removes and replaces replicas through the command line while the cluster is in
//! use.

mod interrupted;
mod moved;
mod rights;

use anyhow::ensure;
use triumvir_testkit::ProcessName;
use triumvir_tests::{Decision, FIRST, Load, Setup, System, wait};

/// Proves: a fourth replica that was added, started with the printed command and promoted takes
/// part in the majority. When one of the old replicas is dead, every commit needs the fourth
/// replica.
#[tokio::test(flavor = "multi_thread")]
async fn a_fourth_replica_is_added_and_takes_the_place_of_a_dead_one() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::no_timeouts().long_lock_wait()).await?;
    let first = system.begin();
    let first = system.wait_committed(first).await?;
    let fourth = system.add_voter(4).await?;
    system.wait_voters(&[1, 2, 3, 4]).await?;
    let (_, followers) = system.roles().await?;
    let dead = followers.into_iter().find(|process| *process != fourth);
    let dead = dead.expect("three follow");
    system.cluster.kill(&dead).await?;
    let pending = system.repeat(first);
    let pending = system.wait_committed(pending).await?;
    let load = Load::start(&system.client);
    load.wait_progress(&mut system).await?;
    load.end(&system).await?;
    system.check_outcome(pending, Decision::Commit).await
}

/// Proves: a replica that lost its disk can be replaced under a new id while the cluster runs. The
/// cluster then survives the loss of another replica. The old id is refused on an empty folder.
#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_replica_is_replaced_under_a_new_id() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::no_timeouts().long_lock_wait()).await?;
    let (leader, followers) = system.roles().await?;
    let [lost, other] = &followers[..] else {
        anyhow::bail!("not two followers: {followers:?}");
    };
    system.cluster.kill(lost).await?;
    system.cluster.wipe(lost)?;
    let pending = system.begin();
    let pending = system.wait_committed(pending).await?;
    system.remove_member(lost).await?;
    let fourth = system.add_voter(4).await?;
    system.cluster.restart(lost)?;
    system.wait_removed(lost).await?;
    system.cluster.remove_slot(lost)?;
    system.cluster.kill(other).await?;
    let load = Load::start(&system.client);
    load.wait_progress(&mut system).await?;
    load.end(&system).await?;
    system.wait_leader_among(&[leader, fourth]).await?;
    system.check_outcome(pending, Decision::Commit).await
}

/// Proves: a leader that is removed under load transfers the leadership first. No transaction is
/// aborted, lost or applied twice, and the removed process exits.
#[tokio::test(flavor = "multi_thread")]
async fn removing_the_leader_under_load_loses_nothing() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::new().long_lock_wait()).await?;
    let load = Load::start(&system.client);
    load.wait_progress(&mut system).await?;
    let (leader, followers) = system.roles().await?;
    system.remove_member(&leader).await?;
    system.wait_removed(&leader).await?;
    system.cluster.remove_slot(&leader)?;
    system.wait_leader_among(&followers).await?;
    load.wait_progress(&mut system).await?;
    system.add_voter(4).await?;
    load.wait_progress(&mut system).await?;
    load.end(&system).await?;
    let pending = system.begin();
    let pending = system.wait_committed(pending).await?;
    system.check_outcome(pending, Decision::Commit).await
}

/// Proves: a removed replica exits, and exits again after every restart. It does not disturb the
/// others, and its id cannot be reused.
#[tokio::test(flavor = "multi_thread")]
async fn a_removed_replica_that_comes_back_is_refused() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::no_timeouts()).await?;
    let (leader, followers) = system.roles().await?;
    let removed = &followers[0];
    let address = system.cluster.slot(removed)?.address();
    let ProcessName::Replica(id) = *removed else {
        anyhow::bail!("{removed} is not a replica");
    };
    system.remove_member(removed).await?;
    system.wait_removed(removed).await?;
    let term = system.wait_status(&leader).await?.term;
    system.cluster.restart(removed)?;
    system.wait_removed(removed).await?;
    system.cluster.wipe(removed)?;
    system.cluster.restart(removed)?;
    system.wait_removed(removed).await?;
    let status = system.wait_status(&leader).await?;
    ensure!(
        status.term == term
            && Some(ProcessName::Replica(status.leader.unwrap_or(0))) == Some(leader),
        "the term was {term}, and now: {status:?}"
    );
    let again = format!("{id}={address}");
    let output = system.run(&["cluster", "add", &again]).await?;
    output.expect_error(5, "TV0037", Some("not-applied"))?;
    system.remove_member(removed).await?;
    system.cluster.remove_slot(removed)?;
    let pending = system.begin();
    let pending = system.wait_committed(pending).await?;
    system.check_outcome(pending, Decision::Commit).await
}

/// Proves: a learner cannot be promoted before it has caught up, here because its process does not
/// run yet. A learner that never runs can be removed.
#[tokio::test(flavor = "multi_thread")]
async fn a_learner_is_not_promoted_too_early() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::no_timeouts()).await?;
    let fourth = system.add_member(4).await?;
    // The leader waits two election timeouts before it refuses.
    let early = ["cluster", "promote", "4", "--timeout", "60s"];
    let output = system.run(&early).await?;
    output.expect_error(5, "TV0040", Some("not-applied"))?;
    let output = system.run(&["cluster", "promote", "5"]).await?;
    output.expect_error(5, "TV0038", Some("not-applied"))?;
    let pending = system.begin();
    let pending = system.wait_committed(pending).await?;
    system.cluster.restart(&fourth)?;
    system.cluster.wait_ready().await?;
    system.promote(4).await?;
    let fifth = system.add_member(5).await?;
    system.remove_member(&fifth).await?;
    system.cluster.remove_slot(&fifth)?;
    system.wait_voters(&[1, 2, 3, 4]).await?;
    system.check_outcome(pending, Decision::Commit).await
}

/// Proves: a longer `--initial-cluster` does not let a cluster of one pass for a cluster of three.
#[tokio::test(flavor = "multi_thread")]
async fn listed_replicas_that_were_never_members_are_a_finding() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::new().one_replica()).await?;
    system.cluster.kill(&FIRST).await?;
    for id in [2, 3] {
        system.cluster.add_slot(ProcessName::Replica(id))?;
    }
    system.cluster.restart(&FIRST)?;
    wait("the finding", async || {
        let findings = system.wait_status(&FIRST).await?.findings;
        let found = findings.iter().any(|one| {
            one.kind == "replica-list-ignored" && one.critical && one.cause.contains("3=")
        });
        Ok(found.then_some(()).ok_or(findings))
    })
    .await
}
