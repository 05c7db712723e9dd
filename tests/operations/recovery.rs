//! All replicas are lost, and `triumvir backup restore` makes a new cluster. Participants finish what the lost one had
//! promised.

mod decide;
mod kept;
mod pipes;
mod steps;
mod unanswered;

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use triumvir_client::{Code, Mode, Outcome};
use triumvir_testkit::{Faults, ProcessName};
use triumvir_tests::{
    FIRST, Left, PARTICIPANTS, Setup, System, check_promise, orders, replicas, run, stock,
};

/// Between two attempts.
const PAUSE: Duration = Duration::from_millis(100);

/// Loses all replicas after a client was told *committed*. Only one participant knows that; the other one has voted.
async fn lose_and_restore(left: Left) -> anyhow::Result<()> {
    let points = "participant::before-pre-committed-forced=return(kill)";
    let setup = Setup::short_timers().without_encryption().default_name();
    let mut system = System::start_with(setup).await?;
    let folder = tempfile::tempdir()?;
    let backup = folder.path().join("backup");
    system
        .run_ok(&["backup", "save", &backup.display().to_string()])
        .await?;
    system.cluster.kill(&stock()).await?;
    let faults = Faults {
        failpoints: points.to_owned(),
        ..Faults::default()
    };
    system.cluster.set_next_faults(&stock(), faults)?;
    system.restart_missing().await?;
    let pending = system.begin();
    system.wait_killed(&stock()).await?;
    let committed = pending.answer.await??;
    system.cluster.kill_all(&replicas()).await?;

    system.restore(left, &backup).await?;
    system.cluster.restart(&stock())?;
    system.wait_unlocked().await?;
    ensure!(
        system.is_applied(committed.txn).await?,
        "{left:?}: the promise was broken"
    );
    let told = system.client.outcome(committed.txn).await;
    let aborted =
        matches!(&told, Ok(report) if matches!(report.outcome, Some(Outcome::Aborted(_))));
    ensure!(!aborted, "{left:?}: {told:?}");
    system.commit_next().await?;

    // A former replica comes back with its folder.
    let former = ProcessName::Replica(3);
    system.cluster.restart(&former)?;
    system.wait_removed(&former).await
}

/// Proves: a cluster that is restored from the folder of one replica keeps what the lost one had promised.
#[tokio::test(flavor = "multi_thread")]
async fn a_survivor_is_enough() -> anyhow::Result<()> {
    lose_and_restore(Left::Folder).await
}

/// Proves the same for a backup that knows neither the transaction nor the last start of a participant.
#[tokio::test(flavor = "multi_thread")]
async fn a_backup_is_enough() -> anyhow::Result<()> {
    lose_and_restore(Left::Backup).await
}

/// Proves the same if only the participants are left.
#[tokio::test(flavor = "multi_thread")]
async fn the_participants_are_enough() -> anyhow::Result<()> {
    lose_and_restore(Left::Nothing).await
}

/// Proves: the new folder can be the top of a volume, which is another file system than its parent and has `lost+found`.
#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_is_restored_into_a_volume() -> anyhow::Result<()> {
    let parent = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let volume = tempfile::tempdir_in("/dev/shm")?;
    let data = parent.path().join("data");
    std::os::unix::fs::symlink(volume.path(), &data)?;
    std::fs::create_dir(data.join("lost+found"))?;
    let data = data.to_string_lossy();
    let restore = "backup restore --nothing --cluster shop --replica 101=tv1:7401 --yes --data";
    let restore: Vec<_> = restore.split(' ').chain([&*data]).collect();
    let restored = run(&restore).await?;
    ensure!(restored.status == Some(0), "{restored:?}");
    let inspected = run(&["backup", "inspect", &data]).await?;
    ensure!(inspected.stdout.contains("tv1:7401"), "{inspected:?}");
    let again = run(&restore).await?;
    ensure!(again.status == Some(2), "it was overwritten: {again:?}");
    Ok(())
}

