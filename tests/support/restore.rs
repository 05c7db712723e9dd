//! Loses all replicas of a cluster for good, and makes a new cluster from what is left.

use std::path::Path;
use std::time::Duration;

use anyhow::ensure;
use triumvir_client::{Code, CommitError, Committed, State, add, draw_txn, put};
use triumvir_testkit::ProcessName;

use crate::{FIRST, PARTICIPANTS, System, orders, run, stock, wait};

/// The name of the cluster. A test needs [`Setup::default_name`](crate::Setup::default_name).
const NAME: &str = "triumvir";
/// Between two attempts.
const PAUSE: Duration = Duration::from_millis(100);

/// What is left of the lost cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Left {
    /// The folder of one replica.
    Folder,
    /// A backup from before the last start of a participant, and before its last transaction.
    Backup,
    /// Nothing but the participants.
    Nothing,
}

/// The steps of a transaction at which a process can end: the process, and its failpoints. The first replica leads.
///
/// The other failpoints are not on the way of a transaction. tests/operations/recovery/steps.rs also has changes of members and
/// checkpoints. Those of holds end no process, those of the first start come before there is a cluster, and a broker's
/// outbox is emptied after the commit.
fn steps() -> Vec<(ProcessName, String)> {
    let leader = [
        "leader::before-can-commit",
        "leader::on-vote",
        "leader::after-vote",
        "leader::after-all-votes",
        "leader::after-proposal",
        "leader::before-pre-commit",
        "leader::on-ack",
        "leader::after-decision",
        "leader::before-do-commit",
        "leader::on-committed",
        "leader::before-end",
    ];
    let participant = [
        "participant::before-vote-forced",
        "participant::before-vote-sent",
        "participant::before-pre-committed-forced",
        "participant::before-ack-sent",
        "participant::before-visible-sent",
        "participant::before-committed-forced",
        "participant::before-committed-sent",
    ];
    let follower = (
        ProcessName::Replica(2),
        "replica::before-pre-commit-applied",
    );
    let leader = leader.map(|point| (FIRST, point)).into_iter();
    let participant = participant.map(|point| (stock(), point));
    let killed = leader.chain(participant).chain([follower]);
    let killed = killed.map(|(process, point)| (process, format!("{point}=return(kill)")));
    // Every write passes these two. The disk fails at the one that can decide the commit.
    let disk = ["storage::before-force", "storage::after-force"].map(|point| {
        let points = format!("participant::before-pre-committed-forced=return({point})");
        (stock(), points)
    });
    let inquiry = "participant::before-vote-sent=return(drop);\
                   participant::before-inquiry-sent=return(kill)";
    let inquiry = (stock(), inquiry.to_owned());
    killed.chain(disk).chain([inquiry]).collect()
}

/// The steps that the tests of every commit try with `left`, and the others. Each step is tried with one [`Left`].
#[must_use]
pub fn share_of_steps(left: Left) -> [Vec<(ProcessName, String)>; 2] {
    let mut shares = [Vec::new(), Vec::new()];
    for (number, step) in steps().into_iter().enumerate() {
        shares[usize::from(number % 3 != left as usize)].push(step);
    }
    shares
}

/// Checks what a client was told. That is the true outcome, or that the id has expired.
pub fn check_promise(
    told: &Result<Committed, CommitError>,
    is_applied: bool,
) -> anyhow::Result<()> {
    let is_kept = match told {
        Ok(_) => is_applied,
        Err(CommitError::Aborted { .. }) => !is_applied,
        Err(CommitError::Unknown { last, .. }) => last.code == Code::IdExpired,
        Err(_) => false,
    };
    ensure!(
        is_kept,
        "applied: {is_applied}, but a client was told {told:?}"
    );
    Ok(())
}

impl System {
    /// Waits until a process has ended at one of the steps in [`share_of_steps`].
    pub async fn wait_step(&mut self, process: &ProcessName, points: &str) -> anyhow::Result<()> {
        if !points.contains("storage::") {
            return self.wait_killed(process).await;
        }
        self.cluster.wait_exit(process).await?;
        self.wait_logged(process, Code::DiskFailed.as_str()).await
    }

