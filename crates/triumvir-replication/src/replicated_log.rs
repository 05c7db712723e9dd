//! The handle of the replicated log: start, propose, read, transfer leadership. Membership changes
//! are in `membership`.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::future::BoxFuture;
use openraft::ReadPolicy;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{
    Fatal, InitializeError as RaftInitializeError, LinearizableReadError, RaftError,
};
use tokio::sync::{Mutex, mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use triumvir_storage::{Database, RaftLog, RaftSnapshots, StorageError, Writer};
use triumvir_wire::v1::replication_server::ReplicationServer;

use crate::applied_members::AppliedMembers;
use crate::compaction;
use crate::config::Config;
use crate::error::{InitializeError, ReadError, StartError, Stopped, TransferError};
use crate::log_store::LogStore;
use crate::machine::{MachineEvent, MachineProxy, Raft};
use crate::network::Network;
use crate::peers::{MESSAGE_BYTES_MAX, Peers};
use crate::proposal::Proposal;
use crate::service::ReplicationService;
use crate::snapshots::Snapshots;
use crate::status::{Leadership, Status};
use crate::takeover::Takeover;
use crate::types::{Data, GROUP, Member, Members, ProposalResponder, TypeConfig};

/// Whether the data folder has no Raft state: no vote, no entry, no snapshot.
///
/// A member that finds its folder pristine has lost its disk. It must not start under its old id,
/// because it may have voted and acknowledged entries that it no longer has.
///
/// # Errors
///
/// When the database cannot be read.
pub fn is_pristine(database: &Database) -> Result<bool, StorageError> {
    Ok(RaftLog::new(GROUP).load(database)?.is_empty()
        && RaftSnapshots::new(GROUP).current(database)?.is_none())
}

/// This replica's part in the Raft group. Clones share it.
#[derive(Clone)]
pub struct ReplicatedLog {
    pub(crate) raft: Raft,
    pub(crate) peers: Arc<Peers>,
    pub(crate) config: Arc<Config>,
    leadership: watch::Receiver<Leadership>,
    members: watch::Receiver<Members>,
    pub(crate) applied_members: AppliedMembers,
    /// Held during a membership change.
    pub(crate) change_lock: Arc<Mutex<()>>,
    takeover: Takeover,
    snapshots: Snapshots,
    /// The entries up to this one are to leave the log.
    pub(crate) unwanted: Arc<AtomicU64>,
    writer: Writer,
    old_copy: Arc<OnceLock<String>>,
    watcher: Arc<MetricsWatcher>,
}

impl std::fmt::Debug for ReplicatedLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReplicatedLog")
            .field("replica", &self.config.replica)
            .finish_non_exhaustive()
    }
}

