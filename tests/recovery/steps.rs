//! A process is killed at a step of a transaction, then everything is killed and all replicas are lost.

use anyhow::Context as _;
use triumvir_testkit::ProcessName;
use triumvir_tests::{Left, Setup, System, check_promise, steps};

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

async fn lost_at_each_step(left: Left) -> anyhow::Result<()> {
    for (process, point) in steps() {
        let lost = lost_at(&process, &point, left).await;
        lost.with_context(|| format!("{process} at {point}"))?;
    }
    Ok(())
}

/// Proves: whatever a client was told before all was lost, or hears later, is true. No lock is left, and new transactions
/// commit. The cluster is restored from the folder of one replica.
#[tokio::test(flavor = "multi_thread")]
async fn restored_from_a_folder() -> anyhow::Result<()> {
    lost_at_each_step(Left::Folder).await
}

/// Proves the same for a backup from before the transaction.
#[tokio::test(flavor = "multi_thread")]
async fn restored_from_a_backup() -> anyhow::Result<()> {
    lost_at_each_step(Left::Backup).await
}

/// Proves the same if only the participants are left.
#[tokio::test(flavor = "multi_thread")]
async fn restored_from_nothing() -> anyhow::Result<()> {
    lost_at_each_step(Left::Nothing).await
}
