//! The coordinator: the state machine that only the leader runs. It collects votes, proposes records,
//! answers clients and repeats lost messages. It stores nothing on disk. After every activation,
//! its state is rebuilt from the replicated state and the participants' messages.

mod answers;
mod carried;
mod counts;
mod horizon;
mod in_flight;
mod outputs;
mod outside;
mod removal;
mod replies;
mod sagas;

use std::collections::{BTreeMap, BTreeSet};

use counts::Counts;
use in_flight::{InFlight, InFlightState};
pub use outputs::{
    AbortCause, Caller, CoordinatorOutputs, CoordinatorTimer, Limits, Milestone, Phase, Reply,
    Submission,
};

use crate::{
    AbortReason, Decision, Decisions, Digest, Epoch, Horizon, Inquiry, Mode, ParticipantId, Record,
    RecordState, Request, Rules, TxnId,
};

/// Brings transactions to their outcomes while its replica is the leader.
///
/// # Contract
///
/// - Create it with [`Coordinator::new`] when the replica's own activation record is *applied*. Drop
///   it when the replica loses its leadership or another activation is applied.
/// - After applying a record of a transaction, call [`on_applied`](Self::on_applied); of a removal,
///   [`on_removed`](Self::on_removed); of a horizon, [`on_horizon`](Self::on_horizon). Pass the
///   state right after that record, before any other call.
/// - Propose everything in `propose`, in order. If a proposal fails, the replica must resign as
///   leader.
/// - Messages in `send` may be lost. Do not send them before the call has returned.
/// - When a caller's deadline passes, send it the answer *unknown* and call [`leave`](Self::leave).
///
/// Every decision needs evidence (docs/internals/protocol.md, "Evidence"). After the coordinator has proposed a
/// record, it reports no outcome of that transaction until the record is applied.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Coordinator {
    rules: Rules,
    epoch: Epoch,
    limits: Limits,
    in_flight: BTreeMap<TxnId, InFlight>,
    /// Callers that sent only a transaction id, without a content. They wait for a record, because
    /// only a record decides for all contents under that id.
    waiting_by_id: BTreeMap<TxnId, BTreeSet<Caller>>,
    /// Sums over `in_flight`, updated with each change.
    counts: Counts,
    /// The last horizon that this leader proposed.
    proposed_horizon: Horizon,
}

impl Coordinator {
    /// Takes over as leader and resumes every open transaction in `decisions`.
    pub fn new(
        rules: Rules,
        limits: Limits,
        decisions: &Decisions,
        out: &mut CoordinatorOutputs,
    ) -> Self {
        let mut coordinator = Self {
            rules,
            epoch: decisions.epoch(),
            limits,
            in_flight: BTreeMap::new(),
            waiting_by_id: BTreeMap::new(),
            counts: Counts::default(),
            proposed_horizon: decisions.horizon(),
        };
        let open: Vec<_> = decisions.open().keys().copied().collect();
        for txn in open {
            coordinator.on_applied(decisions, txn, out);
        }
        coordinator
    }

    /// The epoch of this leader's activation.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// The transactions in flight, oldest first.
    pub fn in_flight(&self) -> impl Iterator<Item = (TxnId, Digest, Phase)> {
        self.in_flight
            .iter()
            .map(|(txn, transaction)| (*txn, transaction.terms.digest, transaction.phase()))
    }

    /// How far `txn` has come, if it is in flight.
    pub fn phase(&self, txn: TxnId) -> Option<Phase> {
        self.in_flight.get(&txn).map(InFlight::phase)
    }

    /// Whether no transaction is undecided and no caller waits. The leader can then hand over its
    /// leadership without delaying any transaction.
    pub fn is_idle(&self) -> bool {
        self.undecided() == 0 && self.waiting_by_id.is_empty()
    }

    /// A client asks to commit. The answer appears in `out.replies`, now or after a later call.
    pub fn handle_commit(
        &mut self,
        decisions: &Decisions,
        caller: Caller,
        submission: Submission,
        out: &mut CoordinatorOutputs,
    ) {
        self.handle_commit_without(decisions, caller, submission, None, out);
    }

