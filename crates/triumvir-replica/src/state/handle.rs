//! The state that all services of the process share: the channel to the owner task, the owner's published
//! view, and the connections to other replicas.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{broadcast, mpsc, oneshot, watch};
use tokio_util::task::TaskTracker;
use triumvir_findings::Tracker;
use triumvir_protocol::DiskId;
use triumvir_replication::ReplicatedLog;
use triumvir_transport::Credentials;
use triumvir_wire::MemoryBudget;

use crate::state::health::Health;
use crate::state::input::{Input, OutcomeEvent};
use crate::state::peer_addresses::Named;
use crate::state::peer_channels::PeerChannels;
use crate::state::start_counters::Starts;
use crate::state::survey::Survey;
use crate::state::turns::Turns;
use crate::state::view::View;
use crate::time::clock::ClusterClock;
use crate::{Config, Shutdown};

/// Shared by every service.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) config: Arc<Config>,
    pub(crate) clock: Arc<ClusterClock>,
    /// What is wrong with the replicas, as this one sees it.
    pub(crate) health: watch::Sender<Health>,
    /// Since when each finding stands, counted from `started`.
    pub(crate) findings: Mutex<Tracker>,
    pub(crate) started: Instant,
    /// The last participant that was refused because it belongs to another cluster, and when.
    pub(crate) foreign: watch::Sender<Option<(Arc<str>, Instant)>>,
    pub(crate) disk: DiskId,
    pub(crate) starts: Starts,
    pub(crate) named: Named,
    pub(crate) survey: Mutex<Survey>,
    pub(crate) turns: Turns,
    /// Whether the data folder held Raft's state when the process started.
    pub(crate) had_state: bool,
    pub(crate) inbox: mpsc::Sender<Input>,
    pub(crate) view: watch::Receiver<View>,
    pub(crate) outcomes: broadcast::Sender<OutcomeEvent>,
    /// The position of the last commit that this replica has applied.
    pub(crate) last_commit: watch::Receiver<u64>,
    pub(crate) credentials: Credentials,
    pub(crate) peer_channels: PeerChannels,
    pub(crate) relay_channels: PeerChannels,
    /// What waits in this process, in bytes.
    pub(crate) memory: MemoryBudget,
    /// Tracks unanswered calls. Each call holds a token, so that draining can wait for them.
    pub(crate) calls: TaskTracker,
    pub(crate) shutdown: Shutdown,
    /// Set once replication has started.
    pub(crate) log: OnceLock<ReplicatedLog>,
}

impl Shared {
    /// The pause before a failed call is tried again.
    pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(50);

    pub(crate) fn survey(&self) -> MutexGuard<'_, Survey> {
        self.survey.lock()
    }

    /// The current view.
    pub(crate) fn view(&self) -> View {
        self.view.borrow().clone()
    }

    /// The leader's address, if one is known and it is not this replica.
    pub(crate) fn leader_address(&self) -> Option<String> {
        let leader = self
            .view
            .borrow()
            .leader
            .filter(|leader| *leader != self.config.replica)?;
        self.address(leader)
    }

    /// The address of `replica`.
    pub(crate) fn address(&self, replica: u64) -> Option<String> {
        let members = self
            .log
            .get()
            .map(ReplicatedLog::members)
            .unwrap_or_default();
        let member = members.member(replica).map(|member| member.address.clone());
        member.or_else(|| self.config.initial_cluster.members().get(&replica).cloned())
    }

    /// The leader's address for error messages. Unlike [`Self::leader_address`], it may be this replica's.
    pub(crate) fn leader_hint(&self) -> Option<String> {
        let leader = self.view.borrow().leader?;
        match leader == self.config.replica {
            true => Some(self.config.advertised()),
            false => self.address(leader),
        }
    }

    /// Sends a request to the owner. `None` if the owner has ended or drops the request, which it does when
    /// this replica does not lead.
    pub(crate) async fn ask<T>(
        &self,
        input: impl FnOnce(oneshot::Sender<T>) -> Input,
    ) -> Option<T> {
        let (reply, answer) = oneshot::channel();
        self.inbox.send(input(reply)).await.ok()?;
        answer.await.ok()
    }
}
