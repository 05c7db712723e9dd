//! The participant's state machine. Each of its branches is a durable acceptor, as in Paxos.

mod branch;
mod carried;
mod copies;
mod fence;
mod joined;
mod outputs;
mod requests;

use std::collections::{BTreeMap, BTreeSet};

pub use branch::{Branch, BranchState};
pub use carried::Fate;
use fence::Round;
pub use joined::{Joined, NotJoined};
pub use outputs::{
    Action, Alarm, Force, Message, ParticipantOutputs, ParticipantTimer, PrepareResult, Source,
    Target,
};

use crate::{
    Answer, Ballot, Decision, Digest, Epoch, Horizon, HorizonNotice, Inquiry, Mode, NoReason,
    ParticipantId, Payload, Request, Rules, Terms, TxnId,
};

/// A participant's branches, and how it brings them to their outcomes.
///
/// # Contract
///
/// - Create it with [`Participant::restore`] from the journal, after the resource has recovered its
///   prepared branches. Call [`start`](Self::start) before any other event.
/// - After every call, make `force` durable, in order and in one write. Send the messages in `send`
///   only after that. If the write fails, stop the process.
/// - Carry out every [`Action`], in order for each transaction. Report the result with
///   [`on_prepared`](Self::on_prepared), [`on_applied`](Self::on_applied) or
///   [`on_undone`](Self::on_undone). The changes of the resource must be durable before or together
///   with the records that the report adds to `force`.
/// - Messages may be lost, repeated, delayed and reordered.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Participant {
    rules: Rules,
    id: ParticipantId,
    /// The highest epoch received. It is not stored on disk, because it only serves to ignore
    /// requests of former leaders early.
    epoch: Epoch,
    /// The highest horizon received. It is used only to answer requests about ids that have no
    /// branch here. It never ends or forgets a branch.
    horizon: Horizon,
    branches: BTreeMap<TxnId, Branch>,
    working: BTreeMap<TxnId, Working>,
    /// The decisions that the resource is applying.
    acting: BTreeMap<TxnId, Acting>,
    doubts: BTreeMap<TxnId, Doubt>,
    /// See [`Participant::with_commit_as_acceptance`].
    commit_is_acceptance: bool,
}

/// A branch that the resource is preparing. Lost in a crash.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Working {
    terms: Terms,
    age: TxnId,
    /// The sender of the latest can-commit, which will receive the vote.
    source: Source,
}

/// A decision that the resource is applying.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Acting {
    outcome: Decision,
    /// The parties that receive an answer when the result is durable.
    tell: BTreeSet<Target>,
    /// Set if the branch accepts at a coordinator's ballot by applying the decision: the party that receives the
    /// acknowledgement when that is durable.
    ack: Option<(Target, Ballot)>,
}

/// What a participant has learned so far about a branch in doubt. Lost in a crash.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Doubt {
    /// Whether a replica has sent a request about the branch since the last inquiry.
    heard: bool,
    /// Whether an inquiry was sent.
    inquired: bool,
    /// Number of consecutive inquiries that a replica answered without any progress.
    fruitless: u8,
    /// Peers that answered a poll and do not know the outcome.
    polled: BTreeSet<ParticipantId>,
    /// The highest ballot in the peers' answers and in this participant's own fence rounds.
    ballot: Ballot,
    /// The fence round that this participant is running.
    round: Option<Round>,
}

impl Doubt {
    /// Whether the participant still waits for the coordinator. It stops waiting after
    /// [`Participant::PATIENCE`] answers without progress, because a leader that cannot reach a
    /// majority can answer forever and decide nothing.
    fn is_left_to_coordinator(&self) -> bool {
        self.heard && self.fruitless < Participant::PATIENCE
    }
}

impl Participant {
    /// Number of periods of [`ParticipantTimer::Inquire`] for which a branch in doubt waits for a
    /// coordinator that answers but makes no progress. Together, these periods should be longer
    /// than the vote timeout: after them the participant polls its peers, and a peer that has not
    /// voted by then votes NO.
    pub const PATIENCE: u8 = 4;

