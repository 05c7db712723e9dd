//! Data folders of a cluster in which work of every kind is unfinished. Today's program finishes it.

use std::path::Path;

use anyhow::{Context as _, ensure};
use triumvir_client::{Outcome, Transaction, TxnId, Value, add, prepared, publish, put, sql};
use triumvir_testkit::ProcessName;
use triumvir_tests::{PARTICIPANTS, System, replicas, stock};
use triumvir_wire::v1::State;

use super::recorded::{self, Network};
use super::servers::{ADAPTERS, MESSAGES, Servers};
use super::{ABORTED, ENDED, OPEN, OPEN_XID, file, sagas, setup, to_record};

/// The archives without sagas. Format 4 is that of 904c7ce. Format 5 is from its first days, and from 3045b71.
const BEFORE_SAGAS: [&str; 3] = ["format-4", "format-5", "3045b71"];
/// The later ones, without RabbitMQ and a service. 634e3262 has feature level 7, ebf3a2f2 level 10, and c0bf932b level 17.
const RELEASES: [&str; 3] = ["634e3262", "ebf3a2f2", "c0bf932b"];

/// Some have voted YES. There is no decision, so its message is never published.
const UNDECIDED: TxnId = TxnId::from_u128(0x0198_c1f0_7a55_7d2e_9c11_3f5b_0a4e_6c24);

/// A participant that an operator has removed.
const REMOVED: &str = "closed";

/// The key-value participant at which the sagas work.
const LEDGER: &str = "ledger";

/// Changes something at every participant but [`REMOVED`] and [`LEDGER`].
fn sale(system: &System, txn: TxnId) -> Transaction {
    let [orders, stock] = PARTICIPANTS;
    let [postgres, mariadb, nats, ..] = ADAPTERS;
    let insert = sql("insert into sold values (?)").param(txn.to_string());
    let transaction = system.client.transaction().id(txn);
    transaction
        .at(orders, put(txn.to_string(), "one book"))
        .at(stock, add("sold", 1))
        .at(postgres, prepared())
        .at(mariadb, insert)
        .at(nats, publish(MESSAGES, txn.to_string()))
}

/// Runs a cluster until it has unfinished work of every kind, kills it, and packs its data folders.
async fn write(archive: &Path) -> anyhow::Result<()> {
    let mut servers = Servers::start_light().await?;
    let [postgres, mariadb, nats, ..] = ADAPTERS.map(ProcessName::participant);
    let ledger = ProcessName::participant(LEDGER);
    // The first transaction passes.
    let at = |step: &str| format!("participant::before-{step}=1*off->return(kill)");
    let voted = [stock(), postgres, mariadb];
    let mut setup = setup()
        .participant(LEDGER)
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
    let mut cluster = recorded::cluster(servers.join(setup), Network::Directories).await?;
    cluster.add_slot(ProcessName::participant(REMOVED))?;
    let mut system = recorded::begin(cluster).await?;

    servers.databases.prepare_postgres(ENDED, 2000).await?;
    sale(&system, ENDED).commit().await?;
    system.wait_settled().await?;
    recorded::record_abort(&system).await?;
    let removed = system
        .run(&["participant", "remove", REMOVED, "--force"])
        .await?;
    ensure!(removed.status == Some(0), "{removed:?}");
    system
        .cluster
        .wait_exit(&ProcessName::participant(REMOVED))
        .await?;

    sagas::leave(&system.client, Some(LEDGER)).await?;

    servers.nats.kill().await?;
    servers.databases.prepare_postgres(OPEN, OPEN_XID).await?;
    sale(&system, OPEN).commit().await?;
    for process in voted.iter().chain([&triumvir_tests::orders()]) {
        system.wait_killed(process).await?;
    }
    system.freeze(&ledger).await?;
    let undecided = system.client.transaction().id(UNDECIDED);
    let undecided = undecided
        .at(ADAPTERS[2], publish(MESSAGES, "never"))
        .at(LEDGER, put("never", 1));
    let asked = tokio::spawn(undecided.commit());
    system.wait_vote(UNDECIDED, ADAPTERS[2]).await?;
    system
        .cluster
        .kill_all(&[replicas(), vec![nats, ledger]].concat())
        .await?;
    asked.abort();

    recorded::pack(&system.cluster, archive)
}

/// Opens folders that [`write`] has packed, and checks that nothing is lost and everything is finished.
async fn open(archive: &Path, has_sagas: bool) -> anyhow::Result<()> {
    let servers = match has_sagas {
        true => Servers::start_light().await?,
        false => Servers::start().await?,
    };
    servers.databases.prepare_postgres(OPEN, OPEN_XID).await?;
    servers.databases.prepare_mariadb(OPEN).await?;
    let (setup, network) = match has_sagas {
        true => (setup().participant(LEDGER), Network::Directories),
        false => (setup(), Network::BeforeSagas),
    };
    let mut cluster = recorded::cluster(servers.join(setup), network).await?;
    recorded::unpack(archive, &cluster)?;
    recorded::start(&mut cluster, &[stock()]).await?;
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
    if has_sagas {
        sagas::check(&system.client, false).await?;
        sagas::finish(&system.client, Some(LEDGER)).await?;
        for (counter, wanted) in sagas::counters() {
            let found = system.value(LEDGER, &counter).await?;
            ensure!(found == Some(Value::from(wanted)), "{counter}: {found:?}");
        }
    }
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
    for release in BEFORE_SAGAS {
        let archive = file(release, "tar.gz");
        open(&archive, false).await.context(release)?;
    }
    Ok(())
}

/// Proves: it also finishes their open sagas, each step once, and still owes their commits to outside resources.
#[tokio::test(flavor = "multi_thread")]
async fn directories_with_sagas_of_a_release_open() -> anyhow::Result<()> {
    if let Some(archive) = to_record("tar.gz") {
        write(&archive).await?;
    }
    for release in RELEASES {
        open(&file(release, "tar.gz"), true)
            .await
            .context(release)?;
    }
    Ok(())
}
