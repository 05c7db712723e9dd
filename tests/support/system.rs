//! A running cluster with a client. Starts the cluster, queries it, and waits until it reaches a
//! given state.

use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use triumvir_client::{Client, KvReader, OutcomeReport, TxnId, Value, put};
use triumvir_testkit::{Cluster, ClusterError, ProcessName};
use triumvir_wire::v1::{State, StatusResponse};

use crate::order::BOOK;
use crate::{DEADLINE, FIRST, PARTICIPANTS, Setup, replicas, wait};

/// The maximum number of clusters that a test starts until the first replica leads one.
pub(crate) const STARTS_MAX: u32 = 20;

/// A running cluster and a client of it.
#[derive(Debug)]
pub struct System {
    /// The processes.
    pub cluster: Cluster,
    /// A client that knows all replicas.
    pub client: Client,
}

impl System {
    /// Starts three replicas and two participants as in [`Setup::new`], and waits until they are
    /// ready.
    pub async fn start() -> anyhow::Result<Self> {
        Self::start_with(Setup::new()).await
    }

    /// Like [`System::start`], but connections are not encrypted, so that a test can act as any process.
    pub async fn start_clear_text() -> anyhow::Result<Self> {
        Self::start_with(Setup::clear_text()).await
    }

    /// Starts a cluster. If the first replica has failpoints, it is the leader.
    pub async fn start_with(setup: Setup) -> anyhow::Result<Self> {
        let setup = setup.in_its_form();
        if setup.has_hosted_form() {
            return Self::start_hosted(&setup).await;
        }
        // It leads a new cluster unless it stalls. Restarts of the others would not help: they would lose their
        // failpoints, and hand the leadership to each other.
        for _ in 0..STARTS_MAX {
            let mut cluster = Cluster::start(setup.config.clone()).await?;
            if !setup.needs_first_leader()
                || ProcessName::Replica(cluster.wait_leader().await?) == FIRST
            {
                return Self::of(cluster);
            }
        }
        anyhow::bail!("{FIRST} does not become leader")
    }

    /// A cluster with a client that knows all its replicas.
    pub fn of(cluster: Cluster) -> anyhow::Result<Self> {
        Self::knowing(cluster, |_| true)
    }

    /// A cluster with a client that knows some of its replicas.
    pub(crate) fn knowing(
        cluster: Cluster,
        is_known: impl Fn(&ProcessName) -> bool,
    ) -> anyhow::Result<Self> {
        let known = cluster.replicas().filter(|slot| is_known(slot.name()));
        let addresses = known.map(|slot| slot.address().to_string());
        let client = Client::builder()
            .replicas(addresses)
            .credentials(cluster.credentials())
            .timeout(DEADLINE)
            .build()?;
        Ok(Self { cluster, client })
    }

    /// The status of a replica. Waits for one that is slow, or has just been started.
    pub async fn wait_status(&self, replica: &ProcessName) -> anyhow::Result<StatusResponse> {
        let probe = async || Ok(self.cluster.status(replica).await);
        wait(&format!("the status of {replica}"), probe).await
    }

    /// Commits transactions until each of `present` has a snapshot beyond `index`.
    pub async fn commit_until_snapshot(
        &mut self,
        present: &[ProcessName],
        index: u64,
    ) -> anyhow::Result<()> {
        let client = self.client.clone();
        let mut count = 0;
        let probe = async |cluster: &mut Cluster| {
            count += 1;
            let filler = client
                .transaction()
                .at(PARTICIPANTS[0], put(format!("filler-{count}"), "x"))
                .at(PARTICIPANTS[1], put(format!("filler-{count}"), "x"));
            filler.commit().await.map_err(|error| error.to_string())?;
            for process in present {
                let status = cluster
                    .status(process)
                    .await
                    .map_err(|error| error.to_string())?;
                if status.snapshot <= index {
                    return Err(format!(
                        "{process}: the snapshot ends at {}",
                        status.snapshot
                    ));
                }
            }
            Ok(())
        };
        Ok(self
            .cluster
            .wait_until("snapshots that the follower does not have", probe)
            .await?)
    }

    /// Pauses a process and waits until it stands still. Its threads go on until one of them has taken the signal.
    pub async fn freeze(&mut self, process: &ProcessName) -> anyhow::Result<()> {
        self.cluster.pause(process)?;
        Ok(self.cluster.wait_stopped(process).await?)
    }

    /// The leader and the followers.
    pub async fn roles(&mut self) -> anyhow::Result<(ProcessName, Vec<ProcessName>)> {
        let leader = ProcessName::Replica(self.cluster.wait_leader().await?);
        let slots = self.cluster.replicas().map(|slot| slot.name().clone());
        let followers = slots.filter(|process| *process != leader).collect();
        Ok((leader, followers))
    }

