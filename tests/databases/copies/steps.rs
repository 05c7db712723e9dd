//! Loses the holder of a broker or a service at a chosen step of a transaction.

use anyhow::{Context as _, ensure};
use triumvir_client::{CommitError, Transaction, expect};
use triumvir_testkit::{Faults, ProcessName};
use triumvir_tests::{System, stock};

pub(crate) const HOLDER: &str = "this copy is the holder";

/// Where a holder is lost, and whether another participant refuses the transaction.
pub(crate) type Step = (&'static str, bool);

/// The steps of every participant.
pub(crate) const STEPS: [Step; 11] = [
    ("participant::before-vote-forced", false),
    ("participant::before-vote-forced", true),
    ("participant::before-vote-sent", false),
    ("participant::before-vote-sent", true),
    ("participant::before-inquiry-sent", true),
    ("participant::before-pre-committed-forced", false),
    ("participant::before-ack-sent", false),
    ("participant::before-commit", false),
    ("participant::before-visible-sent", false),
    ("participant::before-committed-forced", false),
    ("participant::before-committed-sent", false),
];

/// How a holder is lost.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Loss {
    /// It hangs, and goes on when its successor has done everything. Otherwise it is killed.
    pub(crate) hangs: bool,
    /// The same happens to the leader.
    pub(crate) with_leader: bool,
}

/// The copies of one participant. Each is a new process with a new log, and none has a data directory.
pub(crate) struct Copies {
    name: &'static str,
    journal: String,
    started: u32,
}

impl Copies {
    pub(crate) fn new(name: &'static str, journal: String) -> Self {
        Self {
            name,
            journal,
            started: 1,
        }
    }

    /// Starts a copy that never ends the session of a holder, and waits until it has logged `words`.
    pub(crate) async fn start(
        &mut self,
        system: &mut System,
        failpoints: &str,
        words: &str,
    ) -> anyhow::Result<ProcessName> {
        self.start_with(system, failpoints, &["--takeover-after", "1h"], words)
            .await
    }

    /// The same with any flags.
    pub(crate) async fn start_with(
        &mut self,
        system: &mut System,
        failpoints: &str,
        flags: &[&str],
        words: &str,
    ) -> anyhow::Result<ProcessName> {
        self.started += 1;
        let (cluster, copy) = (
            &mut system.cluster,
            ProcessName::copy(self.name, self.started),
        );
        cluster.set_args_of(self.name, &[&["--journal", &*self.journal], flags].concat());
        cluster.add_slot(copy.clone())?;
        let faults = Faults {
            failpoints: failpoints.to_owned(),
            ..Faults::default()
        };
        cluster.set_next_faults(&copy, faults)?;
        cluster.restart(&copy)?;
        system.wait_logged(&copy, words).await?;
        ensure!(!system.cluster.slot(&copy)?.folder().exists());
        Ok(copy)
    }

    /// Starts a holder, loses it at a step of `order`, and lets another copy take over. Returns whether the order is
    /// committed. No copy may run before, and [`wake`](Self::wake) must follow.
    pub(crate) async fn lose(
        &mut self,
        system: &mut System,
        order: Transaction,
        (point, aborts): Step,
        loss: Loss,
    ) -> anyhow::Result<bool> {
        let stop = format!("{point}=1*return(stop)");
        let holder = self.start(system, &stop, HOLDER).await?;
        system.cluster.wait_ready().await?;
        let (leader, _) = system.roles().await?;
        let order = match aborts {
            true => {
                system.freeze(&stock()).await?;
                order.at("stock", expect("no such key", "pen"))
            }
            false => order,
        };
        let asked = tokio::spawn(order.commit());
        system.cluster.wait_stopped(&holder).await.context(point)?;
        match (loss.hangs, loss.with_leader) {
            (true, true) => system.freeze(&leader).await?,
            (true, false) => {}
            (false, true) => system.cluster.kill_all(&[holder, leader.clone()]).await?,
            (false, false) => drop(system.cluster.kill(&holder).await?),
        }
        self.start_with(system, "", &[], HOLDER).await?;
        match (loss.hangs, loss.with_leader) {
            (true, true) => system.cluster.resume(&leader)?,
            (false, true) => system.cluster.restart(&leader)?,
            (_, false) => {}
        }
        if aborts {
            system.cluster.resume(&stock())?;
        }
        match asked.await? {
            Ok(_) if !aborts => Ok(true),
            // Until the cluster has all votes, both outcomes are right.
            Err(CommitError::Aborted { .. }) if aborts || point.contains("vote") => Ok(false),
            Err(CommitError::Aborted { .. }) if point.starts_with("service::") => Ok(false),
            other => anyhow::bail!("{point}: {other:?}"),
        }
    }

    /// Lets the holder go on that [`lose`](Self::lose) has paused, until it knows that it is none. Then kills it.
    pub(crate) async fn wake(&self, system: &mut System, loss: Loss) -> anyhow::Result<()> {
        let former = ProcessName::copy(self.name, self.started - 1);
        if loss.hangs {
            system.cluster.resume(&former)?;
            system.wait_logged(&former, "standing by").await?;
            system.cluster.kill(&former).await?;
        }
        Ok(system.cluster.remove_slot(&former)?)
    }

    /// Waits until the holder has nothing left to do, and kills it.
    pub(crate) async fn end(&self, system: &mut System) -> anyhow::Result<()> {
        system.wait_settled().await?;
        system.run_ok(&["participant", "drain", self.name]).await?;
        system.run_ok(&["participant", "resume", self.name]).await?;
        retire(system, &self.last()).await
    }

    /// The copy that was started last.
    pub(crate) fn last(&self) -> ProcessName {
        ProcessName::copy(self.name, self.started)
    }
}

/// Kills a process for good.
pub(crate) async fn retire(system: &mut System, process: &ProcessName) -> anyhow::Result<()> {
    system.cluster.kill(process).await?;
    system.cluster.remove_slot(process).context("it is killed")
}

/// Defines a long test for each [`Loss`].
macro_rules! losses {
    ($test:ident) => {
        losses!($test: soak_killed_at_every_step, false, false);
        losses!($test: soak_killed_with_the_leader_at_every_step, false, true);
        losses!($test: soak_paused_at_every_step, true, false);
        losses!($test: soak_paused_with_the_leader_at_every_step, true, true);
    };
    ($test:ident: $name:ident, $hangs:literal, $with_leader:literal) => {
        #[tokio::test(flavor = "multi_thread")]
        async fn $name() -> anyhow::Result<()> {
            $test(Loss { hangs: $hangs, with_leader: $with_leader }).await
        }
    };
}

pub(crate) use losses;
