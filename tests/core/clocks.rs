//! Wrong clocks: of the leader alone, and of all replicas together. Transactions commit meanwhile and afterwards.

use std::time::{Duration, SystemTime};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use triumvir_client::{Client, Code, CommitError, TxnId, draw_txn, put};
use triumvir_testkit::{Cluster, ProcessName};
use triumvir_tests::{DEADLINE, Setup, System, replicas, wait};
use triumvir_wire::v1::{Fault, InjectRequest};

const HOUR: i64 = 3_600_000;
/// Longer than a test.
const LASTS: Duration = Duration::from_secs(600);

async fn start(flags: &[&str]) -> anyhow::Result<System> {
    let setup = Setup::clear_text()
        .long_lock_wait()
        .replicas_with(&["--allow-chaos"]);
    System::start_with(setup.replicas_with(flags)).await
}

/// Moves the clock of a replica, instead of an earlier step.
async fn step(system: &System, replica: &ProcessName, step_millis: i64) -> anyhow::Result<()> {
    let request = InjectRequest {
        fault: Fault::ClockStep.into(),
        lasts_millis: LASTS.as_millis() as u64,
        step_millis,
        ..InjectRequest::default()
    };
    let address = system.cluster.slot(replica)?.address().to_string();
    Ok(system.client.inject(&address, request).await?)
}

/// By how many milliseconds the clock of a replica is ahead.
async fn ahead(cluster: &Cluster, replica: &ProcessName) -> Result<i64, String> {
    let status = cluster.status(replica).await;
    let clock = status.map_err(|error| error.to_string())?.clock_millis;
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let now = now.map_err(|error| error.to_string())?.as_millis();
    Ok(clock as i64 - now as i64)
}

/// Waits until the clocks of all replicas are wrong, or right again.
async fn clocks_are_wrong(system: &mut System, wrong: bool) -> anyhow::Result<()> {
    let reached = async |cluster: &mut Cluster| {
        for replica in replicas() {
            let ahead = ahead(cluster, &replica).await?;
            if (ahead.abs() > HOUR / 4) != wrong {
                return Err(format!("the clock of {replica} is {ahead} ms ahead"));
            }
        }
        Ok(())
    };
    let what = format!("wrong clocks: {wrong}");
    Ok(system.cluster.wait_until(&what, reached).await?)
}

/// Puts all clocks three hours ahead. Waits until the ids of every replica show it, because each reads the clocks at
/// its own time.
async fn put_ahead(system: &mut System) -> anyhow::Result<()> {
    for replica in replicas() {
        step(system, &replica, 3 * HOUR).await?;
    }
    clocks_are_wrong(system, true).await?;
    let later = draw_txn().millis() + HOUR.unsigned_abs();
    for replica in replicas() {
        let address = system.cluster.slot(&replica)?.http_address();
        let url = format!("http://{address}/v1/transactions");
        let probe = async || {
            let begun = post(&url, &json!({})).await?;
            let digits = begun["id"].as_str().context("no id")?.replace('-', "");
            let id = TxnId::from_u128(u128::from_str_radix(&digits, 16)?);
            Ok((id.millis() > later).then_some(()).ok_or(id))
        };
        wait("new ids to be ahead", probe).await?;
    }
    Ok(())
}

/// Sets all clocks right. Waits until every replica has applied the last horizon, on which its ids depend.
async fn set_back(system: &mut System) -> anyhow::Result<()> {
    for replica in replicas() {
        step(system, &replica, 0).await?;
    }
    clocks_are_wrong(system, false).await?;
    let (leader, _) = system.roles().await?;
    for replica in replicas() {
        let probe = async || {
            let applied = system.wait_status(&replica).await?.applied;
            let last = system.wait_status(&leader).await?.last_log;
            Ok((applied >= last).then_some(()).ok_or((applied, last)))
        };
        wait("the log to be applied", probe).await?;
    }
    Ok(())
}

async fn post(url: &str, body: &Value) -> anyhow::Result<Value> {
    let request = triumvir_tests::http::client().post(url);
    let request = request.header("content-type", "application/json");
    let text = request.body(body.to_string()).send().await?.text().await?;
    serde_json::from_str(&text).with_context(|| text.clone())
}

/// Commits a transaction with a new id of each replica.
async fn commits_with_new_ids(system: &System) -> anyhow::Result<()> {
    for replica in replicas() {
        let address = system.cluster.slot(&replica)?.http_address();
        let url = format!("http://{address}/v1/transactions");
        let begun = post(&url, &json!({})).await?;
        let id = begun["id"].as_str().context("no id")?;
        let put = json!({"put": {"key": "a", "value": "b"}});
        let parts = json!({"parts": [{"at": "stock", "operations": [put]}]});
        let answer = post(&format!("{url}/{id}/commit"), &parts).await?;
        ensure!(answer["outcome"] == "committed", "{replica}: {answer}");
    }
    Ok(())
}

/// Proves: if the clock of the leader is slow by half an hour, transactions commit, and the others name it.
#[tokio::test(flavor = "multi_thread")]
async fn a_slow_clock_of_the_leader_stops_nothing() -> anyhow::Result<()> {
    let mut system = start(&[]).await?;
    let (leader, followers) = system.roles().await?;
    step(&system, &leader, -HOUR / 2).await?;
    let named = async |cluster: &mut Cluster| {
        let status = cluster.status(&followers[0]).await;
        let problems = status.map_err(|error| error.to_string())?.problems;
        let is_clock = problems
            .iter()
            .any(|one| one.problem == "clock" && ProcessName::Replica(one.replica) == leader);
        match is_clock {
            true => Ok(()),
            false => Err(format!("{problems:?}")),
        }
    };
    let what = "the wrong clock to be named";
    system.cluster.wait_until(what, named).await?;
    commits_with_new_ids(&system).await?;
    system.check_commit().await
}

/// Proves: when all clocks were three hours ahead for some seconds, the cluster accepts new ids at once, also those
/// that clients have made.
#[tokio::test(flavor = "multi_thread")]
async fn clocks_that_were_ahead_for_a_moment_leave_nothing_behind() -> anyhow::Result<()> {
    let mut system = start(&[]).await?;
    put_ahead(&mut system).await?;
    commits_with_new_ids(&system).await?;
    set_back(&mut system).await?;
    commits_with_new_ids(&system).await?;
    system.check_commit().await
}

/// Proves: when all clocks were ahead for longer than the retention time, the horizon has followed them. New ids
/// are above it nevertheless, those of the cluster and those of clients.
#[tokio::test(flavor = "multi_thread")]
async fn new_ids_are_above_the_horizon_after_the_clocks_were_set_back() -> anyhow::Result<()> {
    let mut system = start(&["--retention", "1s"]).await?;
    put_ahead(&mut system).await?;
    let client = system.client.clone();
    let expired = async |_: &mut Cluster| {
        let transaction = client.transaction().at("stock", put("a", "b"));
        match transaction.fresh_id(draw_txn()).commit().await {
            Err(CommitError::Refused(refused)) if refused.code == Code::IdExpired => Ok(()),
            other => Err(format!("{other:?}")),
        }
    };
    let what = "the horizon to follow the clocks";
    system.cluster.wait_until(what, expired).await?;
    set_back(&mut system).await?;
    commits_with_new_ids(&system).await?;
    let replicas = system
        .cluster
        .addresses()
        .into_iter()
        .map(|one| one.to_string());
    let again = Client::builder()
        .replicas(replicas)
        .timeout(DEADLINE)
        .build()?;
    again
        .transaction()
        .at("stock", put("a", "c"))
        .commit()
        .await?;
    Ok(())
}