    /// Rebuilds the state from the journal.
    pub fn restore(
        rules: Rules,
        id: ParticipantId,
        horizon: Horizon,
        branches: BTreeMap<TxnId, Branch>,
    ) -> Self {
        Self {
            rules,
            id,
            epoch: Epoch::default(),
            horizon,
            branches,
            working: BTreeMap::new(),
            acting: BTreeMap::new(),
            doubts: BTreeMap::new(),
            commit_is_acceptance: false,
        }
    }

    /// Starts the timers of all branches in doubt.
    pub fn start(&mut self, out: &mut ParticipantOutputs) {
        for (&txn, branch) in &self.branches {
            for &timer in branch.timers() {
                out.timer(txn, timer);
            }
        }
        if self.rules.stored_horizon_settles() {
            let notice = HorizonNotice {
                horizon: self.horizon,
                ..HorizonNotice::default()
            };
            self.on_horizon(&notice, out);
        }
    }

    /// This participant's id.
    pub fn id(&self) -> ParticipantId {
        self.id
    }

    /// The highest horizon received. Transactions at or below it that have no branch here are over.
    pub fn horizon(&self) -> Horizon {
        self.horizon
    }

    /// The durable branches, oldest first.
    pub fn branches(&self) -> &BTreeMap<TxnId, Branch> {
        &self.branches
    }

    /// The branches that hold locks until the outcome is known: prepared, pre-committed, or READ
    /// and not released.
    pub fn in_doubt(&self) -> impl Iterator<Item = (TxnId, &Branch)> {
        self.branches
            .iter()
            .filter(|(_, branch)| branch.is_live())
            .map(|(txn, b)| (*txn, b))
    }

    /// The highest epoch received since the start.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// The participant has received this epoch from a leader.
    pub fn on_epoch(&mut self, epoch: Epoch) {
        self.epoch = self.epoch.max(epoch);
    }

    /// A replica reports the horizon. If a transaction is over, its branch ends, or is forgotten if
    /// it has already ended. Branches of transactions with an open record do not change. Unfinished
    /// work at or below the bound is undone, because the participant's vote would no longer count.
    pub fn on_horizon(&mut self, notice: &HorizonNotice, out: &mut ParticipantOutputs) {
        let horizon = notice.horizon;
        if horizon > self.horizon {
            self.horizon = horizon;
            if !self.rules.horizon_unforced() {
                out.force.push(Force::Horizon(horizon));
            }
        }
        let late: Vec<_> = self
            .working
            .range(..=horizon.0)
            .map(|(txn, _)| *txn)
            .collect();
        for txn in late {
            self.cancel_work(txn, out);
        }
        let over = |txn, branch: &Branch| {
            notice.is_over(txn) || self.rules.forget_finished() && !branch.is_in_doubt()
        };
        let branches = self.branches.range(..=horizon.0);
        let over: Vec<_> = branches
            .filter(|(txn, branch)| over(**txn, branch) && !self.acting.contains_key(txn))
            .map(|(txn, branch)| (*txn, branch.outcome_when_over(), branch.is_live()))
            .collect();
        for (txn, outcome, live) in over {
            if let Some(outcome) = outcome {
                // A later notice makes the participant forget this branch, after it has ended.
                self.decide(txn, outcome, None, out);
                continue;
            }
            if live {
                out.actions.push((txn, Action::Release));
            }
            self.branches.remove(&txn);
            self.doubts.remove(&txn);
            out.force.push(Force::Forget(txn));
        }
    }

    /// Drops the results of a branch that has ended, to free memory. A leader that asks for them again
    /// gets empty results.
    pub fn drop_results(&mut self, txn: TxnId) {
        if let Some(branch) = self.branches.get_mut(&txn)
            && !branch.is_live()
        {
            branch.results = Payload::from([]);
        }
    }

    /// Undoes work for which the participant has not voted.
    fn cancel_work(&mut self, txn: TxnId, out: &mut ParticipantOutputs) {
        if self.working.remove(&txn).is_some() {
            out.actions.push((txn, Action::Cancel));
        }
    }

