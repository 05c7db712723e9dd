//! An application writes to the outbox of the database that has copies. The first participant is the adapter of a broker.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use rand::RngExt as _;
use triumvir_client::Client;

use super::{Cluster, PATIENCE, Settings};
use crate::faults::{Fault, Kind, plan};
use crate::outbox::{self, Application, Rows, Stream};
use crate::trace::Trace;
use crate::verdict;

/// After the last message, one that is doubled would arrive within this time.
const ECHO: Duration = Duration::from_secs(3);

impl Cluster {
    /// Simulates this. Returns what was delivered.
    ///
    /// # Errors
    ///
    /// A message or a saga is lost, doubled, out of order, or from a transaction that was rolled back.
    pub(super) fn relay(&mut self, settings: &Settings, trace: &Trace) -> anyhow::Result<String> {
        outbox::break_rule(settings.broken.as_deref())?;
        let (rows, stream) = (Rows::new(self.random.random()), Stream::default());
        let broker = self
            .nodes
            .iter_mut()
            .find(|node| node.name == outbox::BROKER);
        broker.context("there is no participant")?.stream = Some(stream.clone());
        self.copies
            .iter_mut()
            .for_each(|copies| copies.relay(&rows));
        let judge = self.judge.clone();
        self.run_until("the cluster has an id", || judge.is_founded())?;

        let application = Application::new(rows.clone());
        // Transactions that stay open, and the rows behind them, need some seconds.
        let settings = &Settings {
            time: 3 * settings.time,
            ..settings.clone()
        };
        let (seed, time) = (self.random.random(), settings.time);
        self.clients.spawn(stream.clone().misbehave(seed, time));
        let writers = self
            .clients
            .spawn(application.clone().run(seed, time, settings.rate));
        let mut faults = plan(settings.seed, self.nodes.len(), time);
        faults.retain(|fault| self.keeps_data(fault));
        self.suffer(faults, settings, trace)?;
        self.run_until("the application is done", || writers.is_finished())?;

        let until = self.now + PATIENCE;
        while !rows.is_empty() || application.is_missing(&stream.messages()) {
            application.judge(&stream.messages())?;
            ensure!(
                self.now < until,
                "messages are lost or stuck. Left: {rows:?}"
            );
            self.pass_a_moment()?;
        }
        self.run_to(self.now + ECHO)?;
        let messages = stream.messages();
        application.judge(&messages)?;
        let client = Client::builder().replicas(self.access().replicas).build()?;
        let sagas = self.clients.spawn(application.judge_sagas(client));
        self.run_until("the sagas are described", || sagas.is_finished())?;
        let sagas = self.clients.block_on(sagas)??;
        verdict::check_no_alarm()?;
        Ok(format!(
            "outbox: {} messages, {sagas} sagas",
            messages.len()
        ))
    }

    /// An adapter loses messages with its data directory, and a cluster its sagas. A wrong clock stops commits for as long.
    pub(super) fn keeps_data(&self, fault: &Fault) -> bool {
        match fault.kind {
            Kind::Backup | Kind::LostCluster => false,
            Kind::LostFolder => self.nodes[fault.node].is_replica(),
            Kind::Clock => fault.amount.abs() < 60_000,
            _ => true,
        }
    }
}
