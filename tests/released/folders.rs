//! Data folders of a cluster in which work of every kind is unfinished. Today's program finishes it.

use std::fs::File;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::Path;

use anyhow::{Context as _, ensure};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use triumvir_client::{
    Outcome, Transaction, TxnId, Value, add, expect, prepared, publish, put, request, sql,
};
use triumvir_testkit::{Cluster, PortLease, ProcessName};
use triumvir_tests::{PARTICIPANTS, Setup, System, replicas, stock, wait};
use triumvir_wire::v1::State;

use super::servers::{ADAPTERS, MESSAGES, Servers};
use super::{ABORTED, ENDED, file, setup, to_record};

/// The archives. Format 4 is that of 904c7ce. Format 5 is from its first days, and from 3045b71.
const RELEASES: [&str; 3] = ["format-4", "format-5", "3045b71"];

/// Committed, but nobody has done it: a participant is pre-committed or has only voted, or its broker is away.
const OPEN: TxnId = TxnId::from_u128(0x0198_c1f0_7a55_7d2e_9c11_3f5b_0a4e_6c23);
/// Some have voted YES. There is no decision, so its message is never published.
const UNDECIDED: TxnId = TxnId::from_u128(0x0198_c1f0_7a55_7d2e_9c11_3f5b_0a4e_6c24);

/// A participant that an operator has removed.
const REMOVED: &str = "closed";

/// The transaction id in PostgreSQL of the work for [`OPEN`]. It is in the data folder.
const OPEN_XID: u32 = 3000;

/// A cluster of which no process runs yet. The data folders of the replicas contain their addresses, so only one such
/// cluster can run at a time.
async fn cluster(setup: Setup, servers: &Servers) -> anyhow::Result<Cluster> {
    let mut cluster = servers.join(setup.without_encryption()).cluster()?;
    for (host, replica) in (1..).zip(replicas()) {
        let address = SocketAddrV4::new(Ipv4Addr::new(127, 0, 4, host), 7401);
        let lease = wait("the address of a replica", async || {
            Ok(PortLease::at(address).ok_or("it is in use"))
        });
        cluster.set_address(&replica, lease.await?)?;
    }
    Ok(cluster)
}

fn start(cluster: &mut Cluster, except: &[ProcessName]) -> anyhow::Result<()> {
    let slots = cluster.slots().iter().map(|slot| slot.name().clone());
    let processes: Vec<_> = slots.filter(|process| !except.contains(process)).collect();
    for process in processes {
        cluster.restart(&process)?;
    }
    Ok(())
}

/// Changes something at every participant that is not removed.
fn sale(system: &System, txn: TxnId) -> Transaction {
    let [orders, stock] = PARTICIPANTS;
    let [postgres, mariadb, nats, rabbitmq, service] = ADAPTERS;
    let insert = sql("insert into sold values (?)").param(txn.to_string());
    let transaction = system.client.transaction().id(txn);
    transaction
        .at(orders, put(txn.to_string(), "one book"))
        .at(stock, add("sold", 1))
        .at(postgres, prepared())
        .at(mariadb, insert)
        .at(nats, publish(MESSAGES, txn.to_string()))
        .at(rabbitmq, publish(MESSAGES, txn.to_string()))
        .at(service, request(serde_json::json!("one book")))
}