impl ReplicatedLog {
    /// Starts replication with the log in `database`. `writer` must be the process's only writer.
    ///
    /// The task that owns the replicated state must already receive the events sent to `machine`:
    /// this returns only after it has handled the snapshot and the entries known to be committed.
    ///
    /// # Errors
    ///
    /// When the log is unreadable or corrupted, or the configuration is invalid.
    pub fn start<'a>(
        config: Config,
        database: &'a Database,
        writer: &'a Writer,
        machine: mpsc::Sender<MachineEvent>,
    ) -> BoxFuture<'a, Result<Self, StartError>> {
        Box::pin(async move {
            let settings = Arc::new(config.to_openraft()?);
            let peers = Arc::new(Peers::new(&config));
            let log = LogStore::open(database, writer.clone())?;
            let snapshots = Snapshots::open(database, writer.clone())?;
            let (reader, snapshot_bytes) = (log.reader(), snapshots.size_bytes.clone());
            let network = Network {
                peers: peers.clone(),
                replica: config.replica,
                append_timeout: config.append_timeout,
            };
            let applied_members = AppliedMembers::default();
            let proxy = MachineProxy::new(
                machine,
                snapshots.clone(),
                applied_members.clone(),
                peers.catch_up.clone(),
            );
            let raft = Raft::new(config.replica, settings, network, log, proxy)
                .await
                .map_err(|error| StartError::Raft {
                    reason: error.to_string(),
                })?;
            // Ask Raft itself, because its metrics may not show the members yet.
            let members = raft
                .with_raft_state(|state| {
                    Members::of(state.membership_state.effective().membership())
                })
                .await
                .map_err(|error| StartError::Raft {
                    reason: error.to_string(),
                })?;
            peers.set_members(&members);
            let (metrics_watcher, leadership, members) =
                MetricsWatcher::start(&raft, peers.clone(), members);
            let (metrics_watcher, config) = (Arc::new(metrics_watcher), Arc::new(config));
            let takeover = Takeover {
                raft: raft.clone(),
                peers: peers.clone(),
                replica: config.replica,
                members: members.clone(),
                election_timeout: config.election_timeout_max,
                alarm: Arc::default(),
            };
            tokio::spawn(takeover.clone().run());
            let unwanted =
                compaction::spawn(raft.clone(), reader, snapshot_bytes, peers.catch_up.clone());
            Ok(Self {
                unwanted,
                snapshots,
                raft,
                peers,
                config,
                leadership,
                members,
                applied_members,
                change_lock: Arc::default(),
                takeover,
                writer: writer.clone(),
                old_copy: Arc::default(),
                watcher: metrics_watcher,
            })
        })
    }

    /// This replica's id.
    #[must_use]
    pub fn replica(&self) -> u64 {
        self.config.replica
    }

    /// Whether this replica has never voted and has no log, so that it belongs to no cluster yet.
    ///
    /// # Errors
    ///
    /// When this replica has stopped.
    pub async fn is_pristine(&self) -> Result<bool, Stopped> {
        // Raft logs an error if the caller is gone before the answer, so a task asks.
        let raft = self.raft.clone();
        let asked = tokio::spawn(async move { raft.is_initialized().await }).await;
        Ok(!asked
            .unwrap_or(Err(openraft::errors::Fatal::Stopped))
            .map_err(stopped)?)
    }

    /// Forms a cluster of `members`, which must include this replica. Call it on one pristine
    /// replica, or on several with the same members.
    ///
    /// # Errors
    ///
    /// [`InitializeError::NotPristine`] when this replica already belongs to a cluster.
    pub async fn initialize(&self, members: BTreeMap<u64, Member>) -> Result<(), InitializeError> {
        self.raft
            .initialize(members)
            .await
            .map_err(|error| match error {
                RaftError::APIError(RaftInitializeError::NotAllowed(_)) => {
                    InitializeError::NotPristine
                }
                RaftError::APIError(RaftInitializeError::NotInMembers(_)) => {
                    InitializeError::NotAMember
                }
                // The only invalid set of equal voters is the empty one.
                RaftError::APIError(RaftInitializeError::InvalidMembership(_)) => {
                    InitializeError::NotAMember
                }
                RaftError::Fatal(fatal) => InitializeError::Stopped {
                    reason: fatal.to_string(),
                },
            })?;
        tokio::spawn(self.takeover.clone().repeat_first_election());
        Ok(())
    }

    /// Proposes `data` and returns at once. Await the result for the outcome, or drop it.
    ///
    /// Proposals that one task makes one after the other keep this order in the log. A proposal
    /// makes progress even if nothing awaits it. This waits only while Raft's queue is full.
    pub async fn propose(&self, data: Bytes) -> Proposal {
        let (sender, result) = oneshot::channel();
        let sent = self
            .raft
            .client_write_ff(Data(data), Some(ProposalResponder(sender)))
            .await;
        Proposal::new(sent, result)
    }

    /// The leader, as this replica knows it. When this replica stops, the value shows no leader and
    /// the channel closes.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    /// The members as of the last membership change in this replica's log. The change may not be
    /// committed yet.
    #[must_use]
    pub fn members(&self) -> Members {
        self.members.borrow().clone()
    }

    /// Like [`ReplicatedLog::members`], with notification of changes.
    #[must_use]
    pub fn watch_members(&self) -> watch::Receiver<Members> {
        self.members.clone()
    }

    /// Waits until [`ReplicatedLog::members`] includes every change that is applied here. Another
    /// task publishes the members, and on a busy machine it can be later than the change's answer.
    pub(crate) async fn wait_members_published(&self) {
        let applied = self.applied_members.index();
        let mut published = self.watcher.members_index.clone();
        // An error means that Raft has stopped, so nothing more is published.
        let _ = published.wait_for(|index| *index >= applied).await;
    }

    /// The applied members and the log index of their last change, unless that index is `known`.
    /// Unlike [`ReplicatedLog::members`], this is never rolled back.
    #[must_use]
    pub fn applied_members(&self, known: Option<u64>) -> Option<(u64, Members)> {
        self.applied_members.members_if_changed(known)
    }

    /// Whether `replica` was a member and its removal is applied here. That is final.
    #[must_use]
    pub fn is_removed(&self, replica: u64) -> bool {
        self.applied_members.is_removed(replica)
    }

    /// Waits until this replica has stopped, and returns the reason: it was shut down, its disk
    /// failed, or the owner of its state has ended. In the last two cases the process should exit.
    pub async fn stopped(&self) -> Stopped {
        let mut metrics = self.raft.metrics();
        loop {
            let stopped = metrics.borrow_and_update().running_state.clone().err();
            if let Some(fatal) = stopped {
                return self::stopped(fatal);
            }
            if metrics.changed().await.is_err() {
                return self::stopped(Fatal::Stopped);
            }
        }
    }

    /// How another replica has shown that this data folder is an old copy. The process must then exit: it has forgotten
    /// what it has acknowledged.
    #[must_use]
    pub fn old_copy(&self) -> Option<String> {
        self.old_copy.get().cloned()
    }

    /// The current status of this replica.
    #[must_use]
    pub fn status(&self) -> Status {
        Status::of(&self.raft.metrics().borrow_watched())
    }

    /// Waits until the replicated state of this replica includes everything that any replica had
    /// acknowledged before this call. Returns the index of the last log entry that the state had to
    /// include; it may include later ones.
    ///
    /// This is Raft's ReadIndex: a majority confirms that this replica leads. It does not rely on
    /// clocks.
    ///
    /// # Errors
    ///
    /// When this replica does not lead, or a majority does not confirm it in time.
    pub async fn read_barrier(&self) -> Result<u64, ReadError> {
        let limit = self.config.election_timeout_max * 2;
        let ready = self.raft.ensure_linearizable(ReadPolicy::ReadIndex);
        match timeout(limit, ready).await {
            Ok(Ok(read)) => Ok(read.index()),
            Ok(Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(to)))) => {
                Err(ReadError::NotLeader {
                    leader: to.leader_id,
                })
            }
            Ok(Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)))) | Err(_) => {
                Err(ReadError::NoQuorum)
            }
            Ok(Err(RaftError::Fatal(fatal))) => Err(ReadError::Stopped {
                reason: fatal.to_string(),
            }),
        }
    }

    /// Transfers the leadership to `to`, or to the most up-to-date voter, and waits until another
    /// replica leads. Proposals are refused meanwhile.
    ///
    /// # Errors
    ///
    /// When this replica does not lead, `to` is not a voter, or no other replica took over in time.
    pub async fn transfer_leadership(&self, to: Option<u64>) -> Result<u64, TransferError> {
        let status = self.status();
        if !status.leadership.is_leader {
            return Err(TransferError::NotLeader {
                leader: status.leadership.leader,
            });
        }
        let voters = self.members().voters;
        let candidates = voters
            .keys()
            .copied()
            .filter(|replica| *replica != self.config.replica);
        let target = match to {
            Some(to) => candidates.into_iter().find(|replica| *replica == to),
            None => candidates.max_by_key(|replica| {
                status
                    .peers
                    .get(replica)
                    .and_then(|peer| peer.matched_index)
            }),
        };
        let target = target.ok_or(TransferError::NoTarget)?;
        let stopped = |fatal: Fatal<TypeConfig>| TransferError::Stopped {
            reason: fatal.to_string(),
        };
        self.raft
            .trigger()
            .transfer_leader(target)
            .await
            .map_err(stopped)?;
        let mut leadership = self.leadership();
        let taken_over = leadership.wait_for(|now| !now.is_leader && now.leader.is_some());
        match timeout(self.config.election_timeout_max * 5, taken_over).await {
            Ok(Ok(now)) => now.leader.ok_or(TransferError::Timeout),
            Ok(Err(_)) => Err(TransferError::Stopped {
                reason: "shut down".to_owned(),
            }),
            Err(_) => Err(TransferError::Timeout),
        }
    }

    /// Uses `address` for `replica` instead of its address in the membership. The other replicas
    /// are not affected.
    pub fn override_address(&self, replica: u64, address: impl Into<String>) {
        self.peers.override_address(replica, address.into());
    }

    /// The gRPC service that the other replicas call.
    #[must_use]
    pub fn service(&self) -> ReplicationServer<ReplicationService> {
        let service = ReplicationService {
            raft: self.raft.clone(),
            cluster: self.config.cluster.clone(),
            replica: self.config.replica,
            disk: self.config.disk,
            applied_members: self.applied_members.clone(),
            takeover: self.takeover.clone(),
            writer: self.writer.clone(),
            old_copy: self.old_copy.clone(),
            snapshots: self.snapshots.clone(),
        };
        ReplicationServer::new(service)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Stops replication and waits for its end. Proposals in flight resolve to
    /// [`Outcome::Stopped`](crate::Outcome::Stopped). The writer keeps running.
    pub async fn shutdown(&self) {
        if self.raft.shutdown().await.is_err() {
            tracing::error!("the Raft task panicked");
        }
    }
}

