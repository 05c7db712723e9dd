//! The matrix of docs/internals/durability.md that crashes the database. Each package confirms a commit in each of its
//! ways, and the primary is killed and started again. The programs and servers are those of `failover`,
//! and `crashes/app.rs` is the program for Rust.
//!
//! Any later write flushes the server's log, and with it the commit. So each way gets a crash of its own, which follows the
//! confirmation at once.

use std::cell::Cell;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;
use tokio::sync::Mutex;
use triumvir_client::TxnId;
use triumvir_testkit::is_mysql;
use triumvir_tests::{DEADLINE, wait};
use triumvir_wire::ids;

use super::failover::scenario::{Journal, Scenario, verbs};
use super::failover::servers::Pair;
use super::failover::{self, Program};

/// How a transaction has committed, as the cluster tells it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Way {
    WithoutCluster,
    ThroughCluster,
    CarriedVotes,
}

/// Proves: what was confirmed is there, nothing stays prepared, and the synchronous standby still follows.
#[tokio::test(flavor = "multi_thread")]
async fn postgres() -> anyhow::Result<()> {
    each_way(Pair::postgres().await?).await
}

/// Proves the same with a binary log and a semi-synchronous replica.
#[tokio::test(flavor = "multi_thread")]
async fn mariadb() -> anyhow::Result<()> {
    each_way(Pair::mariadb(Some("AFTER_SYNC")).await?).await
}

/// Proves the same for carried votes, which need MariaDB with an asynchronous replica.
#[tokio::test(flavor = "multi_thread")]
async fn carried_votes() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let mut programs = programs(&directory).await?;
    // Java carries no votes, and neither does the `Driver` of the program for asyncio.
    programs.retain(|(kind, _)| !["java", "asyncio", "pgx"].contains(kind));
    let pair = Pair::mariadb(None).await?;
    let mut scenario = Scenario::start(pair, Journal::InDatabase, &programs).await?;
    for (kind, _) in programs {
        let ran = transaction(&mut scenario, kind, "transaction", Way::CarriedVotes).await;
        ran.context(kind)?;
    }
    Ok(())
}

async fn programs(directory: &TempDir) -> anyhow::Result<Vec<Program>> {
    let mut programs = failover::programs(directory).await?;
    programs.push((
        "rust",
        vec![super::rust::program("examples/crashes").await?],
    ));
    Ok(programs)
}

async fn each_way(pair: Pair) -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let mut programs = programs(&directory).await?;
    programs.retain(|(kind, _)| *kind != "pgx" || pair.is_postgres());
    // A crash of MariaDB with a binary log would take back a one-phase commit, so the packages use the cluster there.
    let has_one_phase = pair.is_postgres() || is_mysql();
    let mut scenario = Scenario::start(pair, Journal::InDatabase, &programs).await?;
    for (kind, _) in programs {
        // The drivers for Rust hide the warnings that one-phase commits and local steps need
        // beside a synchronous standby of PostgreSQL.
        let commits_alone = kind != "rust" || !scenario.pair.is_postgres();
        for &verb in verbs(kind) {
            let way = match (kind, verb) {
                ("java", "single") => Way::WithoutCluster,
                (_, "one-phase") if commits_alone && has_one_phase => Way::WithoutCluster,
                _ => Way::ThroughCluster,
            };
            let ran = transaction(&mut scenario, kind, verb, way).await;
            ran.with_context(|| format!("{verb} of {kind}"))?;
        }
        if commits_alone {
            let ran = local_steps(&mut scenario, kind).await;
            ran.with_context(|| format!("local steps of {kind}"))?;
        }
    }
    outbox(&mut scenario).await.context("the outbox")
}

/// Crashes the server after a commit that has taken `way`.
async fn transaction(
    scenario: &mut Scenario,
    kind: &str,
    verb: &str,
    way: Way,
) -> anyhow::Result<()> {
    // After a crash, a package may take another way until it has new connections and offers. So a crash follows only a
    // commit whose predecessor has taken the right way.
    let (scenario, rounds, is_ready) = (Mutex::new(scenario), Cell::new(0), Cell::new(false));
    let name = wait(&format!("a commit {way:?}"), async || {
        let (mut scenario, round) = (scenario.lock().await, rounds.replace(rounds.get() + 1));
        let earlier = transactions(&scenario).await?;
        let name = |number| format!("{verb}-{kind}-{round}-{number}");
        let name = scenario.insist(kind, verb, name).await?;
        let crashes = is_ready.get();
        if crashes {
            crash(&mut scenario, &[]).await?;
        }
        let taken = way_since(&scenario, &earlier).await?;
        is_ready.set(taken == way && !crashes);
        Ok((taken == way && crashes).then_some(name).ok_or(taken))
    })
    .await?;
    if verb == "once" {
        // The audit would find a second row if the crash had taken back the record of the message.
        let scenario = scenario.into_inner();
        scenario.insist(kind, verb, |_| name.clone()).await?;
        scenario.audit(&[]).await?;
    }
    Ok(())
}

/// The ids of all transactions that the cluster knows, oldest first.
async fn transactions(scenario: &Scenario) -> anyhow::Result<Vec<TxnId>> {
    let listed = scenario.system.client.list(true, 1000, None).await?;
    ensure!(!listed.more, "the list is incomplete");
    let all = listed.transactions.iter();
    all.map(|one| Ok(ids::txn("txn", &one.txn)?)).collect()
}

/// The way of the last transaction that is not among the `earlier` ones.
async fn way_since(scenario: &Scenario, earlier: &[TxnId]) -> anyhow::Result<Way> {
    let all = transactions(scenario).await?;
    let Some(last) = all.into_iter().rfind(|txn| !earlier.contains(txn)) else {
        return Ok(Way::WithoutCluster);
    };
    Ok(match scenario.system.client.describe(last).await?.carried {
        true => Way::CarriedVotes,
        false => Way::ThroughCluster,
    })
}

/// The last commit is that of a step in the first saga, and that of a compensation in the second.
async fn local_steps(scenario: &mut Scenario, kind: &str) -> anyhow::Result<()> {
    for input in [true, false] {
        let (name, sagas) = (
            format!("{kind}/saga-{kind}-{input}"),
            scenario.system.client.sagas(),
        );
        sagas.start(&name, input).await?;
        let saga = sagas.wait(&name, DEADLINE).await?;
        ensure!(saga.ended_millis > 0, "{saga:?}");
        scenario.sagas.push(name);
        crash(scenario, &[]).await?;
    }
    Ok(())
}

/// Crashes the server after the commit of the rows, and after the relay's commit that deletes them.
async fn outbox(scenario: &mut Scenario) -> anyhow::Result<()> {
    scenario.write_outbox("written").await?;
    crash(scenario, &[("written", true)]).await?;
    scenario.write_outbox("relayed").await?;
    scenario
        .wait_none("select part from triumvir_outbox")
        .await?;
    crash(scenario, &[("written", true), ("relayed", true)]).await
}

async fn crash(scenario: &mut Scenario, outbox: &[(&str, bool)]) -> anyhow::Result<()> {
    scenario.pair.crash().await?;
    scenario.audit(outbox).await?;
    scenario.pair.wait_replicated().await
}
