//! The journal's tables in PostgreSQL and in MariaDB, with the directories of their cluster. Each database has the live
//! branch of its own participant, and the outbox of a broker's. Today's program finishes them.

use std::path::Path;

use anyhow::{Context as _, ensure};
use triumvir_client::{Outcome, Transaction, TxnId, Value, add, draw_txn, prepared, publish, sql};
use triumvir_testkit::{Nats, ProcessName};
use triumvir_tests::{PARTICIPANTS, Setup, System, replicas, wait};

use super::recorded::{self, Network};
use super::servers::{DATABASES, Databases, MESSAGES, published_in_nats, start_nats};
use super::{ENDED, OPEN, OPEN_XID, dumps, file, setup, to_record};

/// Their tables have format 1, except those of c0bf932b for the participant in MariaDB, which have format 2.
const RELEASES: [&str; 3] = ["634e3262", "ebf3a2f2", "c0bf932b"];
/// The journals of this release do not remember in which database they were written.
const WITHOUT_PLACE: &str = "634e3262";

const ARCHIVE: &str = "journals.tar.gz";

/// Two participants for NATS. Their journals are in the [`DATABASES`].
const BROKERS: [&str; 2] = ["events", "mails"];

/// The unfinished work in a database: the live branches, and the messages in an outbox.
const UNFINISHED: [&str; 2] = [
    "select concat(name, ' ', count(*)) from triumvir_journal \
     where ended is null and name in ('postgres', 'mariadb') group by name",
    "select concat(name, ' ', count(*)) from triumvir_participant where part = 'messages_outbox' group by name",
];

fn join(mut setup: Setup, databases: &Databases, nats: &Nats) -> Setup {
    for ((name, url), broker) in DATABASES.into_iter().zip(databases.urls()).zip(BROKERS) {
        setup = setup.database(broker, nats.url()).journal(broker, &url);
        setup = setup.database(name, url);
    }
    setup
}

fn message(broker: &str, txn: TxnId) -> String {
    format!("{broker}:{txn}")
}

fn sale(system: &System, txn: TxnId) -> Transaction {
    let [postgres, mariadb] = DATABASES;
    let insert = sql("insert into sold values (?)").param(txn.to_string());
    let sale = system.client.transaction().id(txn);
    let sale = sale
        .at(PARTICIPANTS[1], add("sold", 1))
        .at(postgres, prepared())
        .at(mariadb, insert);
    BROKERS.into_iter().fold(sale, |sale, broker| {
        sale.at(broker, publish(MESSAGES, message(broker, txn)))
    })
}

/// Waits until the databases have exactly the unfinished work of one sale, or none.
async fn wait_unfinished(databases: &Databases, has_sale: bool) -> anyhow::Result<()> {
    let wanted = [0, 1].map(|at| match has_sale {
        true => format!("{} 1\n{} 1", DATABASES[at], BROKERS[at]),
        false => String::new(),
    });
    let in_shop = format!("use shop; {}", UNFINISHED.join(";"));
    wait(&format!("the tables to have {wanted:?}"), async || {
        let found = [
            databases.postgres.psql("postgres", &UNFINISHED).await?,
            databases.mariadb.sql(&in_shop).await?,
        ];
        Ok(if found == wanted { Ok(()) } else { Err(found) })
    })
    .await
}

