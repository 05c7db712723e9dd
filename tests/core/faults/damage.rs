//! Damaged data files.

use anyhow::ensure;
use triumvir_testkit::ProcessName;
use triumvir_tests::{System, stock};

use super::expect_exit;

/// The page size of the database file.
const PAGE_BYTES: usize = 4_096;

/// Damages the content of a file.
type Damage = fn(&mut Vec<u8>);

/// All kinds of damage.
const DAMAGES: [(&str, Damage); 5] = [
    ("another file is in its place", |bytes| bytes.fill(b'x')),
    ("its head is gone", |bytes| bytes[..512].fill(0)),
    ("half of it is missing", |bytes| {
        bytes.truncate(bytes.len() / 2)
    }),
    ("one bit of every page but the first is wrong", |bytes| {
        for page in bytes.chunks_mut(PAGE_BYTES).skip(1) {
            page[page.len() / 2] ^= 1;
        }
    }),
    ("all but the first page is noise", |bytes| {
        for (at, byte) in bytes.iter_mut().enumerate().skip(PAGE_BYTES) {
            *byte = ((at * 31) >> 3) as u8;
        }
    }),
];

/// Proves: a process does not start on a damaged file, whether it was stopped or killed before, and
/// it logs the reason. The other processes continue. With the original file it starts again.
#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_file_is_refused_at_the_start() -> anyhow::Result<()> {
    let mut system = System::start().await?;
    for process in [ProcessName::Replica(3), stock()] {
        for in_order in [true, false] {
            if in_order {
                system.cluster.terminate(&process)?;
                system.cluster.wait_exit(&process).await?;
            } else {
                system.cluster.kill(&process).await?;
            }
            // After an orderly stop the database file is complete. After a kill, the newest data is
            // in the write-ahead log. Noise at the end of that log is not tested: it looks like a
            // record that was never finished.
            let (name, damages) = match in_order {
                true => (FILE, &DAMAGES[..]),
                false => (LOG, &DAMAGES[..4]),
            };
            let path = system.cluster.slot(&process)?.folder().join(name);
            let whole = std::fs::read(&path)?;
            for (what, damage) in damages {
                let mut bytes = whole.clone();
                damage(&mut bytes);
                std::fs::write(&path, bytes)?;
                system.cluster.restart(&process)?;
                let refused = expect_exit(&mut system, &process, "TV0036", "damaged").await;
                ensure!(refused.is_ok(), "{name}: {what}: {refused:?}");
            }
            std::fs::write(&path, &whole)?;
            system.restart_missing().await?;
        }
    }
    system.check_commit().await
}

/// Proves: if all files of a folder are emptied, it counts as a new folder and is refused like a
/// lost disk. If only some are emptied, it is refused as damaged.
#[tokio::test(flavor = "multi_thread")]
async fn emptied_files_are_a_lost_disk() -> anyhow::Result<()> {
    let mut system = System::start().await?;
    for (process, words) in [
        (ProcessName::Replica(3), "join under a new id"),
        (stock(), "TV0019"),
    ] {
        let some: [&[&str]; 4] = [
            &[LOG],
            &[LOG, OTHER_LOG],
            &[CHANGES],
            &[FILE, LOG, OTHER_LOG],
        ];
        for emptied in some.into_iter().chain([&FILES[..]]) {
            // A process that has written nothing since its start does not need its log of changes.
            system.commit_next().await?;
            system.wait_settled().await?;
            system.cluster.kill(&process).await?;
            let folder = system.cluster.slot(&process)?.folder().to_owned();
            let kept = FILES.map(|name| (name, std::fs::read(folder.join(name))));
            for name in emptied {
                std::fs::write(folder.join(name), [])?;
            }
            system.cluster.restart(&process)?;
            let status = system.cluster.wait_exit(&process).await?;
            let log = system.cluster.slot(&process)?.log_tail();
            let words = if emptied.len() == FILES.len() {
                words
            } else {
                "TV0036"
            };
            let refused = status.code() == Some(1) && log.contains(words);
            ensure!(
                refused,
                "{process} without {emptied:?} ended by {status}:\n{log}"
            );
            for (name, content) in kept {
                std::fs::write(folder.join(name), content?)?;
            }
            system.restart_missing().await?;
        }
    }
    system.check_commit().await
}

/// The database file.
const FILE: &str = "triumvir.redb";
/// The two write-ahead log files.
const LOG: &str = "triumvir.wal-0";
const OTHER_LOG: &str = "triumvir.wal-1";
/// The log of changes.
const CHANGES: &str = "triumvir.changes";
const FILES: [&str; 4] = [FILE, LOG, OTHER_LOG, CHANGES];
