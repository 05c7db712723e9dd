//! Starting and ending this replica's leadership.
//!
//! When Raft elects this replica, the owner proposes an activation record. When that record is applied,
//! this replica leads: it has a coordinator until Raft elects another leader or a proposal fails.

use std::time::Duration;

use tokio::sync::watch;
use triumvir_protocol::{
    Coordinator, CoordinatorOutputs, CoordinatorTimer, Epoch, Limits, Phase, Record, TxnId,
};
use triumvir_replication::{Leadership, Outcome, ReplicatedLog};

use triumvir_wire::versions::FEATURE_LEVEL_MIN;

use super::Owner;
use crate::owner::proposals::{Proposed, RETRY_AFTER};
use crate::owner::role::{Leading, Role};
use crate::owner::timers::Timers;

/// Raft refuses an activation until a majority has acknowledged the new leader. The owner first retries
/// `FAST_RETRIES` times, after pauses of 2, 4, 8, ... times `RETRY_MIN`, and then only on ticks.
const RETRY_MIN: Duration = Duration::from_millis(1);
const FAST_RETRIES: u32 = 7;

/// While no majority answers, the owner retries an activation only once in this number of ticks.
const RETRY_TICKS: u64 = 8;

/// When this number of activations in a row has been refused, the owner logs a line at level info. A
/// smaller number is normal after an election.
const REFUSALS_LOGGED: u32 = FAST_RETRIES + 2;

/// What the owner knows of Raft's elections, and of its own activations.
#[derive(Default)]
pub(super) struct Election {
    leadership: Option<watch::Receiver<Leadership>>,
    /// Increases whenever this replica proposes its activation or stops leading. It shows whether the
    /// result of a proposal belongs to an earlier leadership.
    generation: u64,
    /// How many activations in a row were refused.
    activations_refused: u32,
    /// When to propose again what Raft refused, if that is before the next tick.
    retry_at: Option<tokio::time::Instant>,
}

impl Election {
    /// Replication has started.
    pub(super) fn watch(&mut self, log: &ReplicatedLog) {
        self.leadership = Some(log.leadership());
    }

    pub(super) fn generation(&self) -> u64 {
        self.generation
    }

    /// The replica that Raft has elected, if it is known.
    pub(super) fn leader(&self) -> Option<u64> {
        self.leadership.as_ref()?.borrow().leader
    }

    /// Whether Raft has elected another replica than `me`.
    pub(super) fn is_following(&self, me: u64) -> bool {
        self.leader().is_some_and(|leader| leader != me)
    }

    /// Waits until Raft's leadership changes, or until it is time to retry.
    pub(super) async fn next(&mut self) {
        let leadership = async {
            let changed = match &mut self.leadership {
                Some(watched) => watched.changed().await.is_ok(),
                None => false,
            };
            if !changed {
                std::future::pending().await
            }
        };
        let retry = async {
            match self.retry_at {
                Some(at) => tokio::time::sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = leadership => {}
            () = retry => {}
        }
    }
}

impl Owner {
    /// Adapts the role to Raft's leadership: stops leading, or proposes an activation.
    pub(super) fn reconsider_role(&mut self) {
        self.election.retry_at = None;
        let Some(watched) = &mut self.election.leadership else {
            return;
        };
        let now = *watched.borrow_and_update();
        let own = now.is_leader.then_some(now.term);
        if own.is_none() {
            self.election.activations_refused = 0;
        }
        if self.role.term().is_some() && self.role.term() != own {
            self.depose("Raft has another leader");
        }
        if let Some(term) = own
            && matches!(self.role, Role::Following)
            // No batch of an earlier leadership is in flight: all are applied or refused.
            && self.proposals.is_idle()
            && self.may_activate()
        {
            self.activate(term);
        }
    }

    /// Whether to propose an activation now: at first always, later when a majority has answered recently
    /// or every [`RETRY_TICKS`].
    fn may_activate(&self) -> bool {
        let last_quorum = || {
            let status = self.log.as_ref().map(ReplicatedLog::status)?;
            status.quorum_ack_millis.map(Duration::from_millis)
        };
        self.election.activations_refused <= FAST_RETRIES
            || self.ticks.is_multiple_of(RETRY_TICKS)
            || last_quorum().is_some_and(|ago| ago < self.config.raft.election_timeout_min)
    }

    /// Whether `txn` waits for a record that this leader cannot store, because no majority answers it. A reply to an inquiry
    /// would only keep the participants from finishing the transaction among themselves.
    pub(super) fn cannot_decide(&self, txn: TxnId) -> bool {
        let (Some(log), Some(coordinator)) = (&self.log, self.role.coordinator()) else {
            return false;
        };
        let silence = log.status().quorum_ack_millis.map(Duration::from_millis);
        matches!(
            coordinator.phase(txn),
            Some(Phase::Voting | Phase::Proposed)
        ) && silence.is_some_and(|time| time > 2 * self.config.raft.election_timeout_max)
            && log.members().voters.len() > 1
    }