    /// The resource has finished an [`Action::Prepare`].
    pub fn on_prepared(&mut self, txn: TxnId, result: PrepareResult, out: &mut ParticipantOutputs) {
        // Without an entry, the work is no longer wanted: in the meantime the participant has
        // refused the transaction, or learned that it is over.
        let Some(Working { terms, age, source }) = self.working.remove(&txn) else {
            if !matches!(result, PrepareResult::No(_)) {
                out.actions.push((txn, Action::Abort));
            }
            return;
        };
        let digest = terms.digest;
        let promised = Ballot::ZERO;
        let (branch, answer) = match result {
            PrepareResult::Yes { results } => {
                let state = BranchState::Prepared {
                    terms,
                    age,
                    promised,
                    accepted: None,
                };
                (
                    Branch {
                        digest,
                        state,
                        results: results.clone(),
                    },
                    Answer::Yes { results },
                )
            }
            PrepareResult::Read { results } => {
                let state = BranchState::Read {
                    terms,
                    age,
                    released: false,
                };
                (
                    Branch {
                        digest,
                        state,
                        results: results.clone(),
                    },
                    Answer::Read { results },
                )
            }
            PrepareResult::No(reason) => {
                if !self.rules.no_tombstone() {
                    self.tombstone(txn, digest, reason.clone(), out);
                }
                out.answer(source.into(), txn, digest, Answer::No { reason });
                return;
            }
        };
        for &timer in branch.timers() {
            out.timer(txn, timer);
        }
        self.write(txn, branch, out);
        out.answer(source.into(), txn, digest, answer);
    }

    /// The resource has applied a committed branch.
    pub fn on_applied(&mut self, txn: TxnId, out: &mut ParticipantOutputs) {
        self.finish(
            txn,
            BranchState::Committed,
            Answer::Committed { results: None },
            out,
        );
    }

    /// The resource has undone an aborted branch.
    pub fn on_undone(&mut self, txn: TxnId, out: &mut ParticipantOutputs) {
        self.finish(txn, BranchState::Aborted, Answer::Aborted, out);
    }

    fn finish(
        &mut self,
        txn: TxnId,
        state: BranchState,
        answer: Answer,
        out: &mut ParticipantOutputs,
    ) {
        let (Some(acting), Some(branch)) = (self.acting.remove(&txn), self.branches.get(&txn))
        else {
            return; // The branch was never voted on.
        };
        let digest = branch.digest;
        let results = match acting.outcome {
            Decision::Commit => branch.results.clone(),
            Decision::Abort => Payload::from([]),
        };
        self.doubts.remove(&txn);
        let careless = acting.outcome == Decision::Commit && self.rules.forget_committed();
        if careless || self.horizon.covers(txn) && self.rules.stored_horizon_forgets() {
            self.branches.remove(&txn);
            out.force.push(Force::Forget(txn));
        } else {
            self.write(
                txn,
                Branch {
                    digest,
                    state,
                    results,
                },
                out,
            );
        }
        if let Some((target, ballot)) = acting.ack {
            out.answer(target, txn, digest, Answer::Ack { ballot });
        }
        for target in acting.tell {
            out.answer(target, txn, digest, answer.clone());
        }
    }

    /// The work timer has fired: preparing `txn` took too long.
    pub fn on_work_timeout(&mut self, txn: TxnId, out: &mut ParticipantOutputs) {
        let Some(Working { terms, source, .. }) = self.working.remove(&txn) else {
            return;
        };
        out.actions.push((txn, Action::Cancel));
        let reason = NoReason::Timeout;
        self.tombstone(txn, terms.digest, reason.clone(), out);
        out.answer(source.into(), txn, terms.digest, Answer::No { reason });
    }

