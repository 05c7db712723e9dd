//! The stream of ended transactions.

use std::collections::HashSet;

use anyhow::{Context as _, ensure};
use reqwest::{Response, StatusCode};
use serde_json::{Value, json};
use triumvir_client::draw_txn;
use triumvir_testkit::ProcessName;
use triumvir_tests::{FIRST, Load, Setup, System, replicas, wait};

use super::{commit, expect, get, order};

/// The id that stands for the time before the first commit.
const BEGINNING: &str = "00000000-0000-0000-0000-000000000000";

/// A program that follows the transactions.
struct Reader {
    response: Response,
    received: Vec<u8>,
    /// The id of the last event.
    last: Option<String>,
}

impl Reader {
    /// Connects to `replica`, and continues after the event `last`.
    async fn connect(
        system: &System,
        replica: &ProcessName,
        last: Option<String>,
    ) -> anyhow::Result<Self> {
        let address = system.cluster.slot(replica)?.http_address();
        let url = format!("http://{address}/v1/transactions/watch");
        let mut request = triumvir_tests::http::client().get(url);
        if let Some(last) = &last {
            request = request.header("Last-Event-ID", last);
        }
        let response = request.send().await?;
        ensure!(response.status() == StatusCode::OK, "{response:?}");
        Ok(Self {
            response,
            received: Vec::new(),
            last,
        })
    }

    /// The data of the next event. Fails if the connection ends.
    async fn next(&mut self) -> anyhow::Result<Value> {
        loop {
            let end = self.received.windows(2).position(|two| two == b"\n\n");
            let Some(end) = end else {
                let chunk = self.response.chunk().await?;
                self.received.extend(chunk.context("the stream has ended")?);
                continue;
            };
            let event: Vec<u8> = self.received.drain(..end + 2).collect();
            let event = String::from_utf8(event)?;
            let field = |name| event.lines().find_map(|line| line.strip_prefix(name));
            if let Some(id) = field("id: ") {
                self.last = Some(id.to_owned());
            }
            if let Some(data) = field("data: ") {
                return Ok(serde_json::from_str(data)?);
            }
        }
    }

    /// The ids of the next `count` transactions, which must be committed.
    async fn committed(&mut self, count: u64) -> anyhow::Result<Vec<String>> {
        let mut ids = Vec::new();
        for _ in 0..count {
            let event = self.next().await?;
            ensure!(event["outcome"] == "committed", "{event}");
            ensure!(event["id"].as_str() == self.last.as_deref(), "{event}");
            ids.extend(self.last.clone());
        }
        Ok(ids)
    }
}

/// Proves: a reader whose replica, the leader, was killed continues at another one. It sees every committed
/// transaction exactly once, in the order in which all replicas have them.
#[tokio::test(flavor = "multi_thread")]
async fn a_reader_continues_at_another_replica_after_the_leader_was_killed() -> anyhow::Result<()> {
    let mut system = System::start_clear_text().await?;
    let (leader, followers) = system.roles().await?;
    let mut reader = Reader::connect(&system, &leader, None).await?;
    let load = Load::start_some(&system.client, 4);
    let mut seen = reader.committed(20).await?;
    system.cluster.kill(&leader).await?;
    while let Ok(more) = reader.committed(1).await {
        seen.extend(more);
    }
    load.wait_progress(&mut system).await?;
    let mut reader = Reader::connect(&system, &followers[0], reader.last).await?;
    load.wait_progress(&mut system).await?;
    let all = load.finish().await?;
    seen.extend(reader.committed(all - seen.len() as u64).await?);
    let distinct: HashSet<_> = seen.iter().collect();
    ensure!(distinct.len() == seen.len(), "a transaction came twice");

    let beginning = Some(BEGINNING.to_owned());
    let mut other = Reader::connect(&system, &followers[1], beginning).await?;
    let again = other.committed(all).await?;
    ensure!(again == seen, "the replicas have different orders");
    Ok(())
}

/// Proves: a reader sees aborts with their cause while it is connected, and only commits when it comes back.
#[tokio::test(flavor = "multi_thread")]
async fn aborts_are_in_the_stream_only_live() -> anyhow::Result<()> {
    let system = System::start_clear_text().await?;
    let mut readers = Vec::new();
    for replica in replicas() {
        readers.push(Reader::connect(&system, &replica, None).await?);
    }
    let (refused, committed) = (draw_txn(), draw_txn());
    commit(&system, refused, &order(refused, 0)).await?;
    commit(&system, committed, &order(committed, -9)).await?;
    for reader in &mut readers {
        let events = [reader.next().await?, reader.next().await?];
        let of = |txn: String| events.iter().find(|event| event["id"] == txn);
        let abort = of(refused.to_string()).context("no abort")?;
        ensure!(abort["outcome"] == "aborted", "{abort}");
        ensure!(abort["cause"]["word"] == "minimum", "{abort}");
        let commit = of(committed.to_string()).context("no commit")?;
        ensure!(commit["outcome"] == "committed", "{commit}");
        ensure!(reader.last == Some(committed.to_string()));
    }
    let beginning = Some(BEGINNING.to_owned());
    let mut reader = Reader::connect(&system, &FIRST, beginning).await?;
    ensure!(reader.committed(1).await? == [committed.to_string()]);
    Ok(())
}

/// Proves: a stream stays open while the cluster has no leader, and goes on at the next one. A stream can also be opened
/// meanwhile.
#[tokio::test(flavor = "multi_thread")]
async fn readers_wait_while_there_is_no_leader() -> anyhow::Result<()> {
    let setup = Setup::clear_text().replicas_with(&["--call-timeout", "1s"]);
    let mut system = System::start_with(setup).await?;
    let (leader, followers) = system.roles().await?;
    let [alone, other] = [&followers[0], &followers[1]];
    let mut before = Reader::connect(&system, alone, None).await?;
    system.cluster.kill_all(&[leader, other.clone()]).await?;
    let beginning = Some(BEGINNING.to_owned());
    let mut meanwhile = Reader::connect(&system, alone, beginning).await?;
    system.restart_missing().await?;
    let order = system.begin();
    let order = system.wait_committed(order).await?;
    for reader in [&mut before, &mut meanwhile] {
        ensure!(reader.committed(1).await? == [order.txn.to_string()]);
    }

    // This replica has never known a leader.
    system.cluster.kill_all(&replicas()).await?;
    system.cluster.restart(alone)?;
    let connect = async || Ok(Reader::connect(&system, alone, Some(BEGINNING.to_owned())).await);
    let mut reader = wait("a stream", connect).await?;
    system.restart_missing().await?;
    ensure!(reader.committed(1).await? == [order.txn.to_string()]);
    Ok(())
}

/// Proves: a reader that continues after a transaction which the cluster has forgotten gets an error.
#[tokio::test(flavor = "multi_thread")]
async fn a_reader_learns_that_it_has_missed_transactions() -> anyhow::Result<()> {
    let system = System::start_clear_text().await?;
    let old = "0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c21";
    let missed = get(&system, &format!("/watch?after={old}")).await?;
    expect(&missed, 410, "no")?;
    ensure!(missed.1["code"] == json!("TV0056"), "{missed:?}");
    expect(&get(&system, "/watch?after=yesterday").await?, 400, "no")
}
