//! Real failovers of Sentinel, and servers that lose writes.

use std::collections::BTreeSet;
use std::process::Stdio;

use anyhow::ensure;
use tokio::process::{Child, Command};
use triumvir_client::publish;
use triumvir_testkit::{PortLease, Redis};
use triumvir_tests::{Setup, wait};

use super::{Adapter, Shop};

const QUICK: [&str; 2] = ["--repl-diskless-sync-delay", "0"];

struct Sentinel {
    port: String,
    _process: (Child, PortLease, tempfile::TempDir),
}

fn port(server: &Redis) -> String {
    server
        .url()
        .rsplit(':')
        .next()
        .unwrap_or_default()
        .to_owned()
}

impl Sentinel {
    /// Returns when it could promote the replica.
    async fn watch(primary: &Redis, down_after_millis: u32) -> anyhow::Result<Self> {
        let (lease, directory) = (PortLease::take()?, tempfile::tempdir()?);
        let (own, file) = (
            lease.address().port(),
            directory.path().join("sentinel.conf"),
        );
        let settings = format!(
            "port {own}\nbind 127.0.0.1\nsentinel monitor main 127.0.0.1 {} 1\n\
             sentinel down-after-milliseconds main {down_after_millis}\n",
            port(primary)
        );
        std::fs::write(&file, settings)?;
        let mut process = Command::new("redis-server");
        process.arg(file).arg("--sentinel").current_dir(&directory);
        let process = process.stdout(Stdio::null()).kill_on_drop(true).spawn()?;
        let sentinel = Self {
            port: own.to_string(),
            _process: (process, lease, directory),
        };
        sentinel
            .wait_for("replicas", "master-link-status\nok\n")
            .await?;
        Ok(sentinel)
    }

    async fn wait_for(&self, command: &str, words: &str) -> anyhow::Result<()> {
        wait(words, async || {
            let mut client = Command::new("redis-cli");
            client.args(["-p", &self.port, "sentinel", command, "main"]);
            let answer = String::from_utf8(client.output().await?.stdout)?;
            Ok(answer.contains(words).then_some(()).ok_or(answer))
        })
        .await
    }
}

async fn pair() -> anyhow::Result<(Redis, Redis)> {
    let primary = Redis::start(&QUICK).await?;
    let follows = ["--replicaof", "127.0.0.1", &port(&primary)];
    let replica = Redis::start(&[&QUICK[..], &follows].concat()).await?;
    wait("the replica", async || {
        let info = primary.command(&["info", "replication"]).await?;
        Ok(info.contains("state=online").then_some(()).ok_or(info))
    })
    .await?;
    Ok((primary, replica))
}