    /// The inquire timer has fired: a branch is still in doubt. Asks every replica for the outcome.
    /// Also polls the peers if no replica answered the last inquiry, or if the answers brought no
    /// progress for [`Self::PATIENCE`] periods. A READ voter without peers then releases its locks.
    pub fn on_inquire(&mut self, txn: TxnId, out: &mut ParticipantOutputs) {
        if self.acting.contains_key(&txn) {
            return;
        }
        let Some(branch) = self.branches.get(&txn) else {
            return;
        };
        let (terms, prepared) = match &branch.state {
            BranchState::Prepared { terms, .. } => (terms.clone(), true),
            BranchState::Read {
                terms,
                released: false,
                ..
            } => (terms.clone(), false),
            _ => return,
        };
        let doubt = self.doubts.entry(txn).or_default();
        if doubt.inquired && doubt.heard && !self.rules.endless_patience() {
            doubt.fruitless = Self::PATIENCE.min(doubt.fruitless + 1);
        }
        let polls = doubt.inquired && !doubt.is_left_to_coordinator();
        if polls && !prepared && self.release_without_peers(txn, out) {
            return;
        }
        let doubt = self.doubts.entry(txn).or_default();
        if polls {
            for &peer in terms.participants.iter().filter(|peer| **peer != self.id) {
                out.ask(peer, txn, terms.digest, Request::Poll);
            }
        }
        doubt.inquired = true;
        doubt.heard &= self.rules.endless_patience();
        out.inquire(txn, Inquiry { terms });
        out.timer(txn, ParticipantTimer::Inquire);
        if prepared && self.rules.abort_alone() {
            self.decide(txn, Decision::Abort, None, out);
        }
    }

    /// The finish timer has fired: a pre-committed branch has not received do-commit. The outcome
    /// is certain, so the participant commits the branch and sends do-commit to its peers.
    pub fn on_finish(&mut self, txn: TxnId, out: &mut ParticipantOutputs) {
        if self.acting.contains_key(&txn) || self.rules.finish_waits() {
            return;
        }
        if let Some(Branch {
            digest,
            state: BranchState::PreCommitted { terms, .. },
            ..
        }) = self.branches.get(&txn)
        {
            for &peer in terms.participants.iter().filter(|peer| **peer != self.id) {
                out.ask(peer, txn, *digest, Request::DoCommit);
            }
            self.decide(txn, Decision::Commit, Some(Target::AllReplicas), out);
        }
    }

    /// The state PRECOMMITTED of the branch is durable. Together with the coordinator's record,
    /// this is evidence of the commit, so the branch can be applied without do-commit. The driver
    /// calls this method if a client waits until the commit is applied.
    pub fn on_pre_committed(&mut self, txn: TxnId, out: &mut ParticipantOutputs) {
        let branch = self.branches.get(&txn);
        let state = branch.map(|branch| &branch.state);
        if matches!(state, Some(BranchState::PreCommitted { .. })) {
            self.decide(txn, Decision::Commit, None, out);
        }
    }

    /// Lets the resource apply a decision for which there is evidence. The party `tell` receives an
    /// answer when the result is durable.
    fn decide(
        &mut self,
        txn: TxnId,
        outcome: Decision,
        tell: Option<Target>,
        out: &mut ParticipantOutputs,
    ) {
        let action = match outcome {
            Decision::Commit => Action::Commit,
            Decision::Abort => Action::Abort,
        };
        let acting = self.acting.entry(txn).or_insert_with(|| {
            out.actions.push((txn, action));
            Acting {
                outcome,
                tell: BTreeSet::new(),
                ack: None,
            }
        });
        assert_eq!(acting.outcome, outcome, "{txn}: evidence of both outcomes");
        acting.tell.extend(tell);
    }

    fn tombstone(
        &mut self,
        txn: TxnId,
        digest: Digest,
        reason: NoReason,
        out: &mut ParticipantOutputs,
    ) {
        let state = BranchState::Refused(reason);
        self.write(
            txn,
            Branch {
                digest,
                state,
                results: Payload::from([]),
            },
            out,
        );
    }

    fn write(&mut self, txn: TxnId, branch: Branch, out: &mut ParticipantOutputs) {
        out.force.push(Force::Branch(txn, branch.clone()));
        self.branches.insert(txn, branch);
    }
}
