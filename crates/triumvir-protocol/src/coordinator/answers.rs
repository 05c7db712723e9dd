//! Handles participants' answers: votes, acknowledgements, promises, refusals, and outcomes that
//! they learned elsewhere.

use super::Coordinator;
use super::in_flight::{InFlight, InFlightState};
use super::outputs::{AbortCause, CoordinatorOutputs, CoordinatorTimer, Milestone, Reply};
use crate::{
    AbortReason, Accepted, Answer, Ballot, Decision, Decisions, Digest, NoReason, ParticipantId,
    Payload, Record, Request, Rules, TxnId,
};

impl Coordinator {
    /// A participant answers a request of this leader or of an earlier one.
    pub fn handle_answer(
        &mut self,
        decisions: &Decisions,
        from: ParticipantId,
        txn: TxnId,
        digest: Digest,
        answer: Answer,
        out: &mut CoordinatorOutputs,
    ) {
        let finished = matches!(
            answer,
            Answer::Committed { .. }
                | Answer::Aborted
                | Answer::No { .. }
                | Answer::Forgotten { .. }
        );
        let vote = matches!(
            answer,
            Answer::Yes { .. } | Answer::Read { .. } | Answer::No { .. }
        );
        let ignored = vote && self.rules.ignore_digest_in_vote();
        if !finished && let Some(request) = Self::log_evidence(decisions, txn, digest, ignored) {
            let recall = self
                .in_flight
                .get(&txn)
                .is_some_and(|f| f.terms.digest == digest);
            if !recall {
                out.send(from, txn, digest, request);
                return;
            }
        }
        let Some(transaction) = self.in_flight.get_mut(&txn) else {
            return;
        };
        if transaction.terms.digest != digest && !ignored || !transaction.terms.lists(from) {
            return;
        }
        if let (Answer::Forgotten { horizon }, InFlightState::Voting) =
            (&answer, &transaction.state)
            && horizon.covers(txn)
            && transaction.pending.is_none()
        {
            return self.expire(decisions, txn, out);
        }
        let answer = match decisions.journals().contains_key(&from) {
            true => transaction.meaning_with_journal(from, answer),
            false => answer,
        };
        transaction.handle_answer(self.rules, txn, from, answer, out);
        if self.waiting_by_id.contains_key(&txn) {
            transaction.close(txn, out);
        }
        let done = match &transaction.state {
            InFlightState::Aborted { unconfirmed, .. } => {
                unconfirmed.is_empty() && transaction.pending.is_none()
            }
            InFlightState::Committed { ended, .. } => *ended && transaction.callers.is_empty(),
            InFlightState::Voting | InFlightState::Recorded { .. } => false,
        };
        self.recount(txn);
        if done {
            self.remove(txn);
        }
    }
}

impl InFlight {
    /// What the answer of a participant means that has its journal in its database.
    fn meaning_with_journal(&self, from: ParticipantId, answer: Answer) -> Answer {
        match answer {
            // It adopts a commit that somebody has made by hand. It has voted YES before. Without this vote, the others
            // would be told to abort.
            Answer::Committed {
                results: Some(results),
            } if self.state == InFlightState::Voting => Answer::Yes { results },
            // A carried branch has replaced the row with this vote. That happens only after its abort.
            Answer::No {
                reason: NoReason::OtherContent,
            } if self.is_voter(from) => Answer::Aborted,
            answer => answer,
        }
    }

