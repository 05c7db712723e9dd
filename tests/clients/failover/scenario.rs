//! The work and the faults of one case.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::sync::Mutex;
use triumvir_tests::{DEADLINE, PARTICIPANTS, Setup, System, path, wait};
use triumvir_transport::Role;

use super::Program;
use super::servers::{Pair, Waits};
use crate::brokers::outbox::broker::Broker;
use crate::brokers::outbox::rig::{insert, message};
use crate::clients::defaults::application::Application;

/// Names begin with the time at which their work was asked for.
const TIMES: [&str; 3] = ["before", "cut", "after"];

/// Where the adapters keep their journals. Those with a data directory relay no outbox.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Journal {
    InDatabase,
    InDirectory,
}

pub(crate) struct Scenario {
    applications: BTreeMap<&'static str, Application>,
    pub(crate) system: System,
    pub(crate) pair: Pair,
    pub(super) broker: Option<Broker>,
    /// What the programs were told last, by name.
    pub(super) told: BTreeMap<String, String>,
    pub(crate) sagas: Vec<String>,
}

pub(super) async fn run(
    pair: Pair,
    journal: Journal,
    waits: Waits,
    programs: &[Program],
) -> anyhow::Result<()> {
    let mut scenario = Scenario::start(pair, journal, programs).await?;
    let [before, cut, after] = TIMES;
    scenario.work(before).await.context("before the cut")?;

    // The cut meets these transactions at any step.
    scenario.ask_all("early")?;
    let first = "select name from effects where name like 'early%'";
    wait("a commit", async || {
        Ok(scenario
            .pair
            .sql("orders", first)
            .await?
            .pop()
            .ok_or("none"))
    })
    .await?;
    scenario.pair.cut();
    let rows = tokio::spawn(scenario.write_outbox(cut));
    scenario.ask_all(cut)?;
    scenario.start_sagas(cut).await?;
    scenario.suffer(waits).await?;
    scenario.pair.fail_over(waits).await?;
    rows.abort();

    for (kind, _) in programs {
        for _ in 0..2 * verbs(kind).len() {
            scenario.hear(kind).await.context(*kind)?;
        }
    }
    scenario.work(after).await.context("after the failover")?;
    for (kind, _) in programs
        .iter()
        .filter(|(kind, _)| verbs(kind).contains(&"once"))
    {
        // A broker delivers again what its consumer has not acknowledged.
        for name in ["early", cut].map(|time| format!("{time}-once-{kind}")) {
            if scenario.told[&name] != "committed" {
                scenario.insist(kind, "once", |_| name.clone()).await?;
            }
        }
    }
    let outbox = [(before, true), (cut, false), (after, true)];
    scenario.audit(&outbox).await
}

pub(crate) fn verbs(kind: &str) -> &'static [&'static str] {
    match kind {
        "java" => &["transaction", "single"],
        _ => &["transaction", "single", "one-phase", "once"],
    }
}

impl Scenario {
    pub(crate) async fn start(
        pair: Pair,
        journal: Journal,
        programs: &[Program],
    ) -> anyhow::Result<Self> {
        let server = if pair.is_postgres() {
            "postgres"
        } else {
            "mariadb"
        };
        let table = triumvir_tests::run(&["outbox", "table", server]).await?;
        let table: Value = serde_json::from_str(&table.stdout)?;
        pair.sql("orders", table["sql"].as_str().context("no statement")?)
            .await?;
        let (mut setup, mut broker) =
            (Setup::new().replicas_with(&["--vote-timeout", "10s"]), None);
        for name in PARTICIPANTS {
            // The table has no key, so that the audit would see work that is done twice.
            pair.sql(name, "create table effects (name varchar(100))")
                .await?;
            setup = setup.database(name, pair.url("app", name));
            if journal == Journal::InDirectory && pair.is_postgres() {
                setup = setup.args_of(name, &["--replication-url", &pair.url("postgres", name)]);
            }
        }
        if journal == Journal::InDatabase {
            let nats = broker.insert(Broker::nats(Duration::from_millis(100)).await?);
            let outbox = ["--outbox", "orders=events,saga.started,saga.signalled"];
            setup = setup
                .hosted(&PARTICIPANTS)
                .replicas_with(&outbox)
                .database("events", nats.url());
        }
        let mut system = System::of(setup.cluster()?)?;
        system.cluster.issue(Role::Client, "orders-outbox")?;
        system.restart_missing().await?;
        let replicas = system.cluster.replicas();
        let replicas: Vec<_> = replicas.map(|slot| slot.address().to_string()).collect();
        let mut applications = BTreeMap::new();
        for (kind, line) in programs {
            let mut command = Command::new(&line[0]);
            command
                .args(&line[1..])
                .arg(kind)
                .env("GRPC_REPLICAS", replicas.join(","))
                .env("DATABASE", server)
                .env("DATABASE_PORT", pair.address.port().to_string())
                .env(
                    "TRIUMVIR_CREDENTIALS",
                    system.cluster.issue(Role::Client, kind)?,
                )
                .env("PYTHONPATH", path("clients/python/client/src"))
                .kill_on_drop(true);
            applications.insert(*kind, Application::command(&system, command)?);
        }
        Ok(Self {
            applications,
            system,
            pair,
            broker,
            told: BTreeMap::new(),
            sagas: Vec::new(),
        })
    }

