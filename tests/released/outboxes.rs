//! The table `triumvir_outbox` in PostgreSQL and in MariaDB, with the journals and the directories of their cluster. Each has
//! a bad row, one that waits for it, a batch in flight, and rows that no relay has read: a message, a start and a signal.

use std::path::Path;

use anyhow::{Context as _, ensure};
use triumvir_client::{SagaPlan, SagaState, SagaStep};
use triumvir_testkit::{Nats, ProcessName};
use triumvir_tests::{DEADLINE, Setup, System, replicas, wait};

use super::dumps::{self, run_application};
use super::recorded::{self, Network};
use super::servers::{DATABASES, Databases, published_in_nats, start_nats};
use super::{TIME, file, setup, to_record};

const RELEASES: [&str; 2] = ["ebf3a2f2", "c0bf932b"];

const ARCHIVE: &str = "outboxes.tar.gz";

/// The participant for NATS. It has a data directory.
const EVENTS: &str = "events";
const DESTINATIONS: &str = "events,saga.order";

/// Where the relay of each of the [`DATABASES`] dies, and the stage that its batch then has in the journal.
const DEATHS: [(&str, &str); 2] = [
    ("participant::before-committed-forced", "voted"),
    ("outbox::before-delete", "committed"),
];

const ROWS: &str =
    "select concat(state, ' ', count(*)) from triumvir_outbox group by state order by 1";
const BATCHES: [&str; 2] = [
    "select convert_from(value, 'UTF8') from triumvir_participant where part = 'outbox_batches'",
    "select value from triumvir_participant where part = 'outbox_batches'",
];

fn join(databases: &Databases, nats: &Nats) -> Setup {
    let urls = DATABASES
        .map(str::to_owned)
        .into_iter()
        .zip(databases.urls());
    setup().databases(urls).database(EVENTS, nats.url())
}

/// Kills each relay in its second batch, whose messages are published all the same, adds rows, and saves the tables and directories.
async fn write(archive: &Path) -> anyhow::Result<()> {
    let (databases, nats) = tokio::try_join!(Databases::start(), start_nats())?;
    dumps::define_outbox(&databases, "table").await?;
    let mut setup = join(&databases, &nats);
    // The copies run apart, so that a failpoint does not kill a replica.
    for (name, (point, _)) in DATABASES.into_iter().zip(DEATHS) {
        let point = format!("{point}=1*off->return(kill)");
        setup = setup
            .args_of(name, &["--journal", "database", "--outbox", DESTINATIONS])
            .failpoints(ProcessName::participant(name), &point);
    }
    let mut system = recorded::begin(recorded::cluster(setup, Network::Outboxes).await?).await?;

    let rows = [
        "send",
        "nowhere/b/bad",
        "sold/b/waiting",
        "sold/a/delivered",
    ];
    run_application(&system, &databases, &rows).await?;
    databases.wait_both(ROWS, "bad 1\nwaiting 1").await?;

    let rows = ["send", "sold/a/first", "sold/a/second"];
    run_application(&system, &databases, &rows).await?;
    for name in DATABASES {
        system.wait_killed(&ProcessName::participant(name)).await?;
    }
    wait_published(&system, &nats, &["delivered", "first", "second"]).await?;
    // After a kill, the adapter might publish its last messages again, and a new broker would not know them.
    let events = ProcessName::participant(EVENTS);
    system.cluster.terminate(&events)?;
    ensure!(system.cluster.wait_exit(&events).await?.success());
    system.cluster.kill_all(&replicas()).await?;
    let rows = ["send", "sold/a/'é😀\\", "start", "signal"];
    run_application(&system, &databases, &rows).await?;

    dumps::save(&databases, archive).await?;
    recorded::pack(&system.cluster, archive)
}

