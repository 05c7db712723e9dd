//! The machine with the leader and with holders of databases is lost: its replica is killed or frozen. It comes back only
//! after the others have taken over and have finished its transactions, so that the run can repeat this.

use std::time::Duration;

use anyhow::Context as _;
use tokio::time::{Instant, sleep, timeout};
use triumvir_client::{TxnId, draw_txn};
use triumvir_testkit::ClusterError;
use triumvir_wire::v1::{Fault, InjectRequest};

use super::cluster::Process;
use super::{ATTEMPTS, BETWEEN, HEALED_MAX, LOST_MACHINE, Role, healed};
use crate::history::{Leftover, Record, Recorder};
use crate::local::Local;
use crate::observe;
use crate::target::{Target, present};
use crate::until::Until;

/// Longer than the run waits for the takeover.
const FOR_GOOD: Duration = Duration::from_secs(600);
/// The timeout of one look at the processes that are left.
const LOOK_MAX: Duration = Duration::from_secs(10);

/// Loses machines, and brings them back.
pub(super) struct Machines<'a> {
    pub(super) target: &'a Target,
    pub(super) local: &'a Local,
    pub(super) recorder: &'a Recorder,
    /// Only its interruption counts: the clients go on until a loss is over.
    pub(super) until: &'a Until,
}

/// When it was first seen that the machine is gone.
#[derive(Clone, Copy)]
struct Gone {
    /// By the clock of the history.
    at: u64,
    /// An id after those of all transactions that the machine has worked on.
    last: TxnId,
}

impl Machines<'_> {
    /// Returns false if the rest has not recovered. The history then says why.
    pub(super) async fn lose(&self, freezes: bool) -> anyhow::Result<bool> {
        let Some(victim) = self.leader_with_holders().await? else {
            return Ok(false);
        };
        let (fault, role) = match freezes {
            true => (Fault::Pause, "(frozen)"),
            false => (Fault::Kill, "(killed)"),
        };
        let request = InjectRequest {
            fault: fault.into(),
            lasts_millis: FOR_GOOD.as_secs() * 1000,
            ..InjectRequest::default()
        };
        let names = victim.names();
        let number = self.recorder.fault_began(LOST_MACHINE.1, role, &names);
        // The fault can overtake the answer. If it has not begun, nobody takes over, and the verdict says so.
        let _ = self.target.client.inject(&victim.address, request).await;
        let left = tokio::select! {
            left = self.recovery(&victim) => left,
            () = self.until.interrupted() => Vec::new(),
        };
        let has_recovered = left.is_empty();
        if has_recovered {
            self.recorder.fault_ended(number);
        }
        for one in left {
            let what = format!("while {} was lost: {}", victim.name, one.what);
            self.recorder
                .write(&Record::Leftover(Leftover { what, ..one }));
        }
        self.restart(&victim, true).await?;
        Ok(has_recovered)
    }

    /// Nobody can choose who gets a lock. So this restarts followers that have one, until the leader has one.
    async fn leader_with_holders(&self) -> anyhow::Result<Option<Process>> {
        while !self.until.is_interrupted()
            && let Some(cluster) = healed(self.target, self.recorder).await
        {
            let host = cluster.hosts().next();
            let host = host.context("no replica is the holder of a database")?;
            if host == cluster.leader() {
                return Ok(Some(host.clone()));
            }
            let role = Role::Follower.name();
            let number = self.recorder.fault_began("terminate", role, &host.names());
            self.restart(host, false).await?;
            self.recorder.fault_ended(number);
        }
        Ok(None)
    }

    /// Waits until the rest works without the `victim`. Returns what is wrong if that takes too long.
    async fn recovery(&self, victim: &Process) -> Vec<Leftover> {
        let (until, mut gone) = (Instant::now() + HEALED_MAX, None);
        loop {
            let left = match timeout(LOOK_MAX, self.look(victim, &mut gone)).await {
                Ok(Ok(left)) => left,
                Ok(Err(what)) => vec![observe::leftover("the cluster", None, what)],
                Err(_) => vec![observe::leftover("a process", None, "it does not answer")],
            };
            if left.is_empty() || Instant::now() > until {
                return left;
            }
            sleep(BETWEEN / 4).await;
        }
    }

    /// What is still in doubt or locked since the loss. An error says what has not been taken over.
    async fn look(
        &self,
        victim: &Process,
        gone: &mut Option<Gone>,
    ) -> Result<Vec<Leftover>, String> {
        let status = self.target.client.newest_status().await;
        let status = status.map_err(|failure| format!("no replica answers: {failure}"))?;
        if status.leader != Some(status.replica)
            || victim.name == format!("replica {}", status.replica)
        {
            return Err("no other replica leads".to_owned());
        }
        self.target.note_addresses(&status);
        for held in &victim.holders {
            let mut now = present(&status).filter(|one| one.name == held.name);
            if !now.any(|one| one.session && one.address != held.address) {
                return Err(format!("no standby has taken {} over", held.name));
            }
        }
        let gone = *gone.get_or_insert_with(|| Gone {
            at: self.recorder.now(),
            last: draw_txn(),
        });
        let mut holders = victim.holders.iter();
        match holders.find(|held| !self.recorder.has_commit_after(&held.name, gone.at)) {
            Some(held) => Err(format!("nothing new is committed at {}", held.name)),
            None => Ok(observe::unfinished(self.target, gone.last).await),
        }
    }

    /// Ends a replica with its parent process, starts it again, and waits until everything works.
    async fn restart(&self, replica: &Process, kills: bool) -> anyhow::Result<()> {
        let mut cluster = self.local.cluster.lock().await;
        let mut slots = cluster.slots().iter();
        let slot = slots.find(|slot| slot.address().to_string() == replica.address);
        let name = slot.context("there is no such replica")?.name().clone();
        match kills {
            true => drop(cluster.kill(&name).await?),
            false => cluster.terminate(&name)?,
        }
        let mut attempts = 1;
        loop {
            if cluster.slot(&name)?.is_started() {
                cluster.wait_exit(&name).await?;
            }
            cluster.restart(&name)?;
            match cluster.wait_ready().await {
                // A child that has died with its parent may need a moment to free its directory.
                Err(ClusterError::Exited { process, .. })
                    if process == name && attempts < ATTEMPTS =>
                {
                    attempts += 1;
                }
                ready => return Ok(ready?),
            }
            sleep(BETWEEN).await;
        }
    }
}