/// Pushes jobs before, during and after a failover. The new primary must have each once and in order.
async fn fail_over(is_planned: bool) -> anyhow::Result<()> {
    let (mut primary, replica) = pair().await?;
    let sentinel = Sentinel::watch(&primary, if is_planned { 30_000 } else { 5000 }).await?;
    // Nothing listens at the first address.
    let absent = PortLease::take()?;
    let url = format!(
        "redis+sentinel://{},127.0.0.1:{}/main?db=3",
        absent.address(),
        sentinel.port
    );
    let adapter = Adapter::start(Setup::new().one_replica(), url).await?;
    let mut jobs = Vec::new();
    let mut push = async || {
        jobs.push(jobs.len().to_string());
        adapter
            .publish(&[publish("list:jobs", &jobs[jobs.len() - 1])])
            .await
    };
    push().await?;
    adapter.drain().await?;
    let failover = async {
        match is_planned {
            true => sentinel.wait_for("failover", "OK").await?,
            false => primary.kill().await?,
        }
        sentinel
            .wait_for("get-master-addr-by-name", &port(&replica))
            .await
    };
    let mut failover = std::pin::pin!(tokio::time::timeout(triumvir_tests::DEADLINE, failover));
    loop {
        let (pushed, done) = tokio::join!(push(), futures::future::poll_immediate(&mut failover));
        pushed?;
        if let Some(done) = done {
            break done??;
        }
    }
    for _ in 0..10 {
        push().await?;
    }
    adapter.drain().await?;
    replica.command(&["swapdb", "0", "3"]).await?;
    let found = replica.command(&["rpop", "jobs", "1000000"]).await?;
    let lost = || &BTreeSet::from_iter(jobs.iter().map(String::as_str)) - &found.lines().collect();
    ensure!(found == jobs.join("\n"), "lost: {:?}; {found:?}", lost());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_planned_failover_loses_nothing() -> anyhow::Result<()> {
    fail_over(true).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_adapter_follows_sentinel_after_a_crash() -> anyhow::Result<()> {
    fail_over(false).await
}

/// Proves: a server without AOF is a warning, and the writes that it then loses are a finding, also for the next process.
#[tokio::test(flavor = "multi_thread")]
async fn lost_writes_are_a_finding() -> anyhow::Result<()> {
    let mut shop = Shop::open(Redis::start(&[]).await?).await?;
    let wait_status = async |shop: &Shop, words: &str| {
        wait(words, async || {
            let status = shop
                .adapter
                .system
                .run(&["cluster", "status"])
                .await?
                .stdout;
            Ok(status.contains(words).then(|| status.clone()).ok_or(status))
        })
        .await
    };
    shop.write(&[publish("list:jobs", "1")]).await?;
    shop.ask("save").await?;
    shop.adapter.restart("").await?;
    shop.write(&[publish("list:jobs", "2")]).await?;
    let status = wait_status(&shop, "appendonly yes").await?;
    ensure!(!status.contains("has lost"), "{status}");
    shop.server.kill().await?;
    shop.adapter.restart("").await?;
    shop.server.restart().await?;
    wait_status(&shop, "has lost the messages that it confirmed").await?;
    shop.write(&[publish("list:jobs", "3")]).await?;
    shop.expect("lrange jobs 0 9", "3 1").await
}

/// Proves: an idle adapter leaves a primary that hangs, although no batch fails there. A vote on a new list needs that.
#[tokio::test(flavor = "multi_thread")]
async fn an_idle_adapter_leaves_a_silent_primary() -> anyhow::Result<()> {
    let (primary, replica) = pair().await?;
    let sentinel = Sentinel::watch(&primary, 5000).await?;
    let url = format!("redis+sentinel://127.0.0.1:{}/main", sentinel.port);
    let adapter = Adapter::start(Setup::new().one_replica(), url).await?;
    adapter.publish(&[publish("list:old", "1")]).await?;
    adapter.drain().await?;
    primary.command(&["client", "pause", "3600000"]).await?;
    sentinel
        .wait_for("get-master-addr-by-name", &port(&replica))
        .await?;
    adapter.publish(&[publish("list:new", "2")]).await?;
    adapter.drain().await?;
    ensure!(replica.command(&["rpop", "new"]).await? == "2");
    Ok(())
}

/// Proves: a write does not count while a replica that Sentinel could promote lacks it.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_without_its_link_is_waited_for() -> anyhow::Result<()> {
    let (mut primary, replica) = pair().await?;
    let sentinel = Sentinel::watch(&primary, 5000).await?;
    let url = format!("redis+sentinel://127.0.0.1:{}/main", sentinel.port);
    let adapter = Adapter::start(Setup::new().one_replica(), url).await?;
    adapter.publish(&[publish("list:jobs", "1")]).await?;
    adapter.drain().await?;
    replica
        .command(&[
            "config",
            "set",
            "masterauth",
            "wrong",
            "masteruser",
            "nobody",
        ])
        .await?;
    primary
        .command(&["client", "kill", "type", "replica"])
        .await?;
    sentinel
        .wait_for("replicas", "master-link-status\nerr\n")
        .await?;
    adapter.publish(&[publish("list:jobs", "2")]).await?;
    wait("the primary to have it", async || {
        let length = primary.command(&["llen", "jobs"]).await?;
        Ok((length == "2").then_some(()).ok_or(length))
    })
    .await?;
    primary.kill().await?;
    adapter.drain().await?;
    ensure!(replica.command(&["rpop", "jobs", "9"]).await? == "1\n2");
    Ok(())
}
