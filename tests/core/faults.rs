//! Faults of the environment: full, broken or corrupted disks, an absent participant, a lost
//! majority. A process that cannot continue logs the reason and exits. No call waits forever, and
//! no acknowledged transaction is lost.

mod absent;
mod damage;
mod disk;
mod hanging;
mod majority;
mod start;

use anyhow::ensure;
use triumvir_testkit::ProcessName;
use triumvir_tests::System;

/// Waits until a process has exited by itself. Checks that it exited with status 1 and logged this
/// error code and these words.
async fn expect_exit(
    system: &mut System,
    process: &ProcessName,
    code: &str,
    words: &str,
) -> anyhow::Result<()> {
    let status = system.cluster.wait_exit(process).await?;
    let log = system.cluster.slot(process)?.log_tail();
    ensure!(
        status.code() == Some(1),
        "{process} ended by {status}:\n{log}"
    );
    let said = log.contains(&format!("error[{code}]: ")) && log.contains(words);
    ensure!(said, "{process} does not log {code} and {words:?}:\n{log}");
    ensure!(log.contains("next: "), "{process} gives no advice:\n{log}");
    ensure!(!log.contains("panicked"), "{process} panicked:\n{log}");
    Ok(())
}