    /// Waits until these replicas agree on a leader among themselves. The other replicas are
    /// ignored.
    pub async fn wait_leader_among(&mut self, some: &[ProcessName]) -> anyhow::Result<ProcessName> {
        let probe = async |cluster: &mut Cluster| {
            let mut known = Vec::new();
            for process in some {
                let status = cluster
                    .status(process)
                    .await
                    .map_err(|error| error.to_string())?;
                known.push(status.leader.map(ProcessName::Replica));
            }
            match &known[0] {
                Some(leader) if some.contains(leader) && known.iter().all(|k| *k == known[0]) => {
                    Ok(leader.clone())
                }
                _ => Err(format!("known leaders: {known:?}")),
            }
        };
        Ok(self
            .cluster
            .wait_until("a leader among these replicas", probe)
            .await?)
    }

    /// Waits until a process has killed itself at a failpoint.
    pub async fn wait_killed(&mut self, process: &ProcessName) -> anyhow::Result<()> {
        let status = self.cluster.wait_exit(process).await?;
        ensure!(
            status.signal() == Some(9),
            "{process} did not kill itself: {status}"
        );
        Ok(())
    }

    /// Starts every process that does not run, and waits until the cluster is ready.
    pub async fn restart_missing(&mut self) -> anyhow::Result<()> {
        self.start_missing()?;
        Ok(self.cluster.wait_ready().await?)
    }

    /// The same without waiting: a hosted participant is not ready while its database is down, or its journal is refused.
    pub fn start_missing(&mut self) -> anyhow::Result<()> {
        let slots = self
            .cluster
            .slots()
            .iter()
            .filter(|slot| !slot.is_started());
        let missing: Vec<_> = slots.map(|slot| slot.name().clone()).collect();
        for process in missing {
            self.cluster.restart(&process)?;
        }
        Ok(())
    }

    /// Starts another copy of a participant with a [journal](Setup::journal), and waits until it stands by.
    pub async fn start_standby(&mut self, name: &str, number: u32) -> anyhow::Result<ProcessName> {
        let copy = ProcessName::copy(name, number);
        self.cluster.add_slot(copy.clone())?;
        self.cluster.restart(&copy)?;
        self.wait_logged(&copy, "standing by").await?;
        Ok(copy)
    }

    /// Waits until every replica has applied the feature level.
    pub async fn wait_level(&mut self, level: u32) -> anyhow::Result<()> {
        let probe = async |cluster: &mut Cluster| {
            for replica in replicas() {
                let status = cluster.status(&replica).await;
                let found = status.map_err(|error| error.to_string())?.feature_level;
                if found != level {
                    return Err(format!("{replica} uses level {found}"));
                }
            }
            Ok(())
        };
        let what = "the feature level to be raised";
        Ok(self.cluster.wait_until(what, probe).await?)
    }

    /// Moves the data folder of a stopped process away. Returns its new path.
    pub fn move_folder_away(&self, process: &ProcessName) -> anyhow::Result<PathBuf> {
        let folder = self.cluster.slot(process)?.folder();
        let aside = folder.with_extension("aside");
        std::fs::rename(folder, &aside).with_context(|| folder.display().to_string())?;
        Ok(aside)
    }

    /// Replaces the current data folder by the one that was moved away.
    pub fn restore_folder(&mut self, process: &ProcessName, aside: &Path) -> anyhow::Result<()> {
        self.cluster.wipe(process)?;
        let folder = self.cluster.slot(process)?.folder();
        std::fs::rename(aside, folder).with_context(|| folder.display().to_string())
    }

    /// Waits until the cluster reports `txn` in `state`.
    pub async fn wait_state(&mut self, txn: TxnId, state: State) -> anyhow::Result<()> {
        self.wait_state_by(self.client.clone(), txn, state).await
    }

    /// Waits until the given replica reports `txn` in `state`. A follower may ask the leader.
    pub async fn wait_state_at(
        &mut self,
        process: &ProcessName,
        txn: TxnId,
        state: State,
    ) -> anyhow::Result<()> {
        self.wait_state_by(self.client_of(process)?, txn, state)
            .await
    }

    async fn wait_state_by(
        &mut self,
        client: Client,
        txn: TxnId,
        state: State,
    ) -> anyhow::Result<()> {
        let waited_for = format!("{txn} to be {state:?}");
        let probe = async move |_: &mut Cluster| {
            let seen = client.describe(txn).await;
            let seen = seen.map_err(|failure| failure.to_string())?.state();
            if seen == state {
                Ok(())
            } else {
                Err(format!("{seen:?}"))
            }
        };
        Ok(self.cluster.wait_until(&waited_for, probe).await?)
    }

