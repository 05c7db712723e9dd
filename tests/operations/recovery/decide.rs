//! What the cluster makes sure of before a person decides a lost transaction, or closes the restore.

use std::path::Path;

use anyhow::ensure;
use triumvir_client::Mode;
use triumvir_testkit::ProcessName;
use triumvir_tests::{Left, Setup, System, orders, replicas, stock, wait};

const CLOSE: [&str; 4] = ["backup", "close", "--because", "a test"];

/// Both participants have prepared the returned transaction. Then the replicas and `also` are lost.
async fn restored(
    setup: Setup,
    mode: Mode,
    also: &[ProcessName],
    left: Left,
) -> anyhow::Result<(System, String)> {
    let setup = setup.without_encryption().default_name();
    let (mut system, pending) = System::start_with_all_votes(setup, mode).await?;
    pending.answer.abort();
    let lost = [&replicas()[..], also].concat();
    system.cluster.kill_all(&lost).await?;
    system.restore(left, Path::new("")).await?;
    Ok((system, pending.txn.to_string()))
}

fn decide<'a>(txn: &'a str, outcome: &'a str, flags: &[&'a str]) -> Vec<&'a str> {
    let line = ["backup", "decide", txn, "--as", outcome];
    [&line[..], &["--because", "a test"], flags].concat()
}

/// Repeats a command until it is refused with `words`. It must never succeed.
async fn refused(system: &System, line: &[&str], words: &str) -> anyhow::Result<()> {
    let probe = async || {
        let output = system.run(line).await?;
        output.expect_error(5, "TV0059", Some("not-applied"))?;
        Ok(output.stderr.contains(words).then_some(()).ok_or(output))
    };
    wait(words, probe).await
}

/// Repeats a command until it succeeds.
pub(crate) async fn accepted(system: &System, line: &[&str]) -> anyhow::Result<()> {
    let probe = async || {
        let output = system.run(line).await?;
        Ok((output.status == Some(0)).then_some(()).ok_or(output))
    };
    wait("the command to succeed", probe).await
}

/// Proves: a restore is not closed while something is prepared, also if no inquiry arrives, or if the participants are
/// connected and say nothing. A person can then still commit it.
#[tokio::test(flavor = "multi_thread")]
async fn silence_does_not_close_a_restore() -> anyhow::Result<()> {
    let points = "participant::before-inquiry-sent=return(drop)";
    let setup = Setup::short_timers().failpoints(orders(), points);
    let setup = setup.failpoints(stock(), points);
    let (mut system, txn) = restored(setup, Mode::TwoPhase, &[], Left::Folder).await?;
    refused(&system, &CLOSE, "still prepared").await?;
    let both = [orders(), stock()];
    for participant in &both {
        system.freeze(participant).await?;
    }
    refused(&system, &CLOSE, "connected").await?;

    system.cluster.kill_all(&both).await?;
    for participant in &both {
        system.cluster.restart(participant)?;
    }
    accepted(&system, &decide(&txn, "committed", &[])).await?;
    accepted(&system, &CLOSE).await?;
    ensure!(system.value("orders", &txn).await?.is_some());
    ensure!(system.value("stock", "book").await?.is_some());
    Ok(())
}

async fn decide_without_stock(mode: Mode, left: Left, outcome: &str) -> anyhow::Result<()> {
    let (mut system, txn) = restored(Setup::new(), mode, &[stock()], left).await?;
    let without = ["--without-missing"];
    if mode == Mode::ThreePhase {
        let commit = decide(&txn, "committed", &without);
        refused(&system, &commit, "can only be aborted").await?;
    }
    refused(&system, &decide(&txn, outcome, &[]), "may know the outcome").await?;
    accepted(&system, &decide(&txn, outcome, &without)).await?;
    system.wait_unlocked_at("orders").await?;
    let is_applied = system.value("orders", &txn).await?.is_some();
    ensure!(is_applied == (outcome == "committed"));
    let audit = system.run_ok(&["cluster", "audit"]).await?.stdout;
    ensure!(audit.contains("remove stock to decide"), "{audit}");
    system.wait_finding("heuristic-outcome").await?;

    system.cluster.restart(&stock())?;
    system.wait_logged(&stock(), "TV0046").await?;
    accepted(&system, &CLOSE).await
}

/// Proves: a participant without which a person has decided is removed, and cannot come back. In three-phase mode, the
/// person can only abort.
#[tokio::test(flavor = "multi_thread")]
async fn a_missing_participant_is_removed() -> anyhow::Result<()> {
    decide_without_stock(Mode::ThreePhase, Left::Folder, "aborted").await
}

/// Proves the same for one that the restored cluster has never registered. In two-phase mode, the person can commit.
#[tokio::test(flavor = "multi_thread")]
async fn an_unregistered_participant_is_removed() -> anyhow::Result<()> {
    decide_without_stock(Mode::TwoPhase, Left::Nothing, "committed").await
}
