//! A lost majority: only one replica still runs, either the leader or a follower. The error of a
//! call depends on timing, but every call must end, and its statement about the transaction must be
//! true.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use triumvir_client::{Applied, Client, Code, CommitError, Outcome, TxnId, draw_txn, put};
use triumvir_testkit::ProcessName;
use triumvir_tests::{Pending, Setup, System};

/// The deadline of calls that cannot succeed. The remaining replica must answer within it.
const SHORT: Duration = Duration::from_secs(5);
/// The same deadline for the command line.
const SHORT_FLAG: [&str; 2] = ["--timeout", "5s"];
/// The deadline of commands that need no answer at all.
const SHORTER_FLAG: [&str; 2] = ["--timeout", "2s"];
/// A call that takes longer than this hangs.
const HANGS_AFTER: Duration = Duration::from_secs(60);
/// The number of transactions that are tried at the same time.
const ATTEMPTS: usize = 8;

/// A transaction that writes the same key in both stores.
fn attempt(client: &Client, txn: TxnId) -> triumvir_client::Transaction {
    let key = format!("attempt-{txn}");
    let transaction = client.transaction().fresh_id(txn);
    transaction
        .at("orders", put(&key, 1))
        .at("stock", put(&key, 1))
}

/// Whether both stores have applied `txn`. Fails if they disagree.
async fn applied(system: &System, txn: TxnId) -> anyhow::Result<bool> {
    let key = format!("attempt-{txn}");
    let order = system.value("orders", &key).await?.is_some();
    let stock = system.value("stock", &key).await?.is_some();
    ensure!(
        order == stock,
        "only one store has applied {txn}: {order}, {stock}"
    );
    Ok(order)
}

/// Tries to commit transactions at the same time, with a short deadline. Returns those with an
/// unknown outcome, and those that were reported as not applied.
async fn try_commits(system: &System) -> anyhow::Result<(Vec<TxnId>, Vec<TxnId>)> {
    let client = system.client.with_timeout(SHORT);
    let ids: Vec<_> = (0..ATTEMPTS).map(|_| draw_txn()).collect();
    let calls = futures::future::join_all(ids.iter().map(|txn| attempt(&client, *txn).commit()));
    let answers = tokio::time::timeout(HANGS_AFTER, calls).await;
    let answers = answers.context("a call hangs")?;
    let (mut unknown, mut without_effect) = (Vec::new(), Vec::new());
    for (txn, answer) in ids.iter().zip(answers) {
        match answer {
            Err(CommitError::Unknown { last, .. }) => {
                let right = last.code == Code::OutcomeUnknown && last.applied == Applied::Unknown;
                ensure!(right, "{last:?}");
                unknown.push(*txn);
            }
            Err(CommitError::Refused(failure)) => {
                let right = failure.code == Code::NoLeader;
                ensure!(
                    right && failure.applied == Applied::NotApplied,
                    "{failure:?}"
                );
                without_effect.push(*txn);
            }
            other => bail!("an answer without a majority: {other:?}"),
        }
    }
    Ok((unknown, without_effect))
}

/// Checks that commands end without a majority, with *outcome unknown* or *no leader*.
async fn commands_end(system: &System) -> anyhow::Result<()> {
    let txn = draw_txn().to_string();
    let commit = ["commit", "--at", "orders", "put:command=1"];
    let output = system.run(&[&commit[..], &SHORT_FLAG].concat()).await?;
    match output.status {
        Some(4) => output.expect_error(4, "TV0002", Some("unknown"))?,
        _ => output.expect_error(6, "TV0001", Some("not-applied"))?,
    };
    for line in [&["abort", &txn][..], &["outcome", &txn, "--decide"]] {
        let output = system.run(&[line, &SHORT_FLAG].concat()).await?;
        let error = output.error()?;
        ensure!(output.status == Some(4), "{line:?}: {output:?}");
        ensure!(error.applied.as_deref() == Some("unknown"), "{error:?}");
    }
    let status = system
        .run(&[&["cluster", "status"], &SHORT_FLAG[..]].concat())
        .await?;
    ensure!(status.status == Some(6), "{status:?}");
    ensure!(
        status.error()?.code.as_deref() == Some("TV0001"),
        "{status:?}"
    );
    Ok(())
}