/// Proves: in two-phase mode, participants cannot end a transaction whose outcome is lost. A person sees it, decides it,
/// and closes the restore. Nothing is closed before that.
#[tokio::test(flavor = "multi_thread")]
async fn a_person_decides_what_participants_cannot() -> anyhow::Result<()> {
    let setup = Setup::short_timers().without_encryption().default_name();
    let (mut system, pending) = System::start_with_all_votes(setup, Mode::TwoPhase).await?;
    pending.answer.abort();
    system.cluster.kill_all(&replicas()).await?;
    system.restore(Left::Folder, Path::new("")).await?;
    let txn = pending.txn.to_string();
    let listed = async |system: &System| {
        let output = system
            .run(&["backup", "undecided", "--output", "json"])
            .await?;
        anyhow::Ok(output.stdout.contains(&txn))
    };
    while !listed(&system).await? {
        tokio::time::sleep(PAUSE).await;
    }
    let close = ["backup", "close", "--because", "a test"];
    let refused = system.run(&close).await?;
    refused.expect_error(5, "TV0059", Some("not-applied"))?;
    // Participants may end old transactions between two snapshots.
    let held = system.client.hold(PARTICIPANTS, Duration::MAX).await;
    ensure!(held.is_err_and(|refused| refused.code == Code::CannotHold));
    let decide = [
        "backup",
        "decide",
        &txn,
        "--as",
        "aborted",
        "--because",
        "a test",
    ];
    // A participant that is not connected yet may know the outcome.
    while system.run(&decide).await?.status != Some(0) {
        tokio::time::sleep(PAUSE).await;
    }
    system.wait_unlocked().await?;
    ensure!(!system.is_applied(pending.txn).await? && !listed(&system).await?);
    decide::accepted(&system, &close).await?;
    let told = system.client.outcome(pending.txn).await?;
    ensure!(
        matches!(told.outcome, Some(Outcome::Aborted(_))),
        "{told:?}"
    );
    let hold = system.client.hold(PARTICIPANTS, Duration::MAX).await?;
    hold.end().await?;
    let audit = system.run_ok(&["cluster", "audit"]).await?.stdout;
    for action in [
        "restore the cluster",
        "as aborted: a test",
        "close the restore",
    ] {
        ensure!(audit.contains(action), "{audit}");
    }
    Ok(())
}

