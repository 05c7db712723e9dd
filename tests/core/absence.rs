//! Processes that are down for a while. In one test, a replica is down for so long that the others
//! have deleted the log entries it needs. In another, each replica is restarted in turn under load.
//! In others, a participant is down while transactions wait for it, or clients give up.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use futures::future;
use tokio::time::timeout;
use triumvir_client::{CommitError, Outcome, TxnId, Value, add, get, put};
use triumvir_testkit::Cluster;
use triumvir_tests::{
    Decision, FIRST, Load, PARTICIPANTS, Setup, System, orders, replicas, stock, wait,
};
use triumvir_wire::v1::cluster_client::ClusterClient;
use triumvir_wire::v1::{StatusRequest, TransactionDescription};

/// Entries between two snapshots.
const SNAPSHOT_EVERY: u64 = 20;
/// Log entries that are kept before a snapshot.
const KEPT: u64 = 5;
/// How many outcomes the replicas keep.
const OUTCOMES_MAX: u64 = 200;
/// The size of a value that transactions read. Participants keep it with the outcome, so outcomes that are
/// never forgotten would soon take more memory than everything else.
const RESULT: usize = 32 << 10;
/// Clients that commit at the same time.
const CLIENTS: u64 = 8;
/// Commits that the absent participant has applied without confirming them. Of one more, it has seen
/// only can-commit.
const UNCONFIRMED: u64 = 3;

/// Proves: a follower that needs log entries which no longer exist gets a snapshot. It then knows
/// the outcomes that were decided while it was down, and can report them without the other
/// replicas.
#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_was_away_for_long_gets_a_snapshot() -> anyhow::Result<()> {
    let every = SNAPSHOT_EVERY.to_string();
    let kept = KEPT.to_string();
    let flags = [
        "--raft-snapshot-every-entries",
        &every,
        "--raft-kept-entries",
        &kept,
    ];
    let mut system = System::start_with(Setup::no_timeouts().replicas_with(&flags)).await?;
    let (leader, followers) = system.roles().await?;
    let away = &followers[0];
    let seen = system.wait_status(away).await?.last_log;
    system.cluster.kill(away).await?;
    let pending = system.begin();
    let pending = system.wait_committed(pending).await?;
    let present = [leader.clone(), followers[1].clone()];
    // After two more snapshots, the entries of the first one are deleted.
    system
        .commit_until_snapshot(&present, seen + KEPT + 2 * SNAPSHOT_EVERY)
        .await?;

    system.cluster.restart(away)?;
    system.cluster.wait_ready().await?;
    let target = system.wait_status(&leader).await?.applied;
    let probe = async |cluster: &mut Cluster| {
        let applied = cluster
            .status(away)
            .await
            .map_err(|error| error.to_string())?
            .applied;
        if applied >= target {
            Ok(())
        } else {
            Err(format!("{applied} of {target} entries"))
        }
    };
    system
        .cluster
        .wait_until("the follower to catch up", probe)
        .await?;
    system.wait_logged(away, "installed a snapshot").await?;
    system.cluster.kill_all(&present).await?;
    let report = system.outcome_at(away, pending.txn).await?;
    ensure!(
        matches!(report.outcome, Some(Outcome::Committed)),
        "{report:?}"
    );
    system.check_outcome(pending, Decision::Commit).await
}

/// Proves: restarting all replicas one after the other, the leader first, aborts no transaction,
/// and every client gets its answer.
#[tokio::test(flavor = "multi_thread")]
async fn rolling_restart_under_load_aborts_nothing() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::new().long_lock_wait()).await?;
    let load = Load::start(&system.client);
    let (leader, followers) = system.roles().await?;
    for process in [leader].into_iter().chain(followers) {
        load.wait_progress(&mut system).await?;
        system.cluster.terminate(&process)?;
        let status = system.cluster.wait_exit(&process).await?;
        ensure!(status.success(), "{process} ended by {status}");
        load.wait_progress(&mut system).await?;
        system.cluster.restart(&process)?;
        system.cluster.wait_ready().await?;
    }
    load.wait_progress(&mut system).await?;
    load.end(&system).await?;
    let mut logs = system
        .cluster
        .replicas()
        .map(|slot| std::fs::read_to_string(slot.log()));
    ensure!(
        logs.any(|log| log.is_ok_and(|log| log.contains("transferred the leadership"))),
        "no leader transferred its leadership"
    );
    drop(logs);
    let pending = system.begin();
    let pending = system.wait_committed(pending).await?;
    system.check_outcome(pending, Decision::Commit).await
}

