//! A rollout stops at the first machine that it has made worse, and at no other.

use std::path::PathBuf;

use anyhow::ensure;
use triumvir_testkit::{Cluster, Nats, PortLease, ProcessName};
use triumvir_tests::{FIRST, PARTICIPANTS, Setup, Shop, System, replicas, wait};
use triumvir_wire::v1::Fault;

use super::{address, commits_at, inject, readiness, start, wait_finding, wait_readiness};

const THIRD: ProcessName = ProcessName::Replica(3);

async fn restart(cluster: &mut Cluster, replica: &ProcessName) -> anyhow::Result<()> {
    cluster.terminate(replica)?;
    cluster.wait_exit(replica).await?;
    Ok(cluster.restart(replica)?)
}

/// Restarts each replica with a file that has this text. Returns the files.
async fn use_files(system: &mut System, text: &str) -> anyhow::Result<Vec<PathBuf>> {
    let status = system.wait_status(&FIRST).await?;
    let members = status.members.iter();
    let members: Vec<_> = members
        .map(|one| format!("{}={}", one.replica, one.address))
        .collect();
    let mut files = Vec::new();
    for id in 1..=3 {
        let file = system.cluster.folder().join(format!("server-{id}.toml"));
        std::fs::write(&file, text)?;
        let command = [
            "server".to_owned(),
            format!("--replica={id}"),
            format!("--cluster={}", status.cluster),
            format!("--initial-cluster={}", members.join(",")),
            format!("--config={}", file.display()),
        ];
        let replica = ProcessName::Replica(id);
        system.cluster.set_command(&replica, command)?;
        restart(&mut system.cluster, &replica).await?;
        system.cluster.wait_ready().await?;
        files.push(file);
    }
    Ok(files)
}

/// Proves: a restarted follower is not ready until both the leader and the other follower have reached it, although it
/// reaches them.
#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_replica_is_not_ready_until_all_reach_it() -> anyhow::Result<()> {
    let mut system = start().await?;
    for is_leader in [true, false] {
        let (leader, followers) = system.roles().await?;
        let (moved, blind) = (
            &followers[0],
            if is_leader { &leader } else { &followers[1] },
        );
        inject(
            &system,
            blind,
            Fault::Partition,
            &[address(&system, moved)?],
        )
        .await?;
        restart(&mut system.cluster, moved).await?;
        let id = system.wait_status(blind).await?.replica;
        let words = format!("no call has arrived from replica {id}");
        let subject = moved.to_string().replace(' ', "-");
        wait_finding(&system, "replica-not-reached", &subject, &words).await?;
        wait_readiness(&system.cluster, moved, 503, &words).await?;
        wait_readiness(&system.cluster, blind, 200, "").await?;
        commits_at(&system, &leader).await?;
        restart(&mut system.cluster, blind).await?;
        system.cluster.wait_ready().await?;
    }
    Ok(())
}

/// Proves: a replica that starts with the wrong URL of a database is not ready. With the same URL it is ready while the
/// database is drained, or down for all.
#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_url_stops_a_rollout_and_an_outage_does_not() -> anyhow::Result<()> {
    let Shop {
        mut system,
        mut server,
    } = Shop::open_with(Setup::new().hosted(&PARTICIPANTS)).await?;
    system.cluster.wait_holder("stock").await?;
    system
        .cluster
        .set_database("stock", server.url_as("app", "misspelt"));
    restart(&mut system.cluster, &THIRD).await?;
    wait_finding(&system, "copy-database", "stock", "misspelt").await?;
    wait_finding(&system, "replica-copy-fails", "replica-3", "copy of stock").await?;
    wait_readiness(&system.cluster, &THIRD, 503, "copy of stock").await?;

    for order in ["drain", "resume"] {
        let ran = system.run(&["participant", order, "stock"]).await?;
        ensure!(ran.status == Some(0), "{ran:?}");
        if order == "drain" {
            wait_readiness(&system.cluster, &THIRD, 200, "").await?;
        }
    }
    server.stop().await?;
    wait_finding(&system, "no-holder", "stock", "none of its copies").await?;
    restart(&mut system.cluster, &THIRD).await?;
    for replica in replicas() {
        wait_readiness(&system.cluster, &replica, 200, "").await?;
    }
    Ok(())
}

/// Proves: the wrong URL of a broker leaves a replica ready if a reload has added it, and not after a restart. It is ready
/// again when the file is corrected.
#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_broker_counts_only_from_a_start() -> anyhow::Result<()> {
    let mut shop = Shop::open_with(Setup::new().hosted(&PARTICIPANTS)).await?;
    let (system, broker, closed) = (&mut shop.system, Nats::start().await?, PortLease::take()?);
    let files = use_files(system, "slow = '1s'\n").await?;
    let table = |url: &str| {
        format!(
            "slow = '1s'\n[participant.events]\nkind = 'nats'\nurl = '{url}'\njournal = 'orders'\n"
        )
    };
    std::fs::write(&files[0], table(&broker.url()))?;
    std::fs::write(&files[1], table(&broker.url()))?;
    wait("a holder and a standby of events", async || {
        let copies = system.wait_status(&FIRST).await?.copies;
        let mut events = copies.iter().filter(|one| one.name == "events");
        let work = events.any(|one| one.holder.is_some() && one.standbys.len() == 1);
        Ok(work.then_some(()).ok_or(copies))
    })
    .await?;
    std::fs::write(&files[2], table(&format!("nats://{}", closed.address())))?;
    wait_finding(system, "copy-store", "events", "").await?;
    let (_, why) = readiness(&system.cluster, &THIRD).await?;
    ensure!(!why.contains("events"), "{why}");

    restart(&mut system.cluster, &THIRD).await?;
    wait("the restarted copy to fail", async || {
        let findings = system.wait_status(&THIRD).await?.findings;
        let fails = findings.iter().any(|one| one.kind == "copy-store");
        Ok(fails.then_some(()).ok_or(findings))
    })
    .await?;
    wait_readiness(&system.cluster, &THIRD, 503, "copy of events").await?;
    std::fs::write(&files[2], table(&broker.url()))?;
    wait_readiness(&system.cluster, &THIRD, 200, "").await
}

/// Proves: a file that differs or cannot be reloaded is a finding about its replica, which stays ready. The finding names
/// the key, and has no secret.
#[tokio::test(flavor = "multi_thread")]
async fn files_that_differ_are_a_finding() -> anyhow::Result<()> {
    const SAME: &str = "slow = '1s'\n";
    let mut system = System::start().await?;
    let files = use_files(&mut system, SAME).await?;
    for (text, kind, words) in [
        ("slow = '2s'\n", "replica-settings-differ", "differ: slow"),
        ("slow = '2s'\n", "replica-needs-restart", "changed: slow"),
        (
            "[database.new]\nurl = 'postgres://app:sesame@",
            "replica-not-reloaded",
            "server-3.toml",
        ),
        (
            "[database.new]\nurl_file = 'missing.url'\n",
            "replica-not-reloaded",
            "new was not started",
        ),
    ] {
        std::fs::write(&files[2], text)?;
        let report = wait_finding(&system, kind, "replica-3", words).await?;
        ensure!(!report.to_string().contains("sesame"), "{report}");
        wait_readiness(&system.cluster, &THIRD, 200, "").await?;
    }
    std::fs::write(&files[2], SAME)?;
    wait("the findings to end", async || {
        let findings = system.wait_status(&THIRD).await?.findings;
        Ok(findings.is_empty().then_some(()).ok_or(findings))
    })
    .await
}