    fn handle_answer(
        &mut self,
        rules: Rules,
        txn: TxnId,
        from: ParticipantId,
        answer: Answer,
        out: &mut CoordinatorOutputs,
    ) {
        match answer {
            Answer::Yes { results } => self.on_vote(txn, from, results, true, out),
            Answer::Read { results } => self.on_vote(txn, from, results, false, out),
            Answer::No { reason } => self.on_no(txn, from, reason, out),
            Answer::NeedPayload => {
                if self.state == InFlightState::Voting && self.payloads.contains_key(&from) {
                    self.ask_vote(txn, from, out);
                } else if self.state == InFlightState::Voting && rules.read_without_work() {
                    self.on_vote(txn, from, [].into(), false, out);
                } else if self.checks_proof {
                    // The application has prepared its work somewhere else.
                    self.propose_abort(txn, AbortReason::VoteTimeout(from), out);
                }
            }
            Answer::Ack { ballot } => self.on_ack(rules, txn, from, ballot, out),
            Answer::Promise { ballot, accepted } => {
                self.on_promise(rules, txn, from, ballot, accepted, out);
            }
            Answer::Refuse { promised, .. } => self.on_refuse(rules, txn, from, promised, out),
            Answer::Decided => self.on_decided(rules, txn, from, out),
            Answer::Committed { results } => self.on_committed(txn, from, results, out),
            Answer::Aborted => self.on_aborted(txn, from, out),
            // `Prepared` is sent only to peers. `Forgotten` matters only while votes are collected,
            // and `Coordinator::handle_answer` has already checked that case.
            Answer::Prepared { .. } | Answer::Forgotten { .. } => {}
        }
    }

    fn is_voter(&self, id: ParticipantId) -> bool {
        matches!(&self.state, InFlightState::Recorded { voters, .. } if voters.contains(&id))
    }

    pub(super) fn on_vote(
        &mut self,
        txn: TxnId,
        from: ParticipantId,
        results: Payload,
        yes: bool,
        out: &mut CoordinatorOutputs,
    ) {
        self.results.insert(from, results);
        match &mut self.state {
            InFlightState::Voting => {}
            InFlightState::Committed { .. } => {
                // Results can be missing here only if the leader changed after the votes.
                if self.results.len() == self.terms.participants.len() {
                    self.give_results(txn, out);
                }
                return;
            }
            InFlightState::Aborted { unconfirmed, .. } => {
                if !unconfirmed.remove(&from) || yes {
                    out.send(from, txn, self.terms.digest, Request::Abort);
                }
                return;
            }
            InFlightState::Recorded { .. } => return,
        }
        let votes = if yes { &mut self.yes } else { &mut self.read };
        if votes.insert(from) {
            out.milestone(txn, Milestone::Voted(from, true));
        }
        let all = self.yes.len() + self.read.len() == self.terms.participants.len();
        if all && self.pending.is_none() {
            let voters = self.yes.iter().copied().collect();
            out.milestone(txn, Milestone::Prepared);
            self.propose(
                Record::PreCommit {
                    txn,
                    terms: self.terms.clone(),
                    voters,
                },
                out,
            );
        }
    }

    fn on_no(
        &mut self,
        txn: TxnId,
        from: ParticipantId,
        reason: NoReason,
        out: &mut CoordinatorOutputs,
    ) {
        match &mut self.state {
            // The participant has already voted YES or READ, so it can vote NO only if it lost its
            // disk. No outcome may be reported before the pending record is applied.
            InFlightState::Voting if matches!(self.pending, Some(Record::PreCommit { .. })) => {}
            InFlightState::Voting => {
                out.milestone(txn, Milestone::Voted(from, false));
                if reason == NoReason::OtherContent {
                    self.reply_all(txn, &Reply::IdInUse, out);
                }
                self.become_aborted(txn, AbortCause::No(from, reason), Some(from), out);
            }
            InFlightState::Aborted { unconfirmed, .. } => {
                unconfirmed.remove(&from);
            }
            // The participant's YES or READ for this digest is recorded, so it can vote NO only if
            // it lost its disk.
            InFlightState::Recorded { .. } | InFlightState::Committed { .. } => {}
        }
    }

    fn on_ack(
        &mut self,
        rules: Rules,
        txn: TxnId,
        from: ParticipantId,
        ballot: Ballot,
        out: &mut CoordinatorOutputs,
    ) {
        let InFlightState::Recorded { accepted, .. } = &self.state else {
            return;
        };
        if accepted.ballot != ballot || !(self.is_voter(from) || rules.count_read_ack()) {
            return;
        }
        match accepted.value {
            Decision::Commit => self.become_committed(txn, None, out),
            Decision::Abort => {
                let cause = AbortCause::Recorded(AbortReason::Fenced);
                let end = Record::End {
                    txn,
                    outcome: Decision::Abort,
                };
                let proposed = self.pending.as_ref() == Some(&end);
                self.become_aborted(txn, cause, Some(from), out);
                if !proposed {
                    self.propose(end, out);
                }
            }
        }
    }