/// Proves: the open records of an absent participant do not keep the replicas from forgetting later
/// outcomes, so neither they nor the other participant need more and more memory. When it is back, it
/// finishes all its branches, although the horizon has passed them.
#[tokio::test(flavor = "multi_thread")]
async fn an_absent_participant_does_not_hold_the_horizon_back() -> anyhow::Result<()> {
    let points = format!(
        "participant::before-committed-sent=return(drop);\
         participant::before-pre-committed-forced={UNCONFIRMED}*off->return(kill)"
    );
    let most = OUTCOMES_MAX.to_string();
    let setup = Setup::no_timeouts().long_lock_wait().replicas_with(&[
        "--outcomes-max",
        &most,
        "--history-max",
        "10",
    ]);
    let mut system = System::start_with(setup.failpoints(stock(), &points)).await?;
    for count in 0..=UNCONFIRMED {
        let order = system.client.transaction();
        let order = order.at(PARTICIPANTS[0], put(format!("order-{count}"), "one book"));
        order.at(PARTICIPANTS[1], add("sold", 1)).commit().await?;
    }
    system.wait_killed(&stock()).await?;

    let large = put("large", "x".repeat(RESULT));
    let large = system.client.transaction().at(PARTICIPANTS[0], large);
    large.commit().await?;
    for _ in 0..10 {
        // Fewer than the limit, so that there are never twice as many as allowed.
        let clients = (0..CLIENTS).map(|client| commit_others(&system, client));
        futures::future::try_join_all(clients).await?;
        wait_forgotten(&mut system).await?;
    }
    // The last of the other records may not have ended yet.
    for process in replicas() {
        let probe = async || {
            let open = system.wait_status(&process).await?.open;
            Ok((open == UNCONFIRMED + 1).then_some(()).ok_or(open))
        };
        wait("only the records of stock to be open", probe).await?;
    }

    system.cluster.restart(&stock())?;
    system.cluster.wait_ready().await?;
    system.wait_settled().await?;
    system.wait_unlocked().await?;
    let sold = system.value(PARTICIPANTS[1], "sold").await?;
    let expected = Value::from(i64::try_from(UNCONFIRMED)? + 1);
    ensure!(sold == Some(expected), "{sold:?} are sold");
    Ok(())
}

/// Commits transactions that do not name the absent participant.
async fn commit_others(system: &System, client: u64) -> anyhow::Result<()> {
    for count in 1..OUTCOMES_MAX / CLIENTS {
        let other = system
            .client
            .transaction()
            .at(PARTICIPANTS[0], get("large"));
        let other = other.at(
            PARTICIPANTS[0],
            put(format!("other-{client}"), count.to_string()),
        );
        other
            .commit()
            .await
            .context("one that does not name stock")?;
    }
    Ok(())
}

/// Waits until no replica keeps more than `OUTCOMES_MAX` outcomes, and no process more than their results.
async fn wait_forgotten(system: &mut System) -> anyhow::Result<()> {
    // The encoding of all results adds less than one more.
    let allowed = (OUTCOMES_MAX + 1) as f64 * RESULT as f64;
    let probe = async |cluster: &mut Cluster| {
        for process in replicas() {
            let status = cluster.status(&process).await;
            let ended = status.map_err(|error| error.to_string())?.ended;
            let metrics = cluster.metrics(&process).await;
            let metrics = metrics.map_err(|error| error.to_string())?;
            let kept = metrics.value("triumvir_outcomes_kept", &[]);
            if ended > OUTCOMES_MAX || kept.is_none_or(|kept| kept > OUTCOMES_MAX as f64) {
                return Err(format!("{process} keeps {ended}, its metrics say {kept:?}"));
            }
            let waiting = metrics.value("triumvir_memory_waiting_bytes", &[]);
            if waiting.is_none_or(|waiting| waiting > allowed) {
                return Err(format!("{waiting:?} bytes wait in {process}"));
            }
        }
        let metrics = cluster.metrics(&orders()).await;
        let metrics = metrics.map_err(|error| error.to_string())?;
        match metrics.value("triumvir_participant_results_kept_bytes", &[]) {
            Some(kept) if kept > 0.0 && kept <= allowed => Ok(()),
            kept => Err(format!("orders keeps {kept:?} bytes of results")),
        }
    };
    let waited_for = "outcomes to be forgotten";
    Ok(system.cluster.wait_until(waited_for, probe).await?)
}