    /// Waits until the leader reports this state for a participant's branch of `txn`.
    pub async fn wait_branch(
        &mut self,
        txn: TxnId,
        participant: &str,
        state: &str,
    ) -> anyhow::Result<()> {
        let waited_for = format!("{participant} to be {state} for {txn}");
        self.wait_branch_until(txn, participant, &waited_for, |found| found == state)
            .await
    }

    /// Waits until the leader has a participant's vote on `txn`.
    pub async fn wait_vote(&mut self, txn: TxnId, participant: &str) -> anyhow::Result<()> {
        let waited_for = format!("{participant} to vote on {txn}");
        self.wait_branch_until(txn, participant, &waited_for, |found| found != "asked")
            .await
    }

    async fn wait_branch_until(
        &mut self,
        txn: TxnId,
        participant: &str,
        waited_for: &str,
        fits: impl Fn(&str) -> bool,
    ) -> anyhow::Result<()> {
        let client = self.client.clone();
        let probe = async |_: &mut Cluster| {
            let described = client.describe(txn).await;
            let described = described.map_err(|failure| failure.to_string())?;
            let mut branches = described.branches.iter();
            let found = branches.find(|branch| branch.participant == participant);
            match found {
                Some(branch) if fits(&branch.state) => Ok(()),
                found => Err(format!("{found:?}")),
            }
        };
        Ok(self.cluster.wait_until(waited_for, probe).await?)
    }

    /// Waits until no participant holds a lock. Then every branch has its outcome.
    pub async fn wait_unlocked(&mut self) -> anyhow::Result<()> {
        for name in PARTICIPANTS {
            self.wait_unlocked_at(name).await?;
        }
        Ok(())
    }

    /// Waits until one participant holds no lock.
    pub async fn wait_unlocked_at(&mut self, name: &str) -> anyhow::Result<()> {
        let reader = self.reader(name)?;
        let probe = async move |_: &mut Cluster| match reader.locks().await {
            Ok(locks) if locks.is_empty() => Ok(()),
            Ok(locks) => Err(format!("{} locks are held", locks.len())),
            Err(failure) => Err(failure.to_string()),
        };
        let waited_for = format!("{name} to hold no lock");
        Ok(self.cluster.wait_until(&waited_for, probe).await?)
    }

    /// Whether the order `txn`, the only one in the stores, is applied. Fails if the two stores
    /// disagree.
    pub async fn is_applied(&self, txn: TxnId) -> anyhow::Result<bool> {
        let [orders, stock] = PARTICIPANTS;
        let order = self.value(orders, &txn.to_string()).await?.is_some();
        let taken = self.value(stock, BOOK).await? == Some(Value::from(1));
        ensure!(
            order == taken,
            "only one store has applied {txn}: order {order}, stock {taken}"
        );
        Ok(order)
    }

    /// Reads a committed value from a participant's store.
    pub async fn value(&self, participant: &str, key: &str) -> anyhow::Result<Option<Value>> {
        let mut values = self.reader(participant)?.get([key]).await?;
        values.pop().context("one key, one answer")
    }

    /// The outcome of `txn` as one replica reports it. Waits until the replica knows it.
    pub async fn outcome_at(
        &self,
        process: &ProcessName,
        txn: TxnId,
    ) -> anyhow::Result<OutcomeReport> {
        Ok(self.client_of(process)?.outcome(txn).await?)
    }

    /// Reads from a key-value participant.
    pub fn reader(&self, participant: &str) -> anyhow::Result<KvReader> {
        let address = self
            .cluster
            .slot(&ProcessName::participant(participant))?
            .address();
        Ok(self.client.kv(address.to_string())?)
    }

    /// Waits until the log of a process contains `words`. The process may end after that.
    pub async fn wait_logged(&mut self, process: &ProcessName, words: &str) -> anyhow::Result<()> {
        let log = self.cluster.slot(process)?.log().to_owned();
        let probe = async |_: &mut Cluster| {
            let text = std::fs::read_to_string(&log).map_err(|error| error.to_string())?;
            let is_there = text.contains(words).then_some(());
            is_there.ok_or_else(|| "not yet".to_owned())
        };
        let waited_for = format!("{process} to log {words:?}");
        match self.cluster.wait_until(&waited_for, probe).await {
            Err(ClusterError::Exited { process: ended, .. })
                if ended == *process && std::fs::read_to_string(&log)?.contains(words) =>
            {
                Ok(())
            }
            waited => Ok(waited?),
        }
    }
}
