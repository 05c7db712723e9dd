//! A running cluster moves its participants to the ports and certificates of its replicas.

use std::time::Duration;

use anyhow::bail;
use triumvir_testkit::ProcessName;
use triumvir_tests::{Setup, binary, replicas};
use triumvir_transport::Role;

use super::{Version, earlier_binary, replace};
use crate::brokers::hosted::site::{OUTBOX, Site, table, wait_arrived};
use crate::brokers::nats::events;
use crate::brokers::outbox::broker::Broker;

/// Starts replicas whose database and relay have certificates of their own, and an adapter for `broker` apart from them.
async fn start_as_released(broker: &Broker) -> anyhow::Result<Site> {
    let mut site = Site::new(Setup::new().binary(earlier_binary().unwrap_or_else(binary))).await?;
    site.write(OUTBOX)?;
    let (cluster, file) = (&mut site.system.cluster, site.file.to_string_lossy());
    cluster.issue(Role::Participant, "orders")?;
    cluster.issue(Role::Client, "orders-outbox")?;
    for id in 1..=3 {
        cluster.set_command(
            &ProcessName::Replica(id),
            ["server", "--config", &file, "--replica", &id.to_string()],
        )?;
    }
    let (url, journal, first) = (
        broker.url(),
        site.server.url("postgres"),
        cluster.addresses()[0],
    );
    let adapter = format!(
        "participant nats --cluster testkit --name events --url {url} --journal {journal} --replicas {first}"
    );
    cluster.add_slot(events())?;
    cluster.set_command(&events(), adapter.split(' '))?;
    site.system.restart_missing().await?;
    Ok(site)
}

/// Proves: messages that wait in the journal of the broker's adapter and in the outbox arrive once and in order, after
/// docs/compatibility/deployments.md has left three processes with one file and three certificates.
#[tokio::test(flavor = "multi_thread")]
async fn participants_move_into_the_replicas_while_messages_wait() -> anyhow::Result<()> {
    let mut broker = Broker::nats(Duration::from_millis(100)).await?;
    let mut site = start_as_released(&broker).await?;
    let mut sent = vec!["before".to_owned(), "in the journal".to_owned()];
    site.insert(&sent[0]).await?;
    wait_arrived(&broker, &mut Vec::new(), &["before"]).await?;
    site.wait_for("select count(*) from triumvir_outbox", "0")
        .await?;
    let Broker::Nats(nats) = &mut broker else {
        bail!("another broker")
    };
    nats.kill().await?;
    site.insert(&sent[1]).await?;
    site.wait_for("select count(*) from triumvir_outbox", "0")
        .await?;

    let mut roll = async |site: &mut Site| {
        for replica in replicas() {
            replace(&mut site.system, &replica, Version::Later).await?;
            let data = sent.len().to_string();
            site.insert(&data).await?;
            sent.push(data);
            site.system.cluster.wait_ready().await?;
        }
        anyhow::Ok(())
    };
    roll(&mut site).await?;
    site.write(&(table("events", "nats", &nats.url()) + OUTBOX))?;
    let cluster = &mut site.system.cluster;
    cluster.terminate(&events())?;
    cluster.wait_exit(&events()).await?;
    cluster.remove_slot(&events())?;
    for (role, name) in [
        (Role::Participant, "orders"),
        (Role::Participant, "events"),
        (Role::Client, "orders-outbox"),
    ] {
        std::fs::remove_dir_all(cluster.issue(role, name)?)?;
    }
    for replica in replicas() {
        cluster.set_command(
            &replica,
            ["server", "--config", &site.file.to_string_lossy()],
        )?;
    }
    roll(&mut site).await?;

    nats.restart().await?;
    site.holder("orders").await?;
    site.holder("events").await?;
    site.wait_for("select count(*) from triumvir_outbox", "0")
        .await?;
    site.system.wait_none_listed("events").await?;
    let sent: Vec<_> = sent.iter().map(String::as_str).collect();
    wait_arrived(&broker, &mut Vec::new(), &sent).await
}