/// Proves: operators see how a transaction came about for as long as it waits, however many end after it.
#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_transaction_keeps_its_history() -> anyhow::Result<()> {
    let points = "participant::before-pre-committed-forced=return(kill)";
    let setup = Setup::no_timeouts()
        .replicas_with(&["--history-max", "10"])
        .failpoints(stock(), points);
    let mut system = System::start_with(setup).await?;
    let mut waiting = system.begin();
    system.wait_killed(&stock()).await?;
    (&mut waiting.answer).await??;
    system
        .wait_branch(waiting.txn, PARTICIPANTS[0], "committed")
        .await?;
    let before = system.client.describe(waiting.txn).await?;
    ensure!(before.outcome.is_some(), "{before:?}");
    for count in 0..30 {
        let other = system.client.transaction();
        let other = other.at(PARTICIPANTS[0], put(format!("other-{count}"), "x"));
        other.commit().await?;
    }
    let after = system.client.describe(waiting.txn).await?;
    let branches = |of: &TransactionDescription| {
        let states = of.branches.iter().map(|branch| branch.state.clone());
        states.collect::<Vec<_>>()
    };
    ensure!(
        after.outcome == before.outcome
            && after.timeline == before.timeline
            && branches(&after) == branches(&before),
        "{before:?}\nhas become {after:?}"
    );
    Ok(())
}

/// Proves: if a client gives up many calls while a replica is stopped, only these calls end. Another call on the same
/// connection is answered.
#[tokio::test(flavor = "multi_thread")]
async fn calls_that_are_given_up_end_alone() -> anyhow::Result<()> {
    let mut system = System::start().await?;
    let client = ClusterClient::new(system.cluster.target(&FIRST)?.channel());
    let status = async || client.clone().status(StatusRequest {}).await;
    status().await?;
    system.freeze(&FIRST).await?;
    let mut patient = Box::pin(status());
    for _ in 0..50 {
        let call = future::select(&mut patient, Box::pin(status()));
        ensure!(timeout(Duration::from_millis(10), call).await.is_err());
    }
    system.cluster.resume(&FIRST)?;
    patient.await?;
    Ok(())
}

/// Proves: operators can list which transactions have failed, and why, also after all replicas were restarted.
#[tokio::test(flavor = "multi_thread")]
async fn failures_are_listed_after_a_restart() -> anyhow::Result<()> {
    let mut system = System::start().await?;
    let refused = system.client.transaction().at("orders", put("42", "books"));
    let refused = refused.at("stock", add("book", -1).min(1_000_000));
    let Err(CommitError::Aborted { txn, .. }) = refused.commit().await else {
        bail!("stock did not refuse");
    };
    wait_failed(&mut system, txn).await?;
    system.cluster.kill_all(&replicas()).await?;
    for replica in replicas() {
        system.cluster.restart(&replica)?;
    }
    system.cluster.wait_ready().await?;
    wait_failed(&mut system, txn).await
}

/// Waits until the cluster lists the failure of `txn` with its cause.
async fn wait_failed(system: &mut System, txn: TxnId) -> anyhow::Result<()> {
    let client = system.client.clone();
    let probe = async |_: &mut Cluster| {
        let listed = client.list_failed(10).await;
        let listed = listed.map_err(|error| error.to_string())?.transactions;
        let id = txn.as_u128().to_be_bytes();
        let found = listed.iter().find(|failed| failed.txn[..] == id);
        let cause = found.and_then(|failed| failed.outcome.as_ref()?.cause.as_ref());
        match cause {
            Some(cause) if cause.participant == "stock" && cause.text.contains("minimum") => Ok(()),
            other => Err(format!("{other:?}")),
        }
    };
    let waited_for = "the failure to be listed";
    Ok(system.cluster.wait_until(waited_for, probe).await?)
}

/// Proves: a commit request that comes after the cluster has given up waiting for it is a failure, and counts once. An id
/// that nobody asks to commit is none.
#[tokio::test(flavor = "multi_thread")]
async fn a_commit_request_that_comes_too_late_is_listed_as_failed() -> anyhow::Result<()> {
    let mut system = System::start().await?;
    system
        .wait_level(triumvir_wire::versions::feature_level_max())
        .await?;
    let client = &system.client;
    let [unused, late] = [(); 2].map(|()| triumvir_client::draw_txn());
    client.decide(unused).await?;
    client.decide(late).await?;
    for _ in 0..2 {
        let order = client.transaction().id(late).at("orders", put("1", "book"));
        let ended = order.commit().await;
        ensure!(
            matches!(ended, Err(CommitError::Aborted { .. })),
            "{ended:?}"
        );
    }
    wait("the failure to be listed", async || {
        let failed = client.list_failed(10).await?.transactions;
        let is_listed =
            matches!(&failed[..], [one] if one.txn == triumvir_wire::ids::txn_bytes(late));
        Ok(is_listed.then_some(()).ok_or(failed))
    })
    .await
}
