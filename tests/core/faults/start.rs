//! Disks that are full when a process starts, with a new data folder or with one that contains
//! data. The process logs the reason and exits. When there is space again, it starts on the same
//! folder.

use anyhow::ensure;
use triumvir_client::put;
use triumvir_testkit::{Faults, Limits, ProcessName};
use triumvir_tests::{Setup, System, stock};

use super::expect_exit;

/// Too small for the write-ahead log, whose space is allocated first.
const NO_ROOM_BYTES: u64 = 1 << 20;
/// Smaller than the files of a process that has run, but large enough for its stderr, which is also
/// written to a file.
const LITTLE_ROOM_BYTES: u64 = 1 << 17;
/// Enough transactions, one after the other, for every log to exceed [`LITTLE_ROOM_BYTES`]. Each
/// forces at least one record in every process.
const COMMITS: usize = 300;
/// The size of each value.
const VALUE_BYTES: usize = 20_000;

/// Limits the size of files.
fn room(bytes: u64) -> Faults {
    let limits = Limits {
        file_bytes: Some(bytes),
        ..Limits::default()
    };
    Faults {
        limits,
        ..Faults::default()
    }
}

/// Simulates a full disk at this step.
fn full_at(point: &str) -> Faults {
    Faults {
        failpoints: format!("storage::{point}=return(28)"),
        ..Faults::default()
    }
}

/// The system's messages for a file above its limit and for a full disk.
const TOO_LARGE: &str = "File too large";
const NO_SPACE: &str = "No space left on device";

/// Proves: a new replica and a new participant exit and log the reason if the disk is full at any
/// step of their first start. With space, they start on the same folder under the same identity.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_folder_on_a_full_disk() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::no_timeouts()).await?;
    let replica = system.add_member(4).await?;
    let participant = ProcessName::participant("reserve");
    system.cluster.add_slot(participant.clone())?;
    for process in [&replica, &participant] {
        // Each start uses the folder as the previous start left it.
        let faults = [
            (room(NO_ROOM_BYTES), TOO_LARGE),
            (full_at("before-format"), NO_SPACE),
            (full_at("before-claim"), NO_SPACE),
            (full_at("before-force"), NO_SPACE),
        ];
        for (faults, words) in faults {
            system.cluster.set_next_faults(process, faults)?;
            system.cluster.restart(process)?;
            expect_exit(&mut system, process, "TV0035", words).await?;
        }
        system.cluster.restart(process)?;
        system.cluster.wait_ready().await?;
    }
    system.promote(4).await?;
    system.wait_voters(&[1, 2, 3, 4]).await?;
    let transaction = system.client.transaction().at("reserve", put("k", 1));
    transaction.commit().await?;
    ensure!(system.value("reserve", "k").await? == Some(1.into()));
    system.check_commit().await
}

/// Proves: a replica and a participant whose disk is full at a restart, after an orderly stop and
/// after a crash, exit and log the reason. With space again, all acknowledged data is there.
#[tokio::test(flavor = "multi_thread")]
async fn a_folder_with_data_on_a_full_disk() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::no_timeouts()).await?;
    let value = |n: usize| n.to_string().repeat(VALUE_BYTES / n.to_string().len());
    for n in 0..COMMITS {
        let transaction = system.client.transaction();
        let transaction = transaction.at("stock", put(n.to_string(), value(n)));
        transaction.commit().await?;
    }
    for process in [ProcessName::Replica(3), stock()] {
        for in_order in [true, false] {
            if in_order {
                system.cluster.terminate(&process)?;
                system.cluster.wait_exit(&process).await?;
            } else {
                system.cluster.kill(&process).await?;
            }
            let faults = [
                (room(LITTLE_ROOM_BYTES), TOO_LARGE),
                (full_at("before-force"), NO_SPACE),
            ];
            for (faults, words) in faults {
                system.cluster.set_next_faults(&process, faults)?;
                system.cluster.restart(&process)?;
                expect_exit(&mut system, &process, "TV0035", words).await?;
            }
            system.restart_missing().await?;
        }
    }
    for n in 0..COMMITS {
        let found = system.value("stock", &n.to_string()).await?;
        ensure!(found == Some(value(n).into()), "value {n} is wrong");
    }
    system.check_commit().await
}