/// Call this when the majority is back. For each transaction in `unknown`, checks that repeating
/// the call returns an outcome and that both participants agree on it. Checks that no transaction
/// in `without` is applied.
async fn resolved(system: &System, unknown: &[TxnId], without: &[TxnId]) -> anyhow::Result<()> {
    for txn in unknown {
        let committed = match attempt(&system.client, *txn).commit().await {
            Ok(_) => true,
            Err(CommitError::Aborted { .. }) => false,
            other => bail!("{txn}: {other:?}"),
        };
        ensure!(applied(system, *txn).await? == committed, "{txn}");
    }
    for txn in without {
        ensure!(
            !applied(system, *txn).await?,
            "{txn} was reported as not applied"
        );
        let report = system.client.decide(*txn).await?;
        ensure!(
            matches!(report.outcome, Some(Outcome::Aborted(_))),
            "{report:?}"
        );
    }
    Ok(())
}

/// Kills two of three replicas, checks the answers, and restarts the replicas.
async fn lost(mut system: System, lost: [ProcessName; 2]) -> anyhow::Result<()> {
    system.cluster.kill_all(&lost).await?;
    // A client with a long deadline, which just waits.
    let patient: Pending = system.begin();
    let (mut unknown, mut without) = try_commits(&system).await?;
    commands_end(&system).await?;
    let (later_unknown, later_without) = try_commits(&system).await?;
    unknown.extend(later_unknown);
    without.extend(later_without);
    ensure!(!patient.answer.is_finished(), "{:?}", patient.answer.await?);

    system.restart_missing().await?;
    let patient = system.wait_committed(patient).await?;
    resolved(&system, &unknown, &without).await?;
    system
        .check_outcome(patient, triumvir_tests::Decision::Commit)
        .await
}

/// Proves: with only the leader left, every call ends in time and nothing is decided. The leader
/// continues when the others are back.
#[tokio::test(flavor = "multi_thread")]
async fn calls_end_in_time_with_only_the_leader_left() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::new()).await?;
    let (_, followers) = system.roles().await?;
    let followers: [ProcessName; 2] = followers.try_into().expect("two of three follow");
    lost(system, followers).await
}

/// Proves: with only a follower left, every call also ends in time and nothing is decided.
#[tokio::test(flavor = "multi_thread")]
async fn calls_end_in_time_with_only_a_follower_left() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::new()).await?;
    let (leader, followers) = system.roles().await?;
    lost(system, [leader, followers[0].clone()]).await
}

/// Proves: all other commands also end, and state whether anything was applied. This holds with
/// only the leader left and with only a follower left.
#[tokio::test(flavor = "multi_thread")]
async fn every_command_ends_without_a_majority() -> anyhow::Result<()> {
    for leader_stays in [true, false] {
        let mut system = System::start_with(Setup::new()).await?;
        let (leader, followers) = system.roles().await?;
        let mut lost = followers;
        if !leader_stays {
            lost[0] = leader;
        }
        system.cluster.kill_all(&lost).await?;
        let ProcessName::Replica(gone) = lost[0] else {
            unreachable!("the replicas were killed")
        };
        let (txn, gone) = (draw_txn().to_string(), gone.to_string());
        for change in [
            &["cluster", "add", "4=127.0.0.1:1"][..],
            &["cluster", "promote", &gone],
            &["cluster", "remove", &gone],
            &["participant", "remove", "stock", "--force"],
        ] {
            let output = system.run(&[change, &SHORTER_FLAG].concat()).await?;
            let error = output.error()?;
            let ends = matches!(output.status, Some(2 | 4 | 6));
            let says = matches!(error.applied.as_deref(), Some("unknown" | "not-applied"));
            ensure!(ends && says, "{change:?}: {output:?}");
        }
        for read in [&["list"][..], &["describe", &txn], &["outcome", &txn]] {
            let output = system.run(&[read, &SHORTER_FLAG].concat()).await?;
            ensure!(
                matches!(output.status, Some(0 | 4 | 6)),
                "{read:?}: {output:?}"
            );
            if output.status != Some(0) {
                output.error()?;
            }
        }
    }
    Ok(())
}

/// Proves: participants do not wait for a leader that has lost its majority. The pauses between their inquiries grow so
/// that their patience with one that answers would outlast the test.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_without_a_majority_keeps_nothing_locked() -> anyhow::Result<()> {
    let setup = Setup::new()
        .participants_with(&["--timers-inquire", "9s", "--timers-repeat-max", "1h"])
        .participants_with(&["--timers-fence", "23s"]);
    let (mut system, stock) = (System::start_with(setup).await?, triumvir_tests::stock());
    let (_, followers) = system.roles().await?;
    system.freeze(&stock).await?;
    let order = system.begin();
    system.wait_vote(order.txn, "orders").await?;
    system.cluster.kill_all(&followers).await?;
    system.cluster.resume(&stock)?;
    system.wait_unlocked().await?;
    system.restart_missing().await?;
    let order = system.wait_aborted(order).await?;
    system
        .check_outcome(order, triumvir_tests::Decision::Abort)
        .await
}
