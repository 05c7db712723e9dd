//! Each process between a row and its message is killed and paused, while the writers of `triumvir chaos` go on.

use std::time::Duration;

use anyhow::{Context as _, Error, bail, ensure};
use tokio::time::{Instant, sleep};
use triumvir_chaos::check;
use triumvir_chaos::history::Outbox;
use triumvir_chaos::outbox::Writers;
use triumvir_testkit::ProcessName;
use triumvir_tests::{DEADLINE, Setup, wait};

use self::Fault::{Kill, Pause};
use self::Victim::{Adapter, Database, Holder, Leader, Stream};
use super::broker::{Broker, TO};
use super::rig::{ORDERS, Rig, Server};
use crate::brokers::DUPLICATE_WINDOW;
use crate::brokers::nats::EVENTS;

/// How long a fault lasts at least. A standby takes over after 750 ms.
const LASTS: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug)]
enum Victim {
    Holder,
    Leader,
    Adapter,
    /// The server of NATS.
    Stream,
    Database,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Fault {
    Kill,
    Pause,
}

#[derive(Clone, Copy, PartialEq)]
enum Form {
    /// The replicas host the database, and the broker's adapter has a data directory.
    Hosted,
    /// The database and the broker each have two copies in processes of their own.
    Apart,
}

/// Rows on their way.
struct Flow<'a> {
    rig: Rig,
    form: Form,
    writers: &'a Writers,
    outbox: Outbox,
}

impl Flow<'_> {
    /// Waits until more rows have left the table than were committed before.
    async fn goes_on(&self) -> anyhow::Result<()> {
        let (before, _) = wait("the database", async || Ok(self.count().await)).await?;
        wait("rows to be relayed", async || {
            Ok(match self.count().await {
                Ok((committed, left)) if committed >= before + left + 10 => Ok(()),
                seen => Err(seen),
            })
        })
        .await
    }

    /// How many rows are committed, and how many are in the table a moment later.
    async fn count(&self) -> anyhow::Result<(u64, u64)> {
        let committed = self.writers.committed(EVENTS).await.map_err(Error::msg)?;
        let left = self.rig.sql("select count(*) from triumvir_outbox").await?;
        Ok((committed.values().sum(), left.concat().concat().parse()?))
    }

    async fn receive(&mut self, count: u64) -> anyhow::Result<()> {
        let (until, arrived) = (Instant::now() + DEADLINE, &mut self.outbox.arrived);
        loop {
            let read = self.rig.broker.read(arrived).await;
            if read.is_ok() && arrived.len() as u64 >= count {
                return Ok(());
            }
            let has = arrived.len();
            ensure!(
                Instant::now() < until,
                "{has} of {count} messages: {read:?}"
            );
            sleep(Duration::from_millis(200)).await;
        }
    }

    /// The process in which a participant works.
    async fn holder(&mut self, name: &str) -> anyhow::Result<ProcessName> {
        let system = &mut self.rig.system;
        if self.form == Form::Hosted {
            return match name {
                ORDERS => Ok(system.cluster.wait_holder(name).await?),
                _ => Ok(ProcessName::participant(name)),
            };
        }
        let (leader, _) = system.roles().await?;
        wait("a holder with a standby", async || {
            let mut all = system.wait_status(&leader).await?.copies.into_iter();
            let copies = all.find(|one| one.name == name).unwrap_or_default();
            let mut slots = system.cluster.slots().iter();
            let slot = slots.find(|slot| Some(slot.address().to_string()) == copies.holder);
            let slot = slot.filter(|_| !copies.standbys.is_empty());
            Ok(slot.map(|slot| slot.name().clone()).ok_or(copies))
        })
        .await
    }

    async fn suffer(&mut self, victim: Victim, fault: Fault) -> anyhow::Result<()> {
        /// The servers have the same methods, but no trait.
        macro_rules! outage {
            ($server:expr) => {{
                match fault {
                    Kill => $server.kill().await?,
                    Pause => $server.pause()?,
                }
                sleep(LASTS).await;
                return Ok(match fault {
                    Kill => $server.restart().await?,
                    Pause => $server.resume()?,
                });
            }};
        }
        let process = match (victim, &mut self.rig.server, &mut self.rig.broker) {
            (Database, Server::Postgres(server), _) => outage!(server),
            (Database, Server::Mysql(server), _) => outage!(server),
            (Stream, _, Broker::Nats(server)) => outage!(server),
            (Stream, ..) => bail!("only NATS has a stream"),
            (Holder, ..) => self.holder(ORDERS).await?,
            (Adapter, ..) => self.holder(EVENTS).await?,
            (Leader, ..) => self.rig.system.roles().await?.0,
        };
        match fault {
            Kill => drop(self.rig.system.cluster.kill(&process).await?),
            Pause => self.rig.system.freeze(&process).await?,
        }
        sleep(LASTS).await;
        if self.form == Form::Apart || !matches!(victim, Adapter) {
            self.goes_on().await.context("without it")?;
        }
        if fault == Pause {
            self.rig.system.cluster.resume(&process)?;
        }
        self.rig.system.restart_missing().await
    }

    /// The writers have stopped.
    async fn audit(&mut self) -> anyhow::Result<()> {
        let relayed = self.writers.wait_relayed(DEADLINE).await;
        relayed.map_err(Error::msg)?;
        self.rig.wait_no_batch().await?;
        self.rig.system.wait_none_listed(EVENTS).await?;
        self.outbox.committed = self.writers.committed(EVENTS).await.map_err(Error::msg)?;
        let received = self.receive(self.outbox.committed.values().sum()).await;
        let checks = check::outboxes(std::slice::from_ref(&self.outbox));
        let is_good = checks.len() == 3 && checks.iter().all(check::Check::holds);
        ensure!(is_good, "{checks:#?}");
        received
    }
}