    fn activate(&mut self, term: u64) {
        let nonce = rand::random();
        if self.election.activations_refused == 0 {
            tracing::info!(term, "elected by Raft; activating");
        } else {
            tracing::debug!(
                term,
                refused = self.election.activations_refused,
                "activating again"
            );
        }
        self.election.generation += 1;
        self.role = Role::Activating { term, nonce };
        let replica = self.me;
        self.proposals.extend([
            Record::Activate { replica, nonce },
            Record::FeatureLevel(FEATURE_LEVEL_MIN),
        ]);
    }

    /// An activation record of this replica or of another one was applied.
    pub(super) fn on_activated(&mut self, epoch: Epoch, nonce: u64) {
        let term = match self.role {
            Role::Activating { term, nonce: own } if own == nonce => term,
            Role::Leading(_) => return self.depose("another activation was applied"),
            Role::Following | Role::Activating { .. } => return,
        };
        let limits = Limits {
            inflight_max: self.config.inflight_max,
            open_max: self.config.open_max,
        };
        let mut out = CoordinatorOutputs::default();
        let coordinator = Coordinator::new(self.rules, limits, &self.decisions, &mut out);
        let timers = Timers::new(&self.config);
        self.election.activations_refused = 0;
        self.role = Role::Leading(Box::new(Leading {
            term,
            coordinator,
            timers,
        }));
        tracing::info!(%epoch, term, taken_over = self.decisions.open().len(), "leading");
        self.saga_metrics.skip(self.decisions.sagas());
        self.carry_out(out);
        self.sessions.send_to_all();
    }

    /// Ends this leadership. It drops the callers' reply channels, so the services send these calls to the
    /// next leader.
    pub(super) fn depose(&mut self, why: &str) {
        let callers = self.callers.len();
        match self.role {
            // The first activations after an election are often refused.
            Role::Activating { .. } if self.election.activations_refused != REFUSALS_LOGGED => {
                tracing::debug!(why, "not activated");
            }
            Role::Activating { .. } => tracing::info!(why, "still not activated"),
            Role::Leading(_) | Role::Following => tracing::info!(why, callers, "no longer leading"),
        }
        self.role = Role::Following;
        self.election.generation += 1;
        self.proposals.clear();
        self.callers.clear();
        self.limited_clients.clear();
        self.parts.drop_calls();
        self.outside.waiting.clear();
    }

    /// A proposed batch was applied or failed.
    ///
    /// Records must be applied in the order in which the coordinator proposed them. If a failed batch makes
    /// this order uncertain, this leadership ends. If Raft still has this replica as its leader, it activates
    /// again.
    pub(super) fn on_proposed(&mut self, proposed: Proposed) {
        if proposed.generation != self.election.generation {
            // A batch of an earlier leadership. The next activation may have waited for it.
            return self.reconsider_role();
        }
        let applied = matches!(proposed.outcome, Outcome::Applied { .. });
        match self.role {
            Role::Leading(_) => {
                if !self.proposals.note(proposed) {
                    self.depose("a batch was not accepted");
                } else if !applied {
                    self.election.retry_at = Some(tokio::time::Instant::now() + RETRY_AFTER);
                }
            }
            Role::Activating { .. } if !applied => {
                self.election.activations_refused =
                    self.election.activations_refused.saturating_add(1);
                let fast = self.election.activations_refused <= FAST_RETRIES;
                let delay = fast.then(|| RETRY_MIN * (1 << self.election.activations_refused));
                self.election.retry_at = delay.map(|delay| tokio::time::Instant::now() + delay);
                self.depose("a batch was not accepted");
            }
            Role::Activating { .. } | Role::Following => {}
        }
    }

    pub(super) fn on_timer(&mut self, txn: TxnId, timer: CoordinatorTimer) {
        match timer {
            CoordinatorTimer::Vote => {
                self.coordinate(|coordinator, _, out| coordinator.on_vote_timeout(txn, out));
            }
            CoordinatorTimer::Resend => {
                let Role::Leading(leading) = &mut self.role else {
                    return;
                };
                let mut out = CoordinatorOutputs::default();
                leading.coordinator.on_resend(txn, &mut out);
                // Never propose a record twice: the first proposal is applied, or its failure ends this
                // leadership. Repeated proposals would accumulate while no majority answers.
                out.propose.clear();
                // What such a participant has not read yet is still on its way.
                out.send.retain(|(to, ..)| !self.sessions.is_behind(*to));
                self.carry_out(out);
                if let Role::Leading(leading) = &mut self.role {
                    leading.timers.settle(txn);
                }
            }
        }
    }
}