    /// Makes a new cluster and starts it at the address of the first replica, whose folder is gone. No replica runs.
    pub async fn restore(&mut self, left: Left, backup: &Path) -> anyhow::Result<()> {
        self.restore_ahead(left, backup, "3s").await
    }

    /// The same with this value of `--ids-ahead`.
    pub async fn restore_ahead(
        &mut self,
        left: Left,
        backup: &Path,
        ahead: &str,
    ) -> anyhow::Result<()> {
        let slot = self.cluster.slot(&FIRST)?;
        let (address, data) = (slot.address(), slot.folder().display().to_string());
        let survivor = self.cluster.slot(&ProcessName::Replica(2))?.folder();
        let survivor = survivor.display().to_string();
        self.cluster.wipe(&FIRST)?;
        let id = match left {
            Left::Nothing => 101,
            Left::Folder | Left::Backup => self.cluster.replicas().count() + 1,
        };
        let replica = format!("{id}={address}");
        let source = match left {
            Left::Folder => vec![survivor.as_str()],
            Left::Backup => vec![backup.to_str().unwrap_or_default()],
            Left::Nothing => vec!["--nothing", "--cluster", NAME],
        };
        let new = [
            "--data",
            &data,
            "--replica",
            &replica,
            "--ids-ahead",
            ahead,
            "--yes",
        ];
        let output = run(&[&["backup", "restore"], &source[..], &new].concat()).await?;
        ensure!(output.status == Some(0), "{output:?}");
        let given_up = ["given up:", "can never run again", "they are unknown"];
        let is_said = |words| output.stderr.contains(words);
        ensure!(given_up.into_iter().all(is_said), "{output:?}");
        let id = id.to_string();
        let command = [
            "server",
            "--replica",
            &id,
            "--cluster",
            NAME,
            "--initial-cluster",
            &replica,
        ];
        self.cluster.set_command(&FIRST, command)?;
        self.cluster.restart(&FIRST)?;
        // The start and the election can take longer than a command waits.
        let probe = async || {
            // With TLS, the first process now has the certificate of another id.
            let mut all = self
                .client
                .status()
                .await
                .into_iter()
                .filter_map(|one| one.status.ok());
            let is_led = all.any(|one| one.replica.to_string() == id && one.leader.is_some());
            Ok(is_led.then_some(()).ok_or("no leader"))
        };
        wait("the restored cluster to have a leader", probe).await
    }

    /// Kills every process, restores the cluster, and starts the participants again.
    pub async fn lose_all(&mut self, left: Left, backup: &Path) -> anyhow::Result<()> {
        let slots = self.cluster.slots().iter();
        let running = slots.filter(|slot| slot.is_started());
        let running: Vec<_> = running.map(|slot| slot.name().clone()).collect();
        self.cluster.kill_all(&running).await?;
        self.restore(left, backup).await?;
        for participant in [orders(), stock()] {
            // A hosted one has started with the replica.
            if self.cluster.slot(&participant).is_ok() {
                self.cluster.restart(&participant)?;
            }
        }
        Ok(())
    }

    /// Waits until the restored cluster accepts ids that applications make.
    pub async fn wait_new_ids(&self) -> anyhow::Result<()> {
        while self.client.outcome(draw_txn()).await?.state == State::Expired {
            tokio::time::sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Commits another transaction at both key-value participants. One that was running all the time needs some
    /// seconds to register again.
    pub async fn commit_next(&self) -> anyhow::Result<()> {
        let [orders, stock] = PARTICIPANTS;
        loop {
            let next = self.client.transaction().at(orders, put("next", 1));
            match next.at(stock, add("next", 1)).commit().await {
                Err(CommitError::Refused(failure)) if failure.code == Code::UnknownParticipant => {
                    tokio::time::sleep(PAUSE).await;
                }
                committed => {
                    committed?;
                    return Ok(());
                }
            }
        }
    }
}
