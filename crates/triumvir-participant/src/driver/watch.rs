//! Metrics and log lines about branches.

use std::collections::{BTreeSet, HashSet};
use std::time::UNIX_EPOCH;

use metrics::{Counter, counter};
use triumvir_faults::clock;
use triumvir_protocol::{
    Alarm, Answer, Branch, BranchState, Force, Message, ParticipantId, ParticipantTimer, ReplicaId,
    Request, Target, TxnId,
};

/// Maximum number of log lines about branches that became overdue in one publishing interval, and of
/// lines about branches that were resolved. Further events are only counted.
const LINES_MAX: usize = 20;

/// The kinds of alarms, as the metric names them.
const NO_BRANCH: &str = "no-branch";
const CONTRADICTION: &str = "contradiction";

/// The branches in doubt. A branch in doubt is *overdue* if its inquire or finish timer has expired.
pub(super) struct Watch {
    in_doubt: BTreeSet<TxnId>,
    overdue: HashSet<TxnId>,
    /// Since the last publication: how many branches became overdue, and how many overdue branches
    /// were resolved.
    news: (usize, usize),
    votes: Votes,
}

/// The vote counters, looked up once.
struct Votes {
    yes: Counter,
    read: Counter,
    no: Counter,
}

impl Watch {
    pub(super) fn restore<'a>(branches: impl Iterator<Item = (TxnId, &'a Branch)>) -> Self {
        let votes =
            |vote: &'static str| counter!("triumvir_participant_votes_total", "vote" => vote);
        // From now on the metric exists, so that an alert sees it change from 0 to 1.
        for kind in [NO_BRANCH, CONTRADICTION] {
            counter!("triumvir_participant_alarms_total", "kind" => kind).increment(0);
        }
        counter!("triumvir_participant_late_requests_total").increment(0);
        counter!("triumvir_participant_malformed_messages_total").increment(0);
        counter!("triumvir_participant_journal_reads_total").increment(0);
        counter!("triumvir_participant_carried_takeovers_total").increment(0);
        Self {
            in_doubt: branches.map(|(txn, _)| txn).collect(),
            overdue: HashSet::new(),
            news: (0, 0),
            votes: Votes {
                yes: votes("yes"),
                read: votes("read"),
                no: votes("no"),
            },
        }
    }

    pub(super) fn recorded(&mut self, force: &Force) {
        match force {
            Force::Branch(txn, branch) if branch.is_live() => {
                self.in_doubt.insert(*txn);
            }
            Force::Branch(txn, branch) => self.resolved(*txn, Some(&branch.state)),
            Force::Forget(txn) => self.resolved(*txn, None),
            Force::Horizon(_) => {}
        }
    }

    fn resolved(&mut self, txn: TxnId, state: Option<&BranchState>) {
        self.in_doubt.remove(&txn);
        if self.overdue.remove(&txn) {
            let outcome = match state {
                Some(BranchState::Committed) => "committed",
                Some(BranchState::Aborted) => "aborted",
                Some(BranchState::Read { .. }) => "released",
                _ => "forgotten by the cluster",
            };
            self.news.1 += 1;
            if self.news.1 <= LINES_MAX {
                tracing::info!(%txn, outcome, "the branch is no longer in doubt");
            }
        }
    }

    pub(super) fn expired(&mut self, txn: TxnId, timer: ParticipantTimer) {
        match timer {
            ParticipantTimer::Inquire | ParticipantTimer::Finish
                if self.in_doubt.contains(&txn) && self.overdue.insert(txn) =>
            {
                self.news.0 += 1;
                if self.news.0 <= LINES_MAX {
                    tracing::warn!(%txn, "the branch is in doubt; asking for its outcome");
                }
            }
            ParticipantTimer::Work => tracing::debug!(%txn, "preparing the branch took too long"),
            _ => {}
        }
    }

    pub(super) fn sent(&self, target: Target, txn: TxnId, message: &Message) {
        let vote = match message {
            Message::Answer(Answer::Yes { .. }) => &self.votes.yes,
            Message::Answer(Answer::Read { .. }) => &self.votes.read,
            Message::Answer(Answer::No { reason }) => {
                tracing::debug!(%txn, code = reason.code(), "voted no");
                &self.votes.no
            }
            Message::Request(request) => {
                if let Target::Peer(peer) = target {
                    asked(peer, txn, request);
                }
                return;
            }
            _ => return,
        };
        vote.increment(1);
    }

    /// Counts requests of a replica that is no longer the leader.
    pub(super) fn late(&self, replica: ReplicaId, requests: usize) {
        counter!("triumvir_participant_late_requests_total").increment(requests as u64);
        tracing::debug!(%replica, requests, "requests of a former leader");
    }

    pub(super) fn alarm(&self, txn: TxnId, alarm: Alarm) {
        let (kind, text) = match alarm {
            Alarm::NoBranch => (
                NO_BRANCH,
                "ALARM: asked to continue a branch that the journal does not have",
            ),
            Alarm::Contradiction => (
                CONTRADICTION,
                "ALARM: received the opposite of the outcome that was carried out here",
            ),
        };
        counter!("triumvir_participant_alarms_total", "kind" => kind).increment(1);
        tracing::error!(%txn, kind, "{text}");
    }

    /// Updates the gauges. Logs a summary if single log lines were left out.
    pub(super) fn publish(&mut self, calls: usize) {
        let (asking, resolved) = std::mem::take(&mut self.news);
        if asking > LINES_MAX || resolved > LINES_MAX {
            let overdue = self.overdue.len();
            tracing::warn!(asking, resolved, overdue, "many branches are in doubt");
        }
        metrics::gauge!("triumvir_participant_branches_in_doubt").set(self.in_doubt.len() as f64);
        let now = clock::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let oldest = self
            .in_doubt
            .first()
            .map_or(0.0, |txn| now.as_secs_f64() - txn.millis() as f64 / 1000.0);
        metrics::gauge!("triumvir_participant_oldest_in_doubt_seconds").set(oldest.max(0.0));
        metrics::gauge!("triumvir_participant_resource_calls").set(calls as f64);
    }
}

/// Logs a request to a peer.
fn asked(peer: ParticipantId, txn: TxnId, request: &Request) {
    match request {
        Request::Fence { ballot } => {
            tracing::info!(%txn, %peer, %ballot, "fence round: asking for a promise");
        }
        Request::Accept { ballot, .. } => {
            tracing::info!(%txn, %peer, %ballot, "fence round: proposing abort");
        }
        Request::DoCommit | Request::Abort => {
            tracing::debug!(%txn, %peer, ?request, "reporting the outcome to a peer");
        }
        _ => {}
    }
}