    /// The same, for a request in which the carried vote of `void` does not count.
    #[doc(hidden)]
    pub fn handle_commit_without(
        &mut self,
        decisions: &Decisions,
        caller: Caller,
        submission: Submission,
        void: Option<ParticipantId>,
        out: &mut CoordinatorOutputs,
    ) {
        let Submission {
            txn,
            terms,
            payloads,
            age,
        } = submission;
        let same = |digest: Digest| digest == terms.digest || self.rules.ignore_digest_in_commit();
        match decisions.record_state(txn) {
            RecordState::Forgotten => out.reply(caller, txn, self.forgotten(decisions, txn)),
            RecordState::Ended(ended) if !ended.digest.is_none_or(same) => {
                out.reply(caller, txn, Reply::IdInUse);
            }
            RecordState::Ended(ended) if ended.outcome == Decision::Abort => {
                out.reply(caller, txn, Reply::aborted(ended.reason));
            }
            RecordState::Ended(_) => {
                let transaction = self
                    .in_flight
                    .entry(txn)
                    .or_insert_with(|| InFlight::ended(decisions, terms));
                transaction.callers.insert(caller);
                transaction.answer_committed(txn, out);
                // Carried work has no results to wait for, so no timer would remove it.
                if transaction.callers.is_empty() && transaction.terms.digest.is_carried() {
                    self.recount(txn);
                    self.remove(txn);
                }
            }
            RecordState::Open(open) if !same(open.terms.digest) => {
                out.reply(caller, txn, Reply::IdInUse);
            }
            RecordState::Open(_) | RecordState::Absent => {
                let (is_carried, is_proved) = (terms.digest.is_carried(), payloads.is_empty());
                if let Some(transaction) = self.in_flight.get_mut(&txn) {
                    if transaction.terms.digest != terms.digest
                        && !self.rules.ignore_digest_in_commit()
                    {
                        // While there is no record, each of the two contents may still commit: a
                        // former leader may have started a transaction with the content of this
                        // request.
                        return out.reply(caller, txn, Reply::Contested);
                    }
                    transaction.callers.insert(caller);
                    transaction.supply(txn, (payloads, age), out);
                    self.recount(txn);
                } else if self.undecided() >= self.limits.inflight_max
                    || decisions.open().len() >= self.limits.open_max
                {
                    out.reply(caller, txn, Reply::Busy);
                } else {
                    let mut transaction = InFlight::voting(decisions, terms, payloads, age);
                    transaction.callers.insert(caller);
                    self.begin(txn, transaction, out);
                }
                if is_carried && let Some(transaction) = self.in_flight.get_mut(&txn) {
                    transaction.on_carried_request(txn, is_proved, void, out);
                    self.recount(txn);
                }
            }
        }
    }

    /// A client asks how a transaction ended. With `decide`, a transaction without a record is
    /// first recorded as aborted.
    pub fn handle_outcome(
        &mut self,
        decisions: &Decisions,
        caller: Caller,
        txn: TxnId,
        decide: bool,
        out: &mut CoordinatorOutputs,
    ) {
        match decisions.record_state(txn) {
            RecordState::Forgotten => out.reply(caller, txn, self.forgotten(decisions, txn)),
            RecordState::Ended(ended) => out.reply(caller, txn, Reply::ended(ended)),
            RecordState::Open(_) => {
                if let Some(transaction) = self.in_flight.get_mut(&txn) {
                    transaction.callers.insert(caller);
                    transaction.answer_if_decided(txn, out);
                }
            }
            RecordState::Absent => {
                if let Some(transaction) = self.in_flight.get_mut(&txn) {
                    if decide && transaction.awaits_application() {
                        transaction.propose_abort(txn, AbortReason::Decided, out);
                    }
                    self.waiting_by_id.entry(txn).or_default().insert(caller);
                    self.close_for_asked(txn, out);
                } else if decide {
                    self.propose_unknown(txn, caller, AbortReason::Decided, out);
                } else if self.rules.absence_is_abort() {
                    out.reply(caller, txn, Reply::aborted(None));
                } else {
                    out.reply(caller, txn, Reply::NoRecord);
                }
            }
        }
    }

    /// A client asks to abort. The answer is the actual outcome, which may be commit.
    pub fn handle_abort(
        &mut self,
        decisions: &Decisions,
        caller: Caller,
        txn: TxnId,
        out: &mut CoordinatorOutputs,
    ) {
        if decisions.record_state(txn) == RecordState::Absent {
            match self.in_flight.get_mut(&txn) {
                Some(transaction) => transaction.propose_abort(txn, AbortReason::Requested, out),
                None => {
                    return self.propose_unknown(txn, caller, AbortReason::Requested, out);
                }
            }
        }
        self.handle_outcome(decisions, caller, txn, false, out);
    }