/// Proves: a restore from nothing is not closed while a participant is missing that only the others remember. A client
/// that repeats a commit at this participant hears that the id has expired, not that nothing was applied.
#[tokio::test(flavor = "multi_thread")]
async fn a_restore_stays_open_until_all_are_back() -> anyhow::Result<()> {
    let setup = Setup::short_timers().without_encryption().default_name();
    let mut system = System::start_with(setup).await?;
    let mut pending = system.begin();
    (&mut pending.answer).await??;
    system.wait_settled().await?;
    let all = [&replicas()[..], &[stock()]].concat();
    system.cluster.kill_all(&all).await?;
    system.restore(Left::Nothing, Path::new("")).await?;
    check_promise(&system.repeat(pending).answer.await?, true)?;
    let close = ["backup", "close", "--because", "a test"];
    loop {
        let refused = system.run(&close).await?;
        refused.expect_error(5, "TV0059", Some("not-applied"))?;
        // At first, nobody is connected who could remember it.
        if refused.stderr.contains("stock took part before the loss") {
            break;
        }
        tokio::time::sleep(PAUSE).await;
    }
    system.cluster.restart(&stock())?;
    while system.run(&close).await?.status != Some(0) {
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

/// Proves: the folder of a key-value participant can be read without a cluster, and does not change by that. It shows
/// committed data, and says that a transaction is undecided.
#[tokio::test(flavor = "multi_thread")]
async fn key_value_data_is_read_from_a_folder() -> anyhow::Result<()> {
    let setup = Setup::short_timers().without_encryption();
    let (mut system, pending) = System::start_with_all_votes(setup, Mode::TwoPhase).await?;
    pending.answer.abort();
    // At once: a new leader would decide the transaction.
    system.cluster.kill_all(&replicas()).await?;
    let folder = system.cluster.slot(&stock())?.folder().to_owned();
    let data = folder.display().to_string();
    let scan = ["kv", "scan", "--data", &data];
    let refused = triumvir_tests::run(&scan).await?;
    ensure!(
        refused.status == Some(2) && refused.stderr.contains("--at"),
        "{refused:?}"
    );
    system.cluster.kill(&stock()).await?;
    let content = || std::fs::read(folder.join("triumvir.redb"));
    let before = content()?;
    let undecided = triumvir_tests::run(&scan).await?;
    ensure!(
        undecided.stdout.is_empty() && undecided.stderr.contains("does not know: 1"),
        "{undecided:?}"
    );
    ensure!(content()? == before, "the folder has changed");

    system.restart_missing().await?;
    system.wait_unlocked().await?;
    let is_applied = system.is_applied(pending.txn).await?;
    // A commit is visible before it is on disk.
    system.wait_settled().await?;
    system.cluster.kill(&stock()).await?;
    let get = ["kv", "get", "--data", &data, "book"];
    let got = triumvir_tests::run(&get).await?;
    let got: serde_json::Value = serde_json::from_str(&got.stdout)?;
    ensure!(
        got["participant"] == "stock" && got["values"][0]["value"].is_number() == is_applied,
        "{got}"
    );
    Ok(())
}

/// Proves: the command of the package's timer saves the state of an encrypted cluster with the certificate of a replica,
/// whether its folder or its files were copied into /etc/triumvir/tls.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_may_save_the_state() -> anyhow::Result<()> {
    let system = System::start().await?;
    let address = system.cluster.slot(&FIRST)?.address().to_string();
    let folder = system.cluster.folder().display();
    let file = format!("{folder}/backup");
    let unit = triumvir_tests::path("deploy/systemd/triumvir-backup.service");
    let unit = std::fs::read_to_string(unit)?.replace("\\\n", " ");
    let line = unit
        .lines()
        .find_map(|line| line.strip_prefix("ExecStart="));
    let line = line
        .context("no command")?
        .replace("$$", "$")
        .replace(
            "/usr/bin/triumvir",
            &triumvir_tests::binary().to_string_lossy(),
        )
        .replace("/var/lib/triumvir/cluster.backup", &file)
        .replace("127.0.0.1:7401", &address);
    // A machine of a replica has no other certificate.
    std::fs::create_dir(format!("{folder}/own"))?;
    let certificate = format!("{folder}/tls/replica-1");
    std::os::unix::fs::symlink(certificate, format!("{folder}/own/replica-1"))?;
    for tls in ["own", "own/replica-1"] {
        let line = line.replace("/etc/triumvir/tls", &format!("{folder}/{tls}"));
        let mut shell = tokio::process::Command::new("/bin/sh");
        let saved = shell.env_clear().args(["-c", &line]).output().await?;
        ensure!(saved.status.success(), "{saved:?}");
        let shown = triumvir_tests::run(&["backup", "inspect", &file]).await?;
        ensure!(shown.stdout.contains("stock"), "{shown:?}");
        std::fs::remove_file(&file)?;
    }
    Ok(())
}

/// Proves: a participant that has replaced a lost folder counts as back, although the others remember its former id.
#[tokio::test(flavor = "multi_thread")]
async fn a_restore_waits_for_no_replaced_participant() -> anyhow::Result<()> {
    let setup = Setup::short_timers().without_encryption().default_name();
    let setup = setup.participants_with(&["--replace-lost-folder"]);
    let mut system = System::start_with(setup).await?;
    system.cluster.kill(&stock()).await?;
    system.cluster.wipe(&stock())?;
    system.cluster.restart(&stock())?;
    system.cluster.wait_ready().await?;
    system.cluster.kill_all(&replicas()).await?;
    system.restore(Left::Nothing, Path::new("")).await?;
    let close = ["backup", "close", "--because", "a test"];
    // The first answers can come before both participants are back.
    system
        .wait_logged(&orders(), "the cluster was restored")
        .await?;
    system
        .wait_logged(&stock(), "the cluster was restored")
        .await?;
    while system.run(&close).await?.status != Some(0) {
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}