/// Loads what [`write`] has saved into new servers. The replicas host the relays.
async fn open(archive: &Path) -> anyhow::Result<()> {
    let (databases, nats) = tokio::try_join!(Databases::start(), start_nats())?;
    dumps::load(&databases, archive).await?;
    databases
        .wait_both(ROWS, "bad 1\nready 5\nwaiting 1")
        .await?;
    for (batch, (_, stage)) in databases.each(BATCHES).await?.iter().zip(DEATHS) {
        ensure!(batch.contains(stage), "{stage}: {batch}");
    }
    let outboxes = DATABASES.map(|name| format!("{name}={DESTINATIONS}"));
    let setup = join(&databases, &nats).hosted(&DATABASES);
    let setup = setup.replicas_with(&["--outbox", &outboxes.join(";")]);
    let mut system = System::of(recorded::cluster(setup, Network::Outboxes).await?)?;
    recorded::unpack(archive, &system.cluster)?;
    dumps::start(&mut system, &[DATABASES[0]]).await?;

    run_application(&system, &databases, &["send", "sold/a/new"]).await?;
    databases.wait_both(ROWS, "bad 1\nwaiting 1").await?;
    let repair =
        "update triumvir_outbox set part = replace(part, 'nowhere', 'sold') where state = 'bad'";
    databases.each([repair; 2]).await?;
    for name in DATABASES {
        let listed = system.run_ok(&["outbox", "list", name, TIME]).await?;
        let listed: serde_json::Value = serde_json::from_str(&listed.stdout)?;
        let cause = listed["rows"][0]["error"].to_string();
        ensure!(cause.contains("nowhere"), "{listed}");
        system
            .run_ok(&["outbox", "retry", name, "--all", TIME])
            .await?;
    }
    databases.wait_both(ROWS, "").await?;
    system.wait_settled().await?;
    // The rows of the batches in flight were still in the tables, but the former broker has their messages.
    let wanted = ["'é😀\\", "new", "bad", "waiting"];
    wait_published(&system, &nats, &wanted).await?;
    finish_sagas(&system).await
}

/// Waits until no message waits at the adapter, and the stream has exactly these of each database, in this order.
async fn wait_published(system: &System, nats: &Nats, wanted: &[&str]) -> anyhow::Result<()> {
    wait(&format!("the messages {wanted:?}"), async || {
        system.wait_none_listed(EVENTS).await?;
        let published = published_in_nats(&nats.url()).await?;
        let is_whole = DATABASES.iter().all(|name| {
            let own = published
                .iter()
                .filter_map(|one| one.strip_prefix(&format!("{name}:")));
            own.eq(wanted.iter().copied())
        });
        Ok(is_whole.then_some(()).ok_or(published))
    })
    .await?;
    system.wait_none_listed(EVENTS).await
}

/// Ends the sagas that the rows have started and signalled.
async fn finish_sagas(system: &System) -> anyhow::Result<()> {
    let steps = [
        SagaStep::wait("paid").signals(["paid"]),
        SagaStep::call("ship").timeout(DEADLINE),
    ];
    let (sagas, plan) = (system.client.sagas(), SagaPlan::new("order", steps));
    for _ in DATABASES {
        let step = sagas.claim(&plan, DEADLINE).await?.context("no attempt")?;
        let has_input = step.input.as_str() == step.saga.strip_prefix("order/");
        ensure!(has_input && step.results["paid"]["value"] == 7, "{step:?}");
        step.commit("null").await?;
        let ended = sagas.wait(&step.saga, DEADLINE).await?;
        ensure!(
            ended.state() == SagaState::Done && ended.queued.is_empty(),
            "{ended:?}"
        );
    }
    Ok(())
}

/// Proves: this program delivers each row that a release has left in an outbox exactly once and in order, and does not repeat
/// a batch in flight. A bad row keeps its cause, and holds its key up until an operator retries it.
#[tokio::test(flavor = "multi_thread")]
async fn outboxes_of_a_release_are_delivered() -> anyhow::Result<()> {
    if let Some(archive) = to_record(ARCHIVE) {
        write(&archive).await?;
    }
    for release in RELEASES {
        open(&file(release, ARCHIVE)).await.context(release)?;
    }
    Ok(())
}