    fn on_refuse(
        &mut self,
        rules: Rules,
        txn: TxnId,
        from: ParticipantId,
        promised: Ballot,
        out: &mut CoordinatorOutputs,
    ) {
        if !self.is_voter(from) {
            return;
        }
        let InFlightState::Recorded {
            accepted,
            voters,
            fence,
        } = &mut self.state
        else {
            return;
        };
        if promised <= fence.unwrap_or(accepted.ballot) || rules.refusal_ignored() {
            return;
        }
        if rules.abort_on_refusal() {
            let cause = AbortCause::Recorded(AbortReason::Fenced);
            self.become_aborted(txn, cause, None, out);
            return;
        }
        let Some(round) = promised.round.checked_add(1) else {
            return;
        };
        let ballot = Ballot::coordinator(round);
        *fence = Some(ballot);
        let promisers = if rules.count_read_promise() {
            &self.terms.participants
        } else {
            &*voters
        };
        for &voter in promisers.iter() {
            out.send(voter, txn, self.terms.digest, Request::Fence { ballot });
        }
        self.pending = None;
        out.timer(txn, CoordinatorTimer::Resend);
    }

    fn on_promise(
        &mut self,
        rules: Rules,
        txn: TxnId,
        from: ParticipantId,
        ballot: Ballot,
        promised: Option<Accepted>,
        out: &mut CoordinatorOutputs,
    ) {
        if !(self.is_voter(from) || rules.count_read_promise()) || self.pending.is_some() {
            return;
        }
        let InFlightState::Recorded {
            accepted,
            voters,
            fence,
        } = &self.state
        else {
            return;
        };
        if *fence != Some(ballot) {
            return;
        }
        // Propose the decision with the higher ballot: the one that the coordinator accepted, or
        // the one in the promise.
        let highest = promised
            .filter(|p| p.ballot > accepted.ballot)
            .unwrap_or(*accepted);
        let value = highest.value;
        if rules.send_unrecorded() {
            for &voter in voters.iter() {
                out.send(
                    voter,
                    txn,
                    self.terms.digest,
                    Request::Accept { ballot, value },
                );
            }
        }
        let expected = accepted.ballot;
        self.propose(
            Record::Accept {
                txn,
                ballot,
                value,
                expected,
            },
            out,
        );
    }

    fn on_decided(
        &mut self,
        rules: Rules,
        txn: TxnId,
        from: ParticipantId,
        out: &mut CoordinatorOutputs,
    ) {
        if self.is_voter(from) {
            self.become_committed(txn, rules.end_on_decided().then_some(from), out);
        } else if let InFlightState::Committed { unconfirmed, .. } = &mut self.state
            && rules.end_on_decided()
        {
            unconfirmed.remove(&from);
            self.end_if_confirmed(txn, out);
        }
    }

    fn on_committed(
        &mut self,
        txn: TxnId,
        from: ParticipantId,
        results: Option<Payload>,
        out: &mut CoordinatorOutputs,
    ) {
        if let Some(results) = results {
            self.results.insert(from, results);
        }
        if self.is_voter(from) {
            self.become_committed(txn, Some(from), out);
        } else if let InFlightState::Committed { unconfirmed, .. } = &mut self.state {
            unconfirmed.remove(&from);
            if self.results.len() == self.terms.participants.len() {
                self.give_results(txn, out);
            }
            self.end_if_confirmed(txn, out);
        }
    }

    fn on_aborted(&mut self, txn: TxnId, from: ParticipantId, out: &mut CoordinatorOutputs) {
        match &mut self.state {
            InFlightState::Voting => self.propose_abort(txn, AbortReason::Reported(from), out),
            InFlightState::Recorded { .. } => {
                let end = Record::End {
                    txn,
                    outcome: Decision::Abort,
                };
                if self.pending.as_ref() != Some(&end) {
                    self.propose(end, out);
                }
            }
            InFlightState::Aborted { unconfirmed, .. } => {
                unconfirmed.remove(&from);
            }
            InFlightState::Committed { .. } => {}
        }
    }
}