/// Runs a cluster until a commit is owed to every adapter, kills it, and saves its tables and directories.
async fn write(archive: &Path) -> anyhow::Result<()> {
    let (databases, mut nats) = tokio::try_join!(Databases::start(), start_nats())?;
    let mut setup = join(setup(), &databases, &nats);
    // The copies run apart, so that a failpoint does not kill a replica. The first transaction passes.
    let point = "participant::before-commit=1*off->return(kill)";
    for name in DATABASES {
        setup = setup.journal(name, "database");
        setup = setup.failpoints(ProcessName::participant(name), point);
    }
    let cluster = recorded::cluster(setup, Network::Journals).await?;
    let mut system = recorded::begin(cluster).await?;
    let postgres = ProcessName::participant(DATABASES[0]);
    let checked = "checked the prepared transactions";
    system.wait_logged(&postgres, checked).await?;

    databases.prepare_postgres(ENDED, 2000).await?;
    sale(&system, ENDED).commit().await?;
    system.wait_settled().await?;
    wait_unfinished(&databases, false).await?;

    nats.kill().await?;
    databases.prepare_postgres(OPEN, OPEN_XID).await?;
    sale(&system, OPEN).commit().await?;
    for name in DATABASES {
        system.wait_killed(&ProcessName::participant(name)).await?;
    }
    wait_unfinished(&databases, true).await?;
    let others = [PARTICIPANTS, BROKERS].concat().into_iter();
    let running: Vec<_> = others.map(ProcessName::participant).collect();
    let running = [replicas(), running].concat();
    system.cluster.kill_all(&running).await?;

    dumps::save(&databases, archive).await?;
    recorded::pack(&system.cluster, archive)
}

/// Loads what [`write`] has saved into new servers. The replicas host the adapters of the databases.
async fn open(archive: &Path, moved: &[&str]) -> anyhow::Result<()> {
    let (databases, nats) = tokio::try_join!(Databases::start(), start_nats())?;
    dumps::load(&databases, archive).await?;
    databases.prepare_postgres(OPEN, OPEN_XID).await?;
    databases.prepare_mariadb(OPEN).await?;
    wait_unfinished(&databases, true).await?;

    let setup = join(setup(), &databases, &nats).hosted(&DATABASES);
    let cluster = recorded::cluster(setup, Network::Journals).await?;
    recorded::unpack(archive, &cluster)?;
    let mut system = System::of(cluster)?;
    // The cluster refuses a participant whose journal has lost something.
    dumps::start(&mut system, moved).await?;
    system.wait_settled().await?;
    for txn in [ENDED, OPEN] {
        let outcome = system.client.outcome(txn).await?.outcome;
        ensure!(outcome == Some(Outcome::Committed), "{txn}: {outcome:?}");
    }
    wait_sold(&databases, &nats, &[OPEN]).await?;

    for name in DATABASES {
        system.cluster.wait_holder(name).await?;
    }
    let next = draw_txn();
    databases.prepare_postgres(next, 2 * OPEN_XID).await?;
    sale(&system, next).commit().await?;
    system.wait_settled().await?;
    wait_sold(&databases, &nats, &[OPEN, next]).await?;
    let sold = system.value(PARTICIPANTS[1], "sold").await?;
    ensure!(sold == Some(Value::from(3)), "{sold:?}");
    Ok(())
}

/// Waits until nothing is unfinished, and checks that the servers have each of these sales once.
async fn wait_sold(databases: &Databases, nats: &Nats, sales: &[TxnId]) -> anyhow::Result<()> {
    wait_unfinished(databases, false).await?;
    let rows: Vec<_> = sales.iter().map(ToString::to_string).collect();
    let sold = databases.sold().await?;
    ensure!(sold == [rows.join("\n"), rows.join("\n")], "{sold:?}");
    let of = |broker| sales.iter().map(move |txn| message(broker, *txn));
    let wanted: Vec<_> = BROKERS.into_iter().flat_map(of).collect();
    let mut published = published_in_nats(&nats.url()).await?;
    published.sort();
    ensure!(published == wanted, "{published:?}");
    Ok(())
}

/// Proves: this program commits the live branches and publishes the outboxes that a release has left in the tables of a
/// journal. It goes on in the same tables.
#[tokio::test(flavor = "multi_thread")]
async fn journals_of_a_release_open() -> anyhow::Result<()> {
    if let Some(archive) = to_record(ARCHIVE) {
        write(&archive).await?;
    }
    for release in RELEASES {
        let moved: &[&str] = match release {
            WITHOUT_PLACE => &[],
            _ => &[DATABASES[0], BROKERS[0]],
        };
        open(&file(release, ARCHIVE), moved)
            .await
            .context(release)?;
    }
    Ok(())
}
