//! Disks that are full, that report an error from an fsync, or that lose the files of a running process.

use anyhow::ensure;
use triumvir_client::put;
use triumvir_testkit::{Limits, ProcessName};
use triumvir_tests::{FIRST, Load, Setup, System, replicas, stock};

use super::expect_exit;

/// After this number of forced writes, the disk of a process fails. The number is higher than what
/// the process needs for its start.
const COMMITS: u32 = 200;

/// Makes the disk of a process fail under load, with error `number` at the step `point` of a forced
/// write. Checks that no acknowledged transaction is lost. Replica 1 leads.
async fn fails(process: ProcessName, point: &str, number: u32, words: &str) -> anyhow::Result<()> {
    let points = format!("storage::{point}={COMMITS}*off->return({number})");
    let setup = Setup::no_timeouts().long_lock_wait().failpoints(FIRST, "");
    let mut system = System::start_with(setup.failpoints(process.clone(), &points)).await?;
    let load = Load::start(&system.client);
    expect_exit(&mut system, &process, "TV0035", words).await?;
    system.restart_missing().await?;
    load.wait_progress(&mut system).await?;
    load.end(&system).await?;
    system.check_commit().await
}

/// Defines two tests per process: one with a full disk, and one with a failing fsync, after which
/// the data may or may not be on disk.
macro_rules! disks {
    ($($(#[$proves:meta])* $name:ident, $process:expr;)*) => {$(
        mod $name {
            use super::*;

            $(#[$proves])*
            #[tokio::test(flavor = "multi_thread")]
            async fn full() -> anyhow::Result<()> {
                fails($process, "before-force", 28, "No space left on device").await
            }

            $(#[$proves])*
            #[tokio::test(flavor = "multi_thread")]
            async fn failing_fsync() -> anyhow::Result<()> {
                fails($process, "after-force", 5, "Input/output error").await
            }
        }
    )*};
}

disks! {
    /// Proves: the leader exits and logs the reason. Clients continue with the next leader, and the
    /// failed replica later rejoins with its data.
    disk_of_the_leader, FIRST;

    /// Proves: a follower exits and logs the reason. No other process is affected.
    disk_of_a_follower, ProcessName::Replica(2);

    /// Proves: a participant exits and logs the reason. Transactions that need it wait, and commit
    /// when it is back.
    disk_of_a_participant, stock();
}

/// Proves: a replica names the disk as the cause also if replication stops before the writer has
/// reported the failure, as on a busy machine.
#[tokio::test(flavor = "multi_thread")]
async fn the_disk_is_named_if_replication_stops_first() -> anyhow::Result<()> {
    let follower = ProcessName::Replica(2);
    let points = format!(
        "storage::after-force={COMMITS}*off->return(5);storage::before-watchers=sleep(5000)"
    );
    let setup = Setup::no_timeouts().long_lock_wait().failpoints(FIRST, "");
    let mut system = System::start_with(setup.failpoints(follower.clone(), &points)).await?;
    let load = Load::start(&system.client);
    expect_exit(&mut system, &follower, "TV0035", "Input/output error").await?;
    system.restart_missing().await?;
    load.end(&system).await
}

/// Proves: replicas whose directories are deleted confirm nothing more, because no restart would find it. They exit, and so
/// does a participant that has no work when one of its files is replaced.
#[tokio::test(flavor = "multi_thread")]
async fn a_process_without_its_data_directory_stops() -> anyhow::Result<()> {
    const WORDS: &str = "was deleted, moved or replaced";
    let mut system = System::start().await?;
    let file = system
        .cluster
        .slot(&stock())?
        .folder()
        .join("triumvir.redb");
    std::fs::copy(&file, file.with_extension("copy"))?;
    std::fs::rename(file.with_extension("copy"), file)?;
    for replica in replicas() {
        std::fs::remove_dir_all(system.cluster.slot(&replica)?.folder())?;
    }
    let client = system.client.clone();
    let sagas = client.sagas();
    let exits = async {
        for process in replicas().into_iter().chain([stock()]) {
            expect_exit(&mut system, &process, "TV0036", WORDS).await?;
        }
        Ok(())
    };
    tokio::select! {
        Ok(started) = sagas.start("order/1", 0) => anyhow::bail!("confirmed: {started:?}"),
        exited = exits => exited,
    }
}

/// The largest file on the small disk: enough for the start and for the write-ahead log.
const SMALL_BYTES: u64 = 40 << 20;
/// The size of the value that each transaction writes.
const VALUE_BYTES: usize = 500_000;

/// Proves: a participant also exits and logs the reason when it reaches a real limit on the file
/// size. The database file cannot grow, so its checkpoint fails, while the space of the write-ahead
/// log is already allocated. On a larger disk, the transaction that did not fit commits, and no
/// earlier one is lost.
#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_can_grow_no_more_ends_the_process() -> anyhow::Result<()> {
    let limits = Limits {
        file_bytes: Some(SMALL_BYTES),
        ..Limits::default()
    };
    let setup = Setup::no_timeouts().limits(stock(), limits);
    let mut system = System::start_with(setup).await?;
    let client = system.client.clone();
    // The database file grows only after the write-ahead log is full.
    let count = 2 * SMALL_BYTES as usize / VALUE_BYTES;
    let value = |n: usize| n.to_string().repeat(VALUE_BYTES / n.to_string().len());
    let filled = tokio::spawn(async move {
        for n in 0..count {
            let large = put(n.to_string(), value(n));
            client.transaction().at("stock", large).commit().await?;
        }
        anyhow::Ok(())
    });
    expect_exit(&mut system, &stock(), "TV0035", "File too large").await?;
    checkpoint_failed(&system, &stock())?;
    system.restart_missing().await?;
    filled.await??;
    for n in 0..count {
        let found = system.value("stock", &n.to_string()).await?;
        ensure!(found == Some(value(n).into()), "value {n} is wrong");
    }
    system.check_commit().await
}

/// Checks that the write to the database file is what failed.
fn checkpoint_failed(system: &System, process: &ProcessName) -> anyhow::Result<()> {
    let log = std::fs::read_to_string(system.cluster.slot(process)?.log())?;
    let words = "a checkpoint of the database file failed";
    ensure!(
        log.contains(words),
        "{process} failed in another way:\n{log}"
    );
    Ok(())
}

/// Transactions before each stop.
const COMMITS_BEFORE: usize = 20;

/// Proves: a checkpoint that fails during an orderly stop, of a replica and of a participant, is
/// logged and loses nothing. The write-ahead log has all data, and the next start uses it.
#[tokio::test(flavor = "multi_thread")]
async fn a_checkpoint_that_fails_at_the_end_loses_nothing() -> anyhow::Result<()> {
    let points = "storage::before-checkpoint=return(28)";
    let third = ProcessName::Replica(3);
    let setup = Setup::no_timeouts().failpoints(third.clone(), points);
    let mut system = System::start_with(setup.failpoints(stock(), points)).await?;
    let key = |process: &ProcessName, n: usize| format!("{n} before the end of {process}");
    let expected = [third, stock()];
    for process in &expected {
        // Too few transactions to cause a checkpoint before the stop.
        for n in 0..COMMITS_BEFORE {
            let put = put(key(process, n), n.to_string());
            let transaction = system.client.transaction().at("stock", put);
            transaction.commit().await?;
        }
        system.cluster.terminate(process)?;
        let status = system.cluster.wait_exit(process).await?;
        let log = system.cluster.slot(process)?.log_tail();
        let in_order = status.success() && !log.contains("TV0035");
        ensure!(in_order, "{process} ended by {status}:\n{log}");
        let said = log.contains("the last checkpoint of the database file failed");
        ensure!(said, "{process} does not log the failed checkpoint:\n{log}");
        system.restart_missing().await?;
    }
    for process in &expected {
        for n in 0..COMMITS_BEFORE {
            let found = system.value("stock", &key(process, n)).await?;
            ensure!(
                found == Some(n.to_string().into()),
                "{process}, {n}: {found:?}"
            );
        }
    }
    system.check_commit().await
}