    /// Does each kind of work until it has succeeded.
    async fn work(&mut self, time: &str) -> anyhow::Result<()> {
        self.write_outbox(time).await?;
        for kind in self.applications.keys().copied().collect::<Vec<_>>() {
            for verb in verbs(kind) {
                self.insist(kind, verb, |number| {
                    format!("{time}-{verb}-{kind}-{number}")
                })
                .await?;
            }
        }
        self.start_sagas(time).await?;
        for name in &self.sagas {
            let saga = self.system.client.sagas().wait(name, DEADLINE).await?;
            ensure!(saga.ended_millis > 0, "{saga:?}");
        }
        Ok(())
    }

    /// Returns the name with which the work has committed.
    pub(crate) async fn insist(
        &mut self,
        kind: &str,
        verb: &str,
        name: impl Fn(usize) -> String,
    ) -> anyhow::Result<String> {
        // A pool may hand out each of its broken connections once.
        let (this, tries) = (Mutex::new(self), Cell::new(0));
        wait(&format!("a {verb} of {kind} to commit"), async || {
            let (mut this, name) = (this.lock().await, name(tries.replace(tries.get() + 1)));
            this.application(kind)?.order(verb, &name)?;
            this.hear(kind).await.context(name.clone())?;
            let told = this.told[&name].clone();
            Ok(["committed", "already"]
                .contains(&&*told)
                .then_some(name)
                .ok_or(told))
        })
        .await
    }

    fn application(&mut self, kind: &str) -> anyhow::Result<&mut Application> {
        self.applications.get_mut(kind).context("no such program")
    }

    fn ask_all(&mut self, time: &str) -> anyhow::Result<()> {
        for (kind, application) in &mut self.applications {
            for verb in verbs(kind) {
                application.order(verb, &format!("{time}-{verb}-{kind}"))?;
            }
        }
        Ok(())
    }

    async fn hear(&mut self, kind: &str) -> anyhow::Result<()> {
        let answer = self.application(kind)?.answer().await?;
        let (name, told) = answer.split_once(' ').context("no answer")?;
        self.told.insert(name.to_owned(), told.to_owned());
        Ok(())
    }

    async fn start_sagas(&mut self, time: &str) -> anyhow::Result<()> {
        for kind in self.applications.keys() {
            for input in [true, false] {
                let name = format!("{kind}/{time}-saga-{kind}-{input}");
                self.system.client.sagas().start(&name, input).await?;
                self.sagas.push(name);
            }
        }
        Ok(())
    }

    /// Commits the effect `time` with a message, a start and a signal.
    pub(crate) fn write_outbox(
        &self,
        time: &str,
    ) -> impl Future<Output = anyhow::Result<Vec<String>>> + use<> {
        let signal = json!({"signal": {"key": time, "name": "paid", "start": {}}});
        let rows = [
            format!("insert into effects values ('{time}')"),
            message("orders.new", time, time),
            insert("saga.started", &json!({"start": {"key": time}}).to_string()),
            insert("saga.signalled", &signal.to_string()),
        ];
        self.pair
            .sql("orders", &format!("begin; {}; commit", rows.join("; ")))
    }

    /// Ends waits until each saga has ended, or has failed again after it could find its marker.
    async fn suffer(&self, waits: Waits) -> anyhow::Result<()> {
        let (ended, sagas) = (Cell::new(0), self.system.client.sagas());
        wait("the local steps to fail", async || {
            ended.set(ended.get() + self.pair.end_waits(waits).await?);
            for name in &self.sagas {
                let saga = sagas.describe(name).await?;
                if saga.ended_millis == 0 && saga.failures < 2 {
                    return Ok(Err(format!("{saga:?}")));
                }
            }
            Ok((ended.get() >= 2 * self.sagas.len())
                .then_some(())
                .ok_or(format!("{ended:?} waits")))
        })
        .await
    }
}
