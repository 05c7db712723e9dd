//! Applications carry their votes in two databases, whose participants run as copies. The requests of the faulty
//! application in `twins.rs` run beside them.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::ensure;
use rand::RngExt as _;
use rand::seq::SliceRandom as _;

use super::{Cluster, PATIENCE, Settings};
use crate::carried::Applications;
use crate::copies::{Copies, Database};
use crate::disk::End;
use crate::faults::plan;
use crate::trace::Trace;
use crate::verdict;

/// The longest time without a majority of the replicas, in milliseconds.
const OUTAGE_MAX: u64 = 10_000;

impl Cluster {
    /// Simulates this. Returns what has happened how often.
    ///
    /// # Errors
    ///
    /// The databases disagree, with each other or with what somebody has said, or something does not end.
    pub(super) fn carry(&mut self, settings: &Settings, trace: &Trace) -> anyhow::Result<String> {
        let applications = Applications {
            databases: self.copies.iter_mut().take(2).map(Copies::carry).collect(),
            clients: self.client_of_each_replica()?,
            judge: self.judge.clone(),
            broken: settings.broken.clone(),
            hanging: Arc::default(),
        };
        let ready = self.clients.spawn(applications.clone().until_offers());
        self.run_until("the databases make offers", || ready.is_finished())?;

        // A holder needs some seconds to find work that is left behind.
        let settings = &Settings {
            time: 2 * settings.time + Duration::from_secs(2),
            ..settings.clone()
        };
        let (seed, time, rate) = (self.random.random(), settings.time, settings.rate);
        let (mut twins, running) = (self.twins()?, applications.clone());
        let clients = self.clients.spawn(async move {
            tokio::join!(
                running.run(seed, time, rate),
                twins.send(!seed, time, rate / 4)
            );
            twins.read().await.map(|()| twins)
        });
        let mut faults = plan(settings.seed, self.nodes.len(), time.mul_f64(0.6));
        faults.retain(|fault| self.keeps_data(fault));
        let end = self.now + time;
        self.suffer(faults, settings, trace)?;
        self.lose_majority(&applications, end)?;
        self.run_to(end)?;
        self.stay_away()?;
        self.run_until("the clients are done", || clients.is_finished())?;
        let is_idle = || applications.databases.iter().all(Database::is_idle);
        self.run_until("the last statement has arrived", is_idle)?;
        self.finish_carried()?;
        self.rest()?;
        self.clients.block_on(clients)??.judge(&self.lost)?;
        let counts = self.judge.carried_verdict()?;
        verdict::check_no_alarm()?;
        Ok(format!("carried votes:  {counts}"))
    }

    /// In most simulations, a majority of the replicas is killed before `end`. That waits for an application that hangs
    /// after its record, because few other moments lead to a fence round that competes with it.
    fn lose_majority(&mut self, applications: &Applications, end: Duration) -> anyhow::Result<()> {
        let before = applications.hanging.load(Relaxed);
        while self.now < end && applications.hanging.load(Relaxed) == before {
            self.tick()?;
        }
        let replicas = self.nodes.iter_mut().filter(|node| node.is_replica());
        let mut replicas: Vec<_> = replicas.collect();
        replicas.shuffle(&mut self.random);
        let counts = [0, replicas.len() / 2 + 1, replicas.len(), replicas.len()];
        replicas.truncate(counts[self.random.random_range(0..counts.len())]);
        let lasts = Duration::from_millis(self.random.random_range(0..OUTAGE_MAX));
        for replica in replicas {
            replica.end(End::Killed, self.now + lasts);
        }
        Ok(())
    }

    /// Waits until nothing is prepared, and no record is open.
    fn finish_carried(&mut self) -> anyhow::Result<()> {
        let until = self.now + PATIENCE;
        loop {
            let prepared = self.copies.iter().find_map(Copies::unfinished);
            let prepared = prepared.map(|txn| format!("{txn} stays prepared"));
            let open = self.judge.open_record();
            let open = open.map(|txn| format!("the record of {txn} stays open"));
            let Some(left) = prepared.or(open) else {
                return Ok(());
            };
            ensure!(self.now < until, left);
            self.pass_a_moment()?;
        }
    }
}
