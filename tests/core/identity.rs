//! Processes that restart without their data folder. The cluster refuses them under their old
//! identity, and accepts them when the folder is back.

mod gone_back;

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::ensure;
use tokio::process::Command;
use triumvir_testkit::{Cluster, PortLease, ProcessName, get, remove_settings};
use triumvir_tests::{DEADLINE, Decision, Setup, System, binary, replicas, stock};

/// Starts a process on an empty folder. Checks that it exits by itself and logs `why`. Returns the
/// path of its own folder, which was moved away.
async fn refused(system: &mut System, process: &ProcessName, why: &str) -> anyhow::Result<PathBuf> {
    let aside = system.move_folder_away(process)?;
    system.cluster.restart(process)?;
    let status = system.cluster.wait_exit(process).await?;
    let log = system.cluster.slot(process)?.log_tail();
    ensure!(
        status.code().is_some_and(|code| code != 0),
        "{process} ended by {status}:\n{log}"
    );
    ensure!(log.contains(why), "{process} does not log {why:?}:\n{log}");
    Ok(aside)
}

/// Proves: a replica that lost its disk, and so its votes and log entries, cannot rejoin. The
/// others continue without it.
#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_replica_is_refused_under_its_old_identity() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::no_timeouts()).await?;
    let (_, followers) = system.roles().await?;
    let lost = &followers[0];
    system.cluster.kill(lost).await?;
    let aside = refused(&mut system, lost, "must join under a new id").await?;
    let pending = system.begin();
    let pending = system.wait_committed(pending).await?;
    system.restore_folder(lost, &aside)?;
    system.check_outcome(pending, Decision::Commit).await
}

/// Proves: a replica that waits until an operator has added an id for it is alive and not ready, so that Kubernetes does
/// not restart it.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_without_an_id_is_alive_and_not_ready() -> anyhow::Result<()> {
    let [own, metrics, other] = [PortLease::take()?, PortLease::take()?, PortLease::take()?];
    let data = tempfile::tempdir()?;
    let mut server = Command::new(binary());
    remove_settings(&mut server, &[]);
    server.args(["server", "--replica", "auto", "--advertise"]);
    server.args([
        &own.address().to_string(),
        "--initial-cluster",
        &format!("1={}", other.address()),
    ]);
    server.args(["--metrics-listen", &metrics.address().to_string()]);
    server.arg("--data").arg(data.path());
    let _server = server.kill_on_drop(true).stderr(Stdio::null()).spawn()?;
    let status = async |path| {
        get(metrics.address(), path)
            .await
            .map(|answer| answer.status)
    };
    let answered = async {
        while status("/livez").await.is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(DEADLINE, answered).await?;
    ensure!(status("/livez").await? == 200 && status("/readyz").await? == 503);
    Ok(())
}

/// Proves: a replica that comes back with an old copy of its folder, made while it ran, is refused. The others continue.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_with_an_old_copy_of_its_folder_is_refused() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::no_timeouts().long_lock_wait()).await?;
    let (_, followers) = system.roles().await?;
    let restored = &followers[0];
    let pending = system.begin();
    system.wait_committed(pending).await?;
    let folder = system.cluster.slot(restored)?.folder().to_owned();
    let backup = tempfile::tempdir()?;
    system.freeze(restored).await?;
    copy_files(&folder, backup.path())?;
    system.cluster.resume(restored)?;
    for _ in 0..5 {
        let pending = system.begin();
        system.wait_committed(pending).await?;
    }
    if let ProcessName::Replica(id) = restored {
        system.wait_caught_up(*id).await?;
    }
    system.cluster.kill(restored).await?;
    copy_files(backup.path(), &folder)?;
    system.cluster.restart(restored)?;
    system.cluster.wait_exit(restored).await?;
    let log = system.cluster.slot(restored)?.log_tail();
    ensure!(log.contains("TV0020"), "{log}");
    let pending = system.begin();
    system.wait_committed(pending).await?;
    Ok(())
}

