//! A process is killed at a step of a transaction or of a change of members, then everything is killed and all replicas are lost.

use anyhow::{Context as _, ensure};
use triumvir_testkit::ProcessName;
use triumvir_tests::{FIRST, Left, Setup, System, check_promise, share_of_steps, stock};

/// Loses everything when the process has reached the step, and checks all promises.
async fn lost_at(process: &ProcessName, point: &str, left: Left) -> anyhow::Result<()> {
    let setup = Setup::short_timers().without_encryption().default_name();
    let setup = setup.failpoints(process.clone(), point);
    let mut system = System::start_with(setup).await?;
    let backup = system.cluster.folder().join("backup");
    system
        .run_ok(&["backup", "save", &backup.display().to_string()])
        .await?;
    let mut pending = match point.contains("visible") {
        true => system.begin_awaited(),
        false => system.begin(),
    };
    system.wait_step(process, point).await?;
    system.lose_all(left, &backup).await?;

    system.wait_unlocked().await?;
    let is_applied = system.is_applied(pending.txn).await?;
    // The client repeats its call until somebody answers.
    check_promise(&(&mut pending.answer).await?, is_applied)?;
    let repeated = system.repeat(pending).answer.await?;
    check_promise(&repeated, is_applied).context("asked again")?;
    system.commit_next().await
}

async fn lost_at_each_step(left: Left, is_soak: bool) -> anyhow::Result<()> {
    let [usual, others] = share_of_steps(left);
    for (process, point) in if is_soak { others } else { usual } {
        let lost = lost_at(&process, &point, left).await;
        lost.with_context(|| format!("{process} at {point}"))?;
    }
    Ok(())
}

/// Proves: whatever a client was told before all was lost, or hears later, is true. No lock is left, and new transactions
/// commit. The cluster is restored from the folder of one replica.
#[tokio::test(flavor = "multi_thread")]
async fn restored_from_a_folder() -> anyhow::Result<()> {
    lost_at_each_step(Left::Folder, false).await
}

/// Proves the same for a backup from before the transaction.
#[tokio::test(flavor = "multi_thread")]
async fn restored_from_a_backup() -> anyhow::Result<()> {
    lost_at_each_step(Left::Backup, false).await
}

/// Proves the same if only the participants are left.
#[tokio::test(flavor = "multi_thread")]
async fn restored_from_nothing() -> anyhow::Result<()> {
    lost_at_each_step(Left::Nothing, false).await
}

/// Proves the same for the other combinations of a step and what is left.
#[tokio::test(flavor = "multi_thread")]
async fn soak_restored_from_each_source_at_each_step() -> anyhow::Result<()> {
    let lost = |left| lost_at_each_step(left, true);
    tokio::try_join!(lost(Left::Folder), lost(Left::Backup), lost(Left::Nothing))?;
    Ok(())
}

/// Loses everything when the leader has reached `point` in a change of members. One participant has only voted on a
/// transaction that is committed.
async fn lost_during(change: &str, point: &str, left: Left) -> anyhow::Result<()> {
    let setup = Setup::short_timers().without_encryption().default_name();
    let setup = setup.failpoints(FIRST, &format!("{point}=return(kill)"));
    let voted = "participant::before-pre-committed-forced=return(kill)";
    let mut system = System::start_with(setup.failpoints(stock(), voted)).await?;
    let backup = system.cluster.folder().join("backup");
    system
        .run_ok(&["backup", "save", &backup.display().to_string()])
        .await?;
    let member = match change {
        "add" => {
            let slot = system.cluster.add_slot(ProcessName::Replica(4))?;
            format!("4={}", slot.address())
        }
        "promote" => {
            let fourth = system.add_member(4).await?;
            system.cluster.restart(&fourth)?;
            system.cluster.wait_ready().await?;
            system.wait_caught_up(4).await?;
            "4".to_owned()
        }
        _ => "3".to_owned(),
    };
    let pending = system.begin();
    system.wait_killed(&stock()).await?;
    let committed = pending.answer.await??;
    let command = system.begin_run(&["cluster", change, &member, "--timeout", "60s"]);
    system.wait_killed(&FIRST).await?;
    command.abort();
    system.lose_all(left, &backup).await?;

    system.wait_unlocked().await?;
    ensure!(system.is_applied(committed.txn).await?, "it is not applied");
    system.commit_next().await
}

/// Proves: a cluster that is lost in the middle of a change of its members is restored like any other.
#[tokio::test(flavor = "multi_thread")]
async fn restored_during_a_change_of_members() -> anyhow::Result<()> {
    for (change, point) in [
        ("add", "leader::after-member-added"),
        ("promote", "leader::after-member-promoted"),
        ("remove", "replica::joint-members-appended"),
        ("remove", "replica::before-joint-members-applied"),
        ("remove", "leader::after-member-removed"),
    ] {
        for left in [Left::Folder, Left::Backup, Left::Nothing] {
            let lost = lost_during(change, point, left).await;
            lost.with_context(|| format!("{left:?} at {point}"))?;
        }
    }
    Ok(())
}

/// Proves the same if the disk of a participant has failed at the checkpoint of an orderly stop.
#[tokio::test(flavor = "multi_thread")]
async fn restored_after_a_failed_checkpoint() -> anyhow::Result<()> {
    let point = "storage::before-checkpoint=return(28)";
    for left in [Left::Folder, Left::Backup, Left::Nothing] {
        let setup = Setup::short_timers().without_encryption().default_name();
        let mut system = System::start_with(setup.failpoints(stock(), point)).await?;
        let backup = system.cluster.folder().join("backup");
        system
            .run_ok(&["backup", "save", &backup.display().to_string()])
            .await?;
        let committed = system.begin().answer.await??;
        system.cluster.terminate(&stock())?;
        system.cluster.wait_exit(&stock()).await?;
        system.wait_logged(&stock(), "No space left").await?;
        system.lose_all(left, &backup).await?;

        system.wait_unlocked().await?;
        let is_applied = system.is_applied(committed.txn).await?;
        ensure!(is_applied, "{left:?}: it is not applied");
        system.commit_next().await?;
    }
    Ok(())
}