/// Runs a cluster until it has unfinished work of every kind, kills it, and packs its data folders.
async fn write(archive: &Path) -> anyhow::Result<()> {
    let mut servers = Servers::start().await?;
    let [postgres, mariadb, nats, rabbitmq, service] = ADAPTERS.map(ProcessName::participant);
    // The first transaction passes.
    let at = |step: &str| format!("participant::before-{step}=1*off->return(kill)");
    let voted = [stock(), postgres, mariadb, service];
    let mut setup = setup()
        .participants_with(&["--timers-inquire", "1h", "--timers-repeat-max", "1h"])
        .replicas_with(&[
            "--raft-snapshot-every-entries",
            "10",
            "--raft-kept-entries",
            "2",
        ])
        .failpoints(triumvir_tests::orders(), &at("ack-sent"));
    for process in &voted {
        setup = setup.failpoints(process.clone(), &at("pre-committed-forced"));
    }
    let mut cluster = cluster(setup, &servers).await?;
    cluster.add_slot(ProcessName::participant(REMOVED))?;
    start(&mut cluster, &[])?;
    cluster.wait_ready().await?;
    let mut system = System::of(cluster)?;

    servers.prepare_postgres(ENDED, 2000).await?;
    sale(&system, ENDED).commit().await?;
    system.wait_settled().await?;
    let refused = system.client.transaction().id(ABORTED);
    let refused = refused.at(PARTICIPANTS[0], expect("no-such-order", "one book"));
    ensure!(refused.commit().await.is_err());
    system.client.abort(ABORTED).await?;
    let removed = system
        .run(&["participant", "remove", REMOVED, "--force"])
        .await?;
    ensure!(removed.status == Some(0), "{removed:?}");
    system
        .cluster
        .wait_exit(&ProcessName::participant(REMOVED))
        .await?;

    servers.nats.kill().await?;
    servers.rabbitmq.kill().await?;
    servers.prepare_postgres(OPEN, OPEN_XID).await?;
    sale(&system, OPEN).commit().await?;
    for process in voted.iter().chain([&triumvir_tests::orders()]) {
        system.wait_killed(process).await?;
    }
    system.freeze(&rabbitmq).await?;
    let undecided = system.client.transaction().id(UNDECIDED);
    let undecided = undecided
        .at(ADAPTERS[2], publish(MESSAGES, "never"))
        .at(ADAPTERS[3], publish(MESSAGES, "never"));
    let asked = tokio::spawn(undecided.commit());
    system.wait_vote(UNDECIDED, ADAPTERS[2]).await?;
    system
        .cluster
        .kill_all(&[replicas(), vec![nats, rabbitmq]].concat())
        .await?;
    asked.abort();

    let mut packed = tar::Builder::new(GzEncoder::new(File::create(archive)?, Compression::best()));
    for slot in system.cluster.slots() {
        let name = slot.folder().file_name().context("it has a name")?;
        packed.append_dir_all(name, slot.folder())?;
    }
    packed.into_inner()?.finish()?;
    Ok(())
}

/// Opens folders that [`write`] has packed, and checks that nothing is lost and everything is finished.
async fn open(archive: &Path) -> anyhow::Result<()> {
    let servers = Servers::start().await?;
    servers.prepare_postgres(OPEN, OPEN_XID).await?;
    servers.prepare_mariadb(OPEN).await?;
    let mut cluster = cluster(setup(), &servers).await?;
    tar::Archive::new(GzDecoder::new(File::open(archive)?)).unpack(cluster.folder())?;
    start(&mut cluster, &[stock()])?;
    cluster.wait_ready().await?;
    let mut system = System::of(cluster)?;

    for (txn, committed) in [(ENDED, true), (ABORTED, false)] {
        let outcome = system.client.outcome(txn).await?.outcome;
        let found = outcome
            .as_ref()
            .map(|outcome| matches!(outcome, Outcome::Committed));
        ensure!(found == Some(committed), "{txn}: {outcome:?}");
    }
    let audit = system.run_ok(&["cluster", "audit"]).await?;
    ensure!(audit.stdout.contains(REMOVED), "{audit:?}");
    // `stock` is still away.
    system.wait_state(OPEN, State::Committed).await?;
    system.cluster.restart(&stock())?;
    system.cluster.wait_ready().await?;
    // The server is new. A directory that remembers its database notices that.
    system
        .wait_settled_despite(&["the database was created again"])
        .await?;
    servers.wait_sold(OPEN).await?;
    let [orders, stock] = PARTICIPANTS;
    for txn in [ENDED, OPEN] {
        let order = system.value(orders, &txn.to_string()).await?;
        ensure!(order == Some(Value::from("one book")), "{txn}: {order:?}");
    }
    let sold = system.value(stock, "sold").await?;
    ensure!(sold == Some(Value::from(2)), "{sold:?}");

    let removed = ProcessName::participant(REMOVED);
    system.cluster.add_slot(removed.clone())?;
    system.cluster.restart(&removed)?;
    system.cluster.wait_exit(&removed).await?;
    let log = system.cluster.slot(&removed)?.log_tail();
    ensure!(log.contains("TV0046"), "{log}");
    Ok(())
}

/// Proves: this program finishes what earlier releases have left in their directories.
#[tokio::test(flavor = "multi_thread")]
async fn folders_of_a_release_open() -> anyhow::Result<()> {
    if let Some(archive) = to_record("tar.gz") {
        write(&archive).await?;
    }
    for release in RELEASES {
        open(&file(release, "tar.gz")).await.context(release)?;
    }
    Ok(())
}
