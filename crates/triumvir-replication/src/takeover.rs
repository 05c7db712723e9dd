//! Fast failover when the leader's process has died. The operating system then closes its
//! connections and refuses new ones, so the followers need not wait for the election timeout.
//!
//! This only starts an election earlier; votes, terms and logs decide it as always. A leader that a
//! majority can still reach stays in office, however many connections break. If the process is
//! paused, the network is partitioned, or the machine is lost, connections are not refused. Then
//! the election timeout starts the election.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use openraft::errors::Fatal;
use openraft::raft::TransferLeaderRequest;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use triumvir_wire::v1;

use crate::machine::Raft;
use crate::peers::Peers;
use crate::types::{LogId, Members, TypeConfig, Vote};
use crate::{codec, raft_state};

/// How long the leader is checked after a connection from it broke. A dying process closes its
/// sockets one after the other, so it may refuse new connections only a little later.
const CHECK_DURATION: Duration = Duration::from_millis(60);
/// Pause between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(3);
/// The timeout of one answer. Waiting longer would not make the failover faster than the election
/// timeout does.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(50);
/// Pause between two pre-votes in a new cluster.
const FIRST_ELECTION_PAUSE: Duration = Duration::from_millis(100);

/// Checks whether the leader's process is alive. Clones share one alarm.
#[derive(Clone)]
pub(crate) struct Takeover {
    pub(crate) raft: Raft,
    pub(crate) peers: Arc<Peers>,
    pub(crate) replica: u64,
    pub(crate) members: watch::Receiver<Members>,
    /// The pause after an early election. If that election fails, the regular election timeout
    /// starts the next one.
    pub(crate) election_timeout: Duration,
    pub(crate) alarm: Arc<Notify>,
}

/// This replica's vote and its last log entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct View {
    pub(crate) vote: Vote,
    pub(crate) last: Option<LogId>,
}

impl View {
    /// The leader, if a majority has granted the vote.
    fn leader(&self) -> Option<u64> {
        self.vote.committed.then_some(self.vote.leader_id.node_id)
    }
}

impl Takeover {
    /// Call this when a connection from the leader breaks, or when another replica asks about the
    /// leader.
    pub(crate) fn raise_alarm(&self) {
        self.alarm.notify_one();
    }

    /// Checks the leader after every alarm, until Raft stops.
    pub(crate) async fn run(self) {
        loop {
            self.alarm.notified().await;
            match self.check_leader().await {
                Ok(true) => sleep(self.election_timeout).await,
                Ok(false) => {}
                Err(_) => return, // Raft has stopped.
            }
        }
    }

    /// The first election of a new cluster fails, because the others start Raft only after they have seen that the
    /// cluster is formed. This starts the second one as soon as a majority would vote, not after the election timeout.
    pub(crate) async fn repeat_first_election(self) -> Result<(), Fatal<TypeConfig>> {
        let until = Instant::now() + self.election_timeout;
        while Instant::now() < until {
            sleep(FIRST_ELECTION_PAUSE).await;
            let view = self.view().await?;
            if view.leader().is_some() || view.vote.leader_id.term > 1 {
                break;
            }
            let pre_vote = true;
            self.raft.trigger().elect(pre_vote).await?;
        }
        Ok(())
    }

    /// Starts an election if the leader's process has died. Returns whether it has started one.
    async fn check_leader(&self) -> Result<bool, Fatal<TypeConfig>> {
        let until = Instant::now() + CHECK_DURATION;
        while Instant::now() < until {
            let view = self.view().await?;
            if self.is_gone(&view).await && self.should_take_over(&view).await {
                tracing::info!(leader = ?view.leader(), "the leader's process has died; starting an election");
                let to_self = TransferLeaderRequest::new(view.vote, self.replica, view.last);
                // Raft refuses this if the vote has changed or the log is still being written. Then
                // the election timeout starts the election.
                let started = self.raft.handle_transfer_leader(to_self).await?;
                return Ok(started.is_ok());
            }
            sleep(CHECK_INTERVAL).await;
        }
        Ok(false)
    }

    pub(crate) async fn view(&self) -> Result<View, Fatal<TypeConfig>> {
        let view = raft_state::read(&self.raft, |state| View {
            vote: *state.vote_ref(),
            last: state.log_ids.last().copied(),
        });
        view.await
    }

    /// Whether another replica leads, according to `view`, and its host refuses connections.
    pub(crate) async fn is_gone(&self, view: &View) -> bool {
        let Some(leader) = view.leader().filter(|leader| *leader != self.replica) else {
            return false;
        };
        let Some(address) = self.peers.address(leader) else {
            return false;
        };
        let address = address.rsplit("://").next().unwrap_or_default();
        match timeout(ANSWER_TIMEOUT, triumvir_transport::probe(address)).await {
            Ok(Err(error)) => error.kind() == io::ErrorKind::ConnectionRefused,
            Ok(Ok(_)) | Err(_) => false,
        }
    }

    /// Whether a majority agrees that the leader is gone, and this replica has the longest log
    /// among them. Ties go to the highest replica id.
    async fn should_take_over(&self, view: &View) -> bool {
        let members = self.members.borrow().clone();
        if members.changing || !members.voters.contains_key(&self.replica) {
            return false;
        }
        let others = members.voters.keys().copied();
        let others =
            others.filter(|replica| *replica != self.replica && Some(*replica) != view.leader());
        let answers = join_all(others.map(|replica| self.ask(replica, view))).await;
        let agree: Vec<_> = answers.into_iter().flatten().collect();
        let own = (view.last, self.replica);
        1 + agree.len() > members.voters.len() / 2 && agree.iter().all(|other| *other < own)
    }

    /// Asks another replica. Returns its last log entry and its id if it agrees that the leader is
    /// gone.
    async fn ask(&self, replica: u64, view: &View) -> Option<(Option<LogId>, u64)> {
        let request = v1::LeaderGoneRequest {
            envelope: Some(self.peers.envelope(replica)),
            vote: Some(codec::vote(&view.vote)),
        };
        let mut client = self.peers.client(replica).ok()?;
        let answer = timeout(ANSWER_TIMEOUT, client.leader_gone(request)).await;
        let answer = answer.ok()?.ok()?.into_inner();
        answer
            .gone
            .then(|| (answer.last.map(codec::log_id_from), replica))
    }
}