/// Proves: rows flow again after each fault, and during it if the victim has a standby. In the end, the broker has each
/// committed row once and in the order of its key, and no other. RabbitMQ may have a row twice.
async fn scenario(
    server: Server,
    broker: Broker,
    form: Form,
    victims: &[Victim],
) -> anyhow::Result<()> {
    let part = format!(r#"{{"publish": [{{"to": "{TO}", "key": "{{key}}", "data": "{{txn}}"}}]}}"#);
    let writers = Writers::new(&server.url(), "test", vec![(EVENTS.to_owned(), part)]);
    let outbox = Outbox {
        at: EVENTS.to_owned(),
        once: !matches!(broker, Broker::Rabbit(_)),
        ordered: true,
        ..Outbox::default()
    };
    let setup = match form {
        Form::Hosted => Setup::production()
            .hosted_with(&[ORDERS], "750ms")
            .replicas_with(&["--outbox", "orders=events"]),
        Form::Apart => Setup::production()
            .args_of(ORDERS, &["--journal", "database", "--outbox", EVENTS])
            .args_of(EVENTS, &["--journal", &server.url()]),
    };
    let mut rig = Rig::with(server, broker, setup).await?;
    for name in [ORDERS, EVENTS].into_iter().filter(|_| form == Form::Apart) {
        rig.system.start_standby(name, 2).await?;
    }
    writers.create().await.map_err(Error::msg)?;
    let mut flow = Flow {
        rig,
        form,
        writers: &writers,
        outbox,
    };
    let faults = async {
        flow.goes_on().await?;
        for &victim in victims {
            for fault in [Kill, Pause] {
                let case = || format!("{fault:?} of the {victim:?}");
                flow.suffer(victim, fault).await.with_context(case)?;
                flow.goes_on().await.with_context(case)?;
            }
        }
        anyhow::Ok(())
    };
    let ended = tokio::select! {
        ended = faults => ended,
        never = writers.write(u64::from(std::process::id()), 40) => never,
    };
    let ended = match ended {
        Ok(()) => flow.audit().await,
        failed => failed,
    };
    if ended.is_err() {
        flow.rig.system.cluster.keep();
    }
    ended.with_context(|| flow.rig.system.cluster.folder().display().to_string())
}

macro_rules! cases {
    ($($name:ident: $server:ident, $broker:expr, $form:ident, $victims:expr;)*) => {$(
        #[tokio::test(flavor = "multi_thread")]
        async fn $name() -> anyhow::Result<()> {
            scenario(Server::$server().await?, $broker.await?, Form::$form, &$victims).await
        }
    )*};
}

const ALL: [Victim; 5] = [Holder, Leader, Adapter, Stream, Database];

cases! {
    the_holder_is_killed_and_paused: postgres, Broker::nats(DUPLICATE_WINDOW), Hosted, [Holder];
    all_hosted_with_postgres: postgres, Broker::nats(DUPLICATE_WINDOW), Hosted, ALL;
    all_apart_with_postgres: postgres, Broker::nats(DUPLICATE_WINDOW), Apart, ALL;
    all_hosted_with_mysql: mysql, Broker::nats(DUPLICATE_WINDOW), Hosted, ALL;
    all_apart_with_mysql: mysql, Broker::nats(DUPLICATE_WINDOW), Apart, ALL;
    into_kafka: postgres, Broker::kafka(), Apart, [Holder, Adapter];
    into_rabbitmq: postgres, Broker::rabbitmq(), Hosted, [Holder, Adapter];
    into_activemq: postgres, Broker::artemis(), Apart, [Holder, Adapter];
}