    /// A participant in doubt asks for the outcome. The inquiry lists all participants. With this
    /// list, the leader can also continue a transaction that it does not know.
    pub fn handle_inquiry(
        &mut self,
        decisions: &Decisions,
        from: ParticipantId,
        txn: TxnId,
        inquiry: Inquiry,
        out: &mut CoordinatorOutputs,
    ) {
        let Inquiry { terms } = inquiry;
        let digest = terms.digest;
        if !terms.lists(from) {
            return;
        }
        if let Some(request) = Self::evidence(decisions, self.rules, txn, digest) {
            out.send(from, txn, digest, request);
            return;
        }
        if decisions.is_lost(txn) {
            return;
        }
        match self.in_flight.get(&txn) {
            Some(transaction)
                if transaction.terms.digest == digest || self.rules.ignore_digest_in_inquiry() =>
            {
                transaction.remind(txn, from, out);
            }
            Some(_) => {}
            None if self.rules.absence_is_abort() => out.send(from, txn, digest, Request::Abort),
            None => {
                let transaction = InFlight::voting(decisions, terms, BTreeMap::new(), txn);
                self.begin(txn, transaction, out);
            }
        }
    }

    /// The answer of a replica to a participant that asks about the content `digest` of `txn`. It
    /// contains only an outcome that the applied log proves, so replicas that do not lead can also
    /// send it.
    pub fn evidence(
        decisions: &Decisions,
        rules: Rules,
        txn: TxnId,
        digest: Digest,
    ) -> Option<Request> {
        let found = Self::log_evidence(decisions, txn, digest, rules.ignore_digest_in_inquiry());
        match found {
            Some(Request::Over) if rules.horizon_told_as_abort() => Some(Request::Abort),
            found => found,
        }
    }

    /// The outcome that the log proves for the content `digest` of `txn`. If `any` is true, all
    /// digests count as equal.
    fn log_evidence(
        decisions: &Decisions,
        txn: TxnId,
        digest: Digest,
        any: bool,
    ) -> Option<Request> {
        let same = |own: Digest| own == digest || any;
        match decisions.record_state(txn) {
            RecordState::Absent => None,
            RecordState::Forgotten if decisions.is_lost(txn) => None,
            RecordState::Forgotten => Some(Request::Over),
            RecordState::Open(open) if same(open.terms.digest) => None,
            RecordState::Ended(ended) if ended.digest.is_none_or(same) => {
                Some(Request::outcome(ended.outcome))
            }
            RecordState::Open(_) | RecordState::Ended(_) => Some(Request::Abort),
        }
    }

    /// A record about `txn` was applied. Any leader may have proposed it.
    pub fn on_applied(&mut self, decisions: &Decisions, txn: TxnId, out: &mut CoordinatorOutputs) {
        let stands = decisions.record_state(txn);
        let digest = match stands {
            RecordState::Open(open) => Some(open.terms.digest),
            RecordState::Ended(ended) => ended.digest,
            RecordState::Absent | RecordState::Forgotten => None,
        };
        if let Some(digest) = digest
            && !self.rules.ignore_digest_in_commit()
            && self
                .in_flight
                .get(&txn)
                .is_some_and(|transaction| transaction.terms.digest != digest)
        {
            let mut loser = self.remove(txn).expect("it was just seen");
            loser.refuse(txn, out);
        }
        match stands {
            RecordState::Open(open) => {
                let transaction = self.in_flight.entry(txn).or_insert_with(|| {
                    InFlight::voting(decisions, open.terms.clone(), BTreeMap::new(), txn)
                });
                transaction
                    .callers
                    .extend(self.waiting_by_id.remove(&txn).unwrap_or_default());
                transaction.on_recorded(self.rules, txn, open, out);
                self.recount(txn);
            }
            RecordState::Ended(ended) => {
                for caller in self.waiting_by_id.remove(&txn).unwrap_or_default() {
                    out.reply(caller, txn, Reply::ended(ended));
                }
                if let Some(mut transaction) = self.remove(txn) {
                    transaction.on_ended(txn, ended, out);
                    if !transaction.callers.is_empty() {
                        self.in_flight.insert(txn, transaction);
                        self.recount(txn);
                    }
                }
            }
            RecordState::Forgotten => self.expire(decisions, txn, out),
            RecordState::Absent => {}
        }
    }

    /// The vote timer has fired.
    pub fn on_vote_timeout(&mut self, txn: TxnId, out: &mut CoordinatorOutputs) {
        let Some(transaction) = self.in_flight.get_mut(&txn) else {
            return;
        };
        transaction.on_vote_timeout(self.rules, txn, out);
        self.recount(txn);
    }