/// Lets a follower copy its folder, and go on for a while. Then all replicas are killed, and it starts on the copy without
/// the leader. `running` says whether it runs while its folder is copied.
async fn old_copy_without_the_leader(running: bool) -> anyhow::Result<()> {
    let setup = Setup::no_timeouts();
    let setup = setup.environment(
        "TRIUMVIR_LOG",
        "info,triumvir_replica::state::start_counters=trace",
    );
    let mut system = System::start_with(setup).await?;
    let (_, followers) = system.roles().await?;
    let [restored, other] = &followers[..] else {
        anyhow::bail!("not two followers: {followers:?}");
    };
    let folder = system.cluster.slot(restored)?.folder().to_owned();
    let backup = tempfile::tempdir()?;
    let log = system.cluster.slot(other)?.log().to_owned();
    let told = format!("has counted on {restored}").replace("on replica ", "on replica=");
    let heard = || {
        let log = std::fs::read_to_string(&log).unwrap_or_default();
        log.matches(&told).count()
    };
    match running {
        true => system.freeze(restored).await?,
        false => drop(system.cluster.kill(restored).await?),
    }
    copy_files(&folder, backup.path())?;
    let before = heard();
    match running {
        true => system.cluster.resume(restored)?,
        false => system.cluster.restart(restored)?,
    }
    let probe = async |_: &mut Cluster| match heard() > before + 1 {
        true => Ok(()),
        false => Err(format!("{} times", heard() - before)),
    };
    let waited_for = "the replica to count on";
    system.cluster.wait_until(waited_for, probe).await?;
    // Forces what the others have heard.
    let pending = system.begin();
    system.wait_committed(pending).await?;
    // The commit does not need the other follower.
    if let ProcessName::Replica(id) = other {
        system.wait_caught_up(*id).await?;
    }
    system.cluster.kill_all(&replicas()).await?;
    copy_files(backup.path(), &folder)?;
    system.cluster.restart(other)?;
    // While nobody answers, the copy counts on.
    system.wait_status(other).await?;
    // A supervisor starts it again and again, which changes nothing.
    for _ in 0..3 {
        system.cluster.restart(restored)?;
        system.cluster.wait_exit(restored).await?;
        let log = system.cluster.slot(restored)?.log_tail();
        ensure!(log.contains("TV0020"), "{log}");
    }
    Ok(())
}

/// Proves: an old copy of a replica's folder is refused also if the leader that has seen the newest one is gone.
#[tokio::test(flavor = "multi_thread")]
async fn an_old_copy_is_refused_without_the_leader_that_knows_it() -> anyhow::Result<()> {
    old_copy_without_the_leader(false).await
}

/// Proves the same for a copy that was made while the replica ran.
#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_a_running_replica_is_refused_without_the_leader() -> anyhow::Result<()> {
    old_copy_without_the_leader(true).await
}

/// Proves: a participant that comes back with an old copy, made while it ran, is refused, also if the leader that has
/// its answers is gone. With its newest folder it goes on.
#[tokio::test(flavor = "multi_thread")]
async fn a_participant_with_an_old_copy_of_its_folder_is_refused() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::no_timeouts().long_lock_wait()).await?;
    let pending = system.begin();
    system.wait_committed(pending).await?;
    let folder = system.cluster.slot(&stock())?.folder().to_owned();
    let (backup, newest) = (tempfile::tempdir()?, tempfile::tempdir()?);
    system.freeze(&stock()).await?;
    copy_files(&folder, backup.path())?;
    system.cluster.resume(&stock())?;
    let pending = system.begin();
    system.wait_committed(pending).await?;
    system.wait_settled().await?;
    system.cluster.kill(&stock()).await?;
    copy_files(&folder, newest.path())?;
    copy_files(backup.path(), &folder)?;
    let (leader, _) = system.roles().await?;
    system.cluster.kill(&leader).await?;
    system.cluster.restart(&stock())?;
    system.cluster.wait_exit(&stock()).await?;
    let log = system.cluster.slot(&stock())?.log_tail();
    ensure!(log.contains("TV0020"), "{log}");
    copy_files(newest.path(), &folder)?;
    system.restart_missing().await?;
    let pending = system.begin();
    system.wait_committed(pending).await?;
    system.wait_unlocked().await
}

/// Replaces the files in the folder `to`.
fn copy_files(from: &Path, to: &Path) -> anyhow::Result<()> {
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        std::fs::copy(entry.path(), to.join(entry.file_name()))?;
    }
    Ok(())
}

/// Proves: a participant that lost its disk, and so its votes, is refused. Its part of a committed
/// transaction waits until the folder is back.
#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_participant_is_refused_under_its_old_identity() -> anyhow::Result<()> {
    let points = "participant::before-ack-sent=return(kill)";
    let mut system = System::start_with(Setup::no_timeouts().failpoints(stock(), points)).await?;
    let pending = system.begin();
    system.wait_killed(&stock()).await?;
    let pending = system.wait_committed(pending).await?;
    let aside = refused(&mut system, &stock(), "TV0019").await?;
    system.restore_folder(&stock(), &aside)?;
    system.check_outcome(pending, Decision::Commit).await
}
