//! A transaction in flight at the leader: the answers collected so far, and what to send next.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::counts::Counted;
use super::outputs::{AbortCause, Caller, CoordinatorOutputs, CoordinatorTimer, Milestone, Reply};
use super::record_decides;
use crate::{
    AbortReason, Accepted, Ballot, Decision, Decisions, Ended, Open, ParticipantId, Payload,
    Record, Request, Rules, Terms, TxnId,
};

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct InFlight {
    pub(super) terms: Terms,
    pub(super) age: TxnId,
    pub(super) payloads: BTreeMap<ParticipantId, Payload>,
    /// Whether the participants are asked although the application has proved their votes, because a lock has changed.
    pub(super) checks_proof: bool,
    pub(super) yes: BTreeSet<ParticipantId>,
    pub(super) read: BTreeSet<ParticipantId>,
    pub(super) results: BTreeMap<ParticipantId, Payload>,
    /// The record that is proposed and not yet applied.
    pub(super) pending: Option<Record>,
    pub(super) state: InFlightState,
    pub(super) callers: BTreeSet<Caller>,
    /// Listed participants that an operator has removed. The leader does not wait for them.
    pub(super) removed: BTreeSet<ParticipantId>,
    /// What this transaction adds to the coordinator's counts.
    pub(super) counted: Counted,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum InFlightState {
    /// Collecting votes: no record is applied yet.
    Voting,
    /// The coordinator has accepted a decision. It is not certain until a YES voter acknowledges
    /// it. `fence`: the ballot at which this leader is asking the voters for promises.
    Recorded {
        accepted: Accepted,
        voters: Arc<[ParticipantId]>,
        fence: Option<Ballot>,
    },
    /// Committed. `unconfirmed`: YES voters that have not confirmed it. `ended`: the End record is
    /// applied.
    Committed {
        unconfirmed: BTreeSet<ParticipantId>,
        ended: bool,
    },
    /// Aborted. `unconfirmed`: participants that may not know it yet.
    Aborted {
        cause: AbortCause,
        unconfirmed: BTreeSet<ParticipantId>,
    },
}

impl InFlight {
    pub(super) fn voting(
        decisions: &Decisions,
        terms: Terms,
        payloads: BTreeMap<ParticipantId, Payload>,
        age: TxnId,
    ) -> Self {
        // Carried work has no results, so nobody needs to be asked for them.
        let carried = terms
            .participants
            .iter()
            .filter(|_| terms.digest.is_carried());
        Self {
            results: carried.map(|id| (*id, Payload::from([]))).collect(),
            removed: decisions.removed_among(&terms.participants),
            terms,
            age,
            payloads,
            checks_proof: false,
            yes: BTreeSet::new(),
            read: BTreeSet::new(),
            pending: None,
            state: InFlightState::Voting,
            callers: BTreeSet::new(),
            counted: Counted::default(),
        }
    }

    /// Creates the entry for a committed transaction that has ended. It is needed when a client
    /// repeats its commit request and asks for the results.
    pub(super) fn ended(decisions: &Decisions, terms: Terms) -> Self {
        let state = InFlightState::Committed {
            unconfirmed: BTreeSet::new(),
            ended: true,
        };
        Self {
            state,
            ..Self::voting(decisions, terms, BTreeMap::new(), TxnId::default())
        }
    }

    pub(super) fn is_decided(&self) -> bool {
        matches!(
            self.state,
            InFlightState::Committed { .. } | InFlightState::Aborted { .. }
        )
    }

    pub(super) fn has_ended(&self) -> bool {
        matches!(self.state, InFlightState::Committed { ended: true, .. })
    }

    pub(super) fn phase(&self) -> super::Phase {
        match &self.state {
            InFlightState::Voting if self.pending.is_some() => super::Phase::Proposed,
            InFlightState::Voting => super::Phase::Voting,
            InFlightState::Recorded { .. } => super::Phase::Recorded,
            InFlightState::Committed { .. } => super::Phase::Committed,
            InFlightState::Aborted { .. } => super::Phase::Aborted,
        }
    }

    pub(super) fn propose(&mut self, record: Record, out: &mut CoordinatorOutputs) {
        debug_assert!(record.check().is_ok(), "proposed {record:?}");
        self.pending = Some(record.clone());
        out.propose.push(record);
    }

    pub(super) fn propose_abort(
        &mut self,
        txn: TxnId,
        reason: AbortReason,
        out: &mut CoordinatorOutputs,
    ) {
        if self.state == InFlightState::Voting && self.pending.is_none() {
            let digest = Some(self.terms.digest);
            self.propose(
                Record::Abort {
                    txn,
                    digest,
                    reason,
                },
                out,
            );
        }
    }

    /// Proposes an Abort record for a transaction that a NO has already aborted. A NO aborts only
    /// one content, but after this record no content under the id can commit.
    pub(super) fn close(&mut self, txn: TxnId, out: &mut CoordinatorOutputs) {
        if let (
            InFlightState::Aborted {
                cause: AbortCause::No(from, _),
                ..
            },
            None,
        ) = (&self.state, &self.pending)
        {
            let (digest, reason) = (Some(self.terms.digest), AbortReason::Reported(*from));
            self.propose(
                Record::Abort {
                    txn,
                    digest,
                    reason,
                },
                out,
            );
        }
    }

    /// Sends can-commit to every participant that has not voted.
    pub(super) fn ask_votes(&self, txn: TxnId, out: &mut CoordinatorOutputs) {
        for &participant in self.terms.participants.iter() {
            if !self.yes.contains(&participant) && !self.read.contains(&participant) {
                self.ask_vote(txn, participant, out);
            }
        }
    }

    pub(super) fn ask_vote(
        &self,
        txn: TxnId,
        participant: ParticipantId,
        out: &mut CoordinatorOutputs,
    ) {
        if self.awaits_application() {
            return;
        }
        let request = Request::CanCommit {
            terms: self.terms.clone(),
            payload: self.payloads.get(&participant).cloned(),
            age: self.age,
        };
        out.send(participant, txn, self.terms.digest, request);
    }

    /// A client repeated the commit request. If this leader knew the transaction only from an
    /// inquiry, it had no payloads. It can now send them.
    pub(super) fn supply(
        &mut self,
        txn: TxnId,
        (payloads, age): (BTreeMap<ParticipantId, Payload>, TxnId),
        out: &mut CoordinatorOutputs,
    ) {
        if self.state == InFlightState::Voting && self.pending.is_none() && self.payloads.is_empty()
        {
            self.payloads = payloads;
            self.age = age;
            self.ask_votes(txn, out);
        } else {
            self.answer_if_decided(txn, out);
        }
    }

    /// Sends one participant the request that matches the current state.
    pub(super) fn remind(&self, txn: TxnId, to: ParticipantId, out: &mut CoordinatorOutputs) {
        match &self.state {
            InFlightState::Voting => self.ask_vote(txn, to, out),
            InFlightState::Recorded {
                accepted,
                voters,
                fence,
            } if voters.contains(&to) => {
                let Accepted { ballot, value } = *accepted;
                let request = match fence {
                    Some(ballot) => Request::Fence { ballot: *ballot },
                    None => Request::Accept { ballot, value },
                };
                out.send(to, txn, self.terms.digest, request);
            }
            InFlightState::Recorded { .. } => {}
            InFlightState::Committed { .. } => {
                out.send(to, txn, self.terms.digest, Request::DoCommit)
            }
            InFlightState::Aborted { .. } => out.send(to, txn, self.terms.digest, Request::Abort),
        }
    }

    /// A record of this transaction was applied, and the transaction has not ended.
    pub(super) fn on_recorded(
        &mut self,
        rules: Rules,
        txn: TxnId,
        open: &Open,
        out: &mut CoordinatorOutputs,
    ) {
        if self.is_decided() {
            // A voter reported the decision while this leader's Accept record was pending. The End
            // record had to wait until the Accept record was applied.
            if !matches!(self.pending, Some(Record::End { .. })) {
                self.pending = None;
                self.end_if_confirmed(txn, out);
            }
            return;
        }
        if let InFlightState::Recorded { accepted, .. } = &self.state
            && *accepted == open.accepted
        {
            // The record changed nothing. It must not restart a ballot that is in progress.
            // Otherwise that ballot would cause another such record, and this would never end.
            return;
        }
        self.pending = None;
        out.milestone(txn, Milestone::Recorded);
        let accepted = open.accepted;
        let voters = open.voters.clone();
        if accepted.value == Decision::Commit && record_decides(open.terms.mode, &voters) {
            self.state = InFlightState::Recorded {
                accepted,
                voters,
                fence: None,
            };
            self.become_committed(txn, None, out);
            return;
        }
        let asked = if rules.count_read_ack() {
            &self.terms.participants
        } else {
            &voters
        };
        for voter in self.remaining(asked) {
            let Accepted { ballot, value } = accepted;
            out.send(
                voter,
                txn,
                self.terms.digest,
                Request::Accept { ballot, value },
            );
        }
        out.timer(txn, CoordinatorTimer::Resend);
        self.state = InFlightState::Recorded {
            accepted,
            voters,
            fence: None,
        };
        if !self.removed.is_empty() {
            self.continue_without_removed(txn, out);
        }
        if rules.answer_at_record() {
            let results = self.results.clone();
            self.reply_all(txn, &Reply::Committed { results }, out);
        }
    }

    /// An Abort or End record was applied, so this transaction has ended.
    pub(super) fn on_ended(&mut self, txn: TxnId, ended: Ended, out: &mut CoordinatorOutputs) {
        match ended.outcome {
            Decision::Commit => {
                if !matches!(self.state, InFlightState::Committed { .. }) {
                    self.become_committed(txn, None, out);
                }
                self.state = InFlightState::Committed {
                    unconfirmed: BTreeSet::new(),
                    ended: true,
                };
            }
            Decision::Abort if !self.is_decided() => {
                let cause = ended
                    .reason
                    .map_or(AbortCause::Unexplained, AbortCause::Recorded);
                self.become_aborted(txn, cause, None, out);
            }
            Decision::Abort => {}
        }
        self.pending = None;
        out.milestone(txn, Milestone::Ended);
    }

    /// Commit is certain: answers the callers and sends do-commit to all participants except
    /// `witness`, which has already applied the commit.
    pub(super) fn become_committed(
        &mut self,
        txn: TxnId,
        witness: Option<ParticipantId>,
        out: &mut CoordinatorOutputs,
    ) {
        let mut unconfirmed: BTreeSet<_> = match &self.state {
            InFlightState::Recorded { voters, .. } => self.remaining(voters).collect(),
            _ => BTreeSet::new(),
        };
        if let Some(witness) = witness {
            unconfirmed.remove(&witness);
        }
        self.payloads.clear();
        self.state = InFlightState::Committed {
            unconfirmed,
            ended: false,
        };
        out.milestone(txn, Milestone::Decided(Decision::Commit, None));
        self.answer_committed(txn, out);
        for participant in self.remaining(&self.terms.participants) {
            if Some(participant) != witness {
                out.send(participant, txn, self.terms.digest, Request::DoCommit);
            }
        }
        out.timer(txn, CoordinatorTimer::Resend);
        self.end_if_confirmed(txn, out);
    }

    /// Abort is certain: answers the callers and sends the abort to all participants except
    /// `witness`, which already knows it.
    pub(super) fn become_aborted(
        &mut self,
        txn: TxnId,
        cause: AbortCause,
        witness: Option<ParticipantId>,
        out: &mut CoordinatorOutputs,
    ) {
        self.payloads.clear();
        self.reply_all(txn, &Reply::Aborted(cause.clone()), out);
        out.milestone(
            txn,
            Milestone::Decided(Decision::Abort, Some(cause.clone())),
        );
        let mut unconfirmed: BTreeSet<_> = self.remaining(&self.terms.participants).collect();
        if let Some(witness) = witness {
            unconfirmed.remove(&witness);
        }
        for &participant in &unconfirmed {
            out.send(participant, txn, self.terms.digest, Request::Abort);
        }
        self.state = InFlightState::Aborted { cause, unconfirmed };
        out.timer(txn, CoordinatorTimer::Resend);
    }

    /// Proposes the End record once all YES voters have confirmed the commit.
    pub(super) fn end_if_confirmed(&mut self, txn: TxnId, out: &mut CoordinatorOutputs) {
        let InFlightState::Committed {
            unconfirmed,
            ended: false,
        } = &self.state
        else {
            return;
        };
        if unconfirmed.is_empty() && self.pending.is_none() {
            self.propose(
                Record::End {
                    txn,
                    outcome: Decision::Commit,
                },
                out,
            );
        }
    }

    /// The id belongs to another content, so the content of this transaction will never commit.
    /// Tells the callers and the participants.
    pub(super) fn refuse(&mut self, txn: TxnId, out: &mut CoordinatorOutputs) {
        self.reply_all(txn, &Reply::IdInUse, out);
        for participant in self.remaining(&self.terms.participants) {
            out.send(participant, txn, self.terms.digest, Request::Abort);
        }
    }

    pub(super) fn on_vote_timeout(
        &mut self,
        rules: Rules,
        txn: TxnId,
        out: &mut CoordinatorOutputs,
    ) {
        if self.state != InFlightState::Voting {
            return;
        }
        let missing = self.terms.participants.iter().copied();
        let missing = missing
            .into_iter()
            .find(|id| !self.yes.contains(id) && !self.read.contains(id));
        let reason = AbortReason::VoteTimeout(missing.unwrap_or_default());
        let proposed = self.pending.is_some();
        if !proposed && rules.abort_without_record() || proposed && rules.abort_after_proposal() {
            self.become_aborted(txn, AbortCause::Recorded(reason), None, out);
        } else {
            self.propose_abort(txn, reason, out);
        }
    }

    /// Repeats the messages and proposals that may have been lost.
    pub(super) fn on_resend(&mut self, txn: TxnId, out: &mut CoordinatorOutputs) {
        if let Some(record) = &self.pending {
            out.propose.push(record.clone());
        }
        match &self.state {
            InFlightState::Voting if self.pending.is_none() => self.ask_votes(txn, out),
            InFlightState::Voting | InFlightState::Aborted { .. } => {}
            InFlightState::Recorded { voters, .. } => {
                for voter in self.remaining(voters) {
                    self.remind(txn, voter, out);
                }
            }
            InFlightState::Committed { unconfirmed, .. } => {
                for &participant in unconfirmed {
                    self.remind(txn, participant, out);
                }
            }
        }
        self.give_results(txn, out);
        let use_memory = self.results.values().any(|results| !results.is_empty());
        if use_memory && matches!(self.state, InFlightState::Committed { .. }) {
            // All callers are answered. A participant that is absent may keep the record open for
            // long. If a client repeats its request, the participants send their results again, as
            // they do for a new leader.
            self.results.clear();
        }
        out.timer(txn, CoordinatorTimer::Resend);
    }
}