pub(crate) fn stopped(fatal: Fatal<TypeConfig>) -> Stopped {
    Stopped {
        reason: fatal.to_string(),
    }
}

/// Converts openraft's metrics into [`Leadership`] and [`Members`], and publishes them.
struct MetricsWatcher {
    task: JoinHandle<()>,
    /// The log index of the members that were published last.
    members_index: watch::Receiver<u64>,
}

impl MetricsWatcher {
    fn start(
        raft: &Raft,
        peers: Arc<Peers>,
        members: Members,
    ) -> (Self, watch::Receiver<Leadership>, watch::Receiver<Members>) {
        let mut metrics = raft.metrics();
        let now = Status::of(&metrics.borrow_watched()).leadership;
        let (leadership, leadership_watch) = watch::channel(now);
        let (members, members_watch) = watch::channel(members);
        let (published, members_index) = watch::channel(0);
        let task = tokio::spawn(async move {
            let mut membership_id = None;
            loop {
                let (now, changed) = {
                    let metrics = metrics.borrow_and_update();
                    let membership = &metrics.membership_config;
                    // Until the metrics report a membership entry, keep the members that Raft gave
                    // at start-up.
                    let changed = (*membership.log_id() != membership_id).then(|| {
                        membership_id = *membership.log_id();
                        Members::of(membership.membership())
                    });
                    if let Some(matched) = &metrics.replication {
                        let known = matched
                            .iter()
                            .filter_map(|(id, last)| Some((*id, (*last)?)));
                        peers.set_acknowledged(metrics.vote, known.collect());
                    }
                    let running = metrics.running_state.is_ok();
                    (running.then(|| Status::of(&metrics).leadership), changed)
                };
                if let Some(changed) = changed {
                    peers.set_members(&changed);
                    replace(&members, changed);
                    published.send_replace(membership_id.map_or(0, |id| id.index));
                }
                if let Some(now) = now {
                    replace(&leadership, now);
                    if metrics.changed().await.is_ok() {
                        continue;
                    }
                }
                // Raft has stopped, so this replica must no longer look like a leader.
                let term = leadership.borrow().term;
                replace(
                    &leadership,
                    Leadership {
                        term,
                        ..Leadership::default()
                    },
                );
                return;
            }
        });
        let watcher = Self {
            task,
            members_index,
        };
        (watcher, leadership_watch, members_watch)
    }
}

/// Sets the value, and notifies the receivers only if it has changed.
fn replace<T: PartialEq>(watched: &watch::Sender<T>, now: T) {
    watched.send_if_modified(|have| {
        let modified = *have != now;
        *have = now;
        modified
    });
}

impl Drop for MetricsWatcher {
    fn drop(&mut self) {
        self.task.abort();
    }
}