    /// The resend timer has fired. Repeats the messages that may have been lost.
    pub fn on_resend(&mut self, txn: TxnId, out: &mut CoordinatorOutputs) {
        let Some(transaction) = self.in_flight.get_mut(&txn) else {
            return;
        };
        let aborted = matches!(transaction.state, InFlightState::Aborted { .. });
        if aborted && transaction.pending.is_none() || transaction.has_ended() {
            // The leader no longer needs this transaction. If it is aborted and no record is
            // pending, participants that do not know the outcome will ask for it. If it is
            // committed and has ended, only results for a client may be missing.
            transaction.give_results(txn, out);
            self.remove(txn);
        } else if !self.rules.resend_silent() {
            transaction.on_resend(txn, out);
            self.recount(txn);
        }
    }

    /// Participant `who` has reconnected. Repeats the messages that it may have missed.
    pub fn on_connected(&self, who: ParticipantId, out: &mut CoordinatorOutputs) {
        for (txn, transaction) in self.in_flight.iter().filter(|(_, f)| f.terms.lists(who)) {
            match &transaction.state {
                InFlightState::Voting
                    if transaction.yes.contains(&who) || transaction.read.contains(&who) => {}
                InFlightState::Committed { unconfirmed, .. } if !unconfirmed.contains(&who) => {}
                InFlightState::Aborted { unconfirmed, .. } if !unconfirmed.contains(&who) => {}
                _ => transaction.remind(*txn, who, out),
            }
        }
    }

    /// The caller has stopped waiting.
    pub fn leave(&mut self, caller: Caller, txn: TxnId) {
        if let Some(transaction) = self.in_flight.get_mut(&txn) {
            transaction.callers.remove(&caller);
        }
        if let Some(callers) = self.waiting_by_id.get_mut(&txn) {
            callers.remove(&caller);
            if callers.is_empty() {
                self.waiting_by_id.remove(&txn);
            }
        }
    }

    fn begin(&mut self, txn: TxnId, mut transaction: InFlight, out: &mut CoordinatorOutputs) {
        out.milestone(txn, Milestone::Begun);
        if transaction.removed.is_empty() {
            transaction.ask_votes(txn, out);
        } else {
            transaction.continue_without_removed(txn, out);
        }
        out.timer(txn, CoordinatorTimer::Vote);
        out.timer(txn, CoordinatorTimer::Resend);
        self.in_flight.insert(txn, transaction);
        self.recount(txn);
    }

    fn propose_unknown(
        &mut self,
        txn: TxnId,
        caller: Caller,
        reason: AbortReason,
        out: &mut CoordinatorOutputs,
    ) {
        self.waiting_by_id.entry(txn).or_default().insert(caller);
        out.propose.push(Record::Abort {
            txn,
            digest: None,
            reason,
        });
    }

    /// If callers wait that sent only the id, proposes an Abort record after a NO. A NO aborts only
    /// one content, and these callers need an answer about all contents under the id.
    fn close_for_asked(&mut self, txn: TxnId, out: &mut CoordinatorOutputs) {
        if self.waiting_by_id.contains_key(&txn)
            && let Some(transaction) = self.in_flight.get_mut(&txn)
        {
            transaction.close(txn, out);
        }
    }

    fn expire(&mut self, decisions: &Decisions, txn: TxnId, out: &mut CoordinatorOutputs) {
        let reply = self.forgotten(decisions, txn);
        for caller in self.waiting_by_id.remove(&txn).unwrap_or_default() {
            out.reply(caller, txn, reply.clone());
        }
        if let Some(mut transaction) = self.remove(txn) {
            // If the transaction is committed and has ended, its callers only wait for results.
            // They get those that have arrived.
            transaction.give_results(txn, out);
            transaction.reply_all(txn, &reply, out);
        }
    }

    fn forgotten(&self, decisions: &Decisions, txn: TxnId) -> Reply {
        let told_lost = self.rules.lost_is_aborted() && decisions.is_lost(txn);
        if self.rules.horizon_is_abort() || told_lost {
            Reply::aborted(None)
        } else {
            Reply::Expired
        }
    }
}

impl Request {
    /// The request by which a participant learns the outcome.
    pub(crate) fn outcome(outcome: Decision) -> Self {
        match outcome {
            Decision::Commit => Self::DoCommit,
            Decision::Abort => Self::Abort,
        }
    }
}

/// Whether the PreCommit record alone decides the transaction. Otherwise a YES voter must also
/// acknowledge the record's ballot.
pub(crate) fn record_decides(mode: Mode, voters: &[ParticipantId]) -> bool {
    mode == Mode::TwoPhase || voters.is_empty()
}
