//! Handles requests from leaders and peers. The reaction depends on the state of the branch. The
//! match arms follow the table in docs/internals/protocol.md, "The participant".

use super::*;
use crate::Accepted;

impl Participant {
    /// A leader or a peer sends a request about `txn`.
    pub fn handle_request(
        &mut self,
        source: Source,
        txn: TxnId,
        digest: Digest,
        request: Request,
        out: &mut ParticipantOutputs,
    ) {
        let target = Target::from(source);
        if request == Request::Over {
            return self.handle_over(target, txn, out);
        }
        let known = self.branches.contains_key(&txn);
        if !known && self.horizon.covers(txn) {
            return out.answer(target, txn, digest, self.forgotten(&request));
        }
        let ignored = request == Request::Abort && self.rules.ignore_digest_in_abort();
        if known && self.branches[&txn].digest != digest && !ignored {
            if !self.rules.conflict_silent() {
                let reason = NoReason::OtherContent;
                out.answer(target, txn, digest, Answer::No { reason });
            }
            return;
        }
        if let Source::Replica(_, epoch) = source {
            let moves = matches!(request, Request::CanCommit { .. } | Request::Accept { .. });
            if moves && epoch < self.epoch {
                return;
            }
            if let Some(doubt) = self.doubts.get_mut(&txn) {
                doubt.heard = true;
                if epoch > self.epoch {
                    doubt.fruitless = 0; // A new leader has just been elected by a majority.
                }
            }
            self.on_epoch(epoch);
        }
        if self.acting.contains_key(&txn) {
            return self.handle_while_acting(txn, digest, target, &request, out);
        }
        match self.branches.get(&txn).map(|branch| &branch.state) {
            None => self.handle_before_vote(source, txn, digest, request, out),
            Some(BranchState::Prepared { .. }) => {
                self.handle_prepared(target, txn, digest, request, out);
            }
            Some(BranchState::PreCommitted { .. }) => {
                self.handle_pre_committed(target, txn, digest, request, out);
            }
            Some(BranchState::Read { .. }) => self.handle_read(target, txn, request, out),
            Some(_) => self.handle_finished(target, txn, digest, request, out),
        }
    }

    /// A replica reports that this one transaction is over. The branch ends. It is forgotten later,
    /// when the participant receives a horizon that has passed it.
    fn handle_over(&mut self, target: Target, txn: TxnId, out: &mut ParticipantOutputs) {
        self.cancel_work(txn, out);
        let Some(branch) = self.branches.get(&txn) else {
            return;
        };
        if let Some(outcome) = branch.outcome_when_over() {
            if !self.acting.contains_key(&txn) {
                self.decide(txn, outcome, None, out);
            }
        } else if branch.is_live() {
            // The branch of a READ voter has no changes, so commit and abort have the same effect:
            // its locks are released.
            self.handle_read(target, txn, Request::Abort, out);
        }
    }

    /// The answer to a request about an id that is at or below the horizon and has no branch.
    fn forgotten(&self, request: &Request) -> Answer {
        let refused = match request {
            Request::CanCommit { .. } => self.rules.refuse_forgotten_vote(),
            Request::Fence { .. } => self.rules.refuse_forgotten_fence(),
            _ => false,
        };
        let horizon = if self.rules.forgotten_unbounded() {
            Horizon::default()
        } else {
            self.horizon
        };
        let reason = NoReason::Overtaken;
        if refused {
            Answer::No { reason }
        } else {
            Answer::Forgotten { horizon }
        }
    }

    /// Handles a request while the resource is applying a decision. While it applies an abort, or
    /// if the request is do-commit, the sender receives an answer when the result is durable. While
    /// it applies a commit, other requests are answered with DECIDED at once.
    fn handle_while_acting(
        &mut self,
        txn: TxnId,
        digest: Digest,
        target: Target,
        request: &Request,
        out: &mut ParticipantOutputs,
    ) {
        let acting = self.acting.get_mut(&txn).expect("checked by the caller");
        match (acting.outcome, request) {
            (Decision::Commit, Request::Abort) | (Decision::Abort, Request::DoCommit) => {
                out.alarms.push((txn, Alarm::Contradiction));
            }
            (Decision::Commit, Request::DoCommit) | (Decision::Abort, _) => {
                acting.tell.insert(target);
            }
            // The commit is the acceptance, so nothing is accepted yet.
            (Decision::Commit, _)
                if acting.ack.is_some() && !self.rules.loud_while_committing() =>
            {
                acting.tell.insert(target);
            }
            (Decision::Commit, _) => out.answer(target, txn, digest, Answer::Decided),
        }
    }

    fn handle_before_vote(
        &mut self,
        source: Source,
        txn: TxnId,
        digest: Digest,
        request: Request,
        out: &mut ParticipantOutputs,
    ) {
        match request {
            Request::CanCommit {
                terms,
                payload,
                age,
            } => {
                self.handle_can_commit(source, (txn, digest), terms, payload, age, out);
            }
            Request::Poll if self.rules.poll_binds_nothing() => {}
            Request::Abort | Request::Fence { .. } | Request::Poll => {
                let working = self.working.get(&txn);
                if working.is_some_and(|working| working.terms.digest != digest) {
                    return; // The resource is preparing other content. Its vote will settle this id.
                }
                self.cancel_work(txn, out);
                let reason = NoReason::Overtaken;
                let forgets = request == Request::Abort && self.rules.abort_unremembered();
                if !self.rules.no_tombstone() && !forgets {
                    self.tombstone(txn, digest, reason.clone(), out);
                }
                out.answer(source.into(), txn, digest, Answer::No { reason });
            }
            Request::Accept { .. } | Request::DoCommit => {
                out.alarms.push((txn, Alarm::NoBranch));
            }
            Request::Over => {}
        }
    }

    fn handle_can_commit(
        &mut self,
        source: Source,
        (txn, digest): (TxnId, Digest),
        terms: Terms,
        payload: Option<Payload>,
        age: TxnId,
        out: &mut ParticipantOutputs,
    ) {
        if terms.digest != digest || !terms.lists(self.id) {
            return; // Nobody would ever decide such a branch.
        }
        if let Some(working) = self.working.get_mut(&txn) {
            if working.terms.digest == digest {
                working.source = source; // The latest sender receives the vote.
            }
            return;
        }
        let Some(payload) = payload else {
            // The leader has taken over this transaction from a former leader and does not have its
            // payloads.
            return out.answer(source.into(), txn, digest, Answer::NeedPayload);
        };
        out.timer(txn, ParticipantTimer::Work);
        self.working.insert(txn, Working { terms, age, source });
        out.actions.push((txn, Action::Prepare { payload, age }));
    }

    fn handle_prepared(
        &mut self,
        target: Target,
        txn: TxnId,
        digest: Digest,
        request: Request,
        out: &mut ParticipantOutputs,
    ) {
        let branch = self.branches.get_mut(&txn).expect("checked by the caller");
        let results = branch.results.clone();
        let BranchState::Prepared {
            terms,
            promised,
            accepted,
            ..
        } = &mut branch.state
        else {
            unreachable!("checked by the caller")
        };
        let (mode, mb, acc) = (terms.mode, *promised, *accepted);
        let state = Answer::Prepared {
            promised: mb,
            accepted: acc,
        };
        match request {
            Request::CanCommit { .. } => {
                out.answer(target, txn, digest, Answer::Yes { results });
            }
            Request::Poll => out.answer(target, txn, digest, state),
            Request::Fence { .. } if mode == Mode::TwoPhase => {
                out.answer(target, txn, digest, state);
            }
            // If the ballot is already promised, repeat the promise, because the first answer may
            // have been lost.
            Request::Fence { ballot } if ballot >= mb => {
                if ballot > mb {
                    *promised = ballot;
                    out.force.push(Force::Branch(txn, branch.clone()));
                }
                out.answer(
                    target,
                    txn,
                    digest,
                    Answer::Promise {
                        ballot,
                        accepted: acc,
                    },
                );
                if self.rules.fenced_is_aborted() {
                    self.decide(txn, Decision::Abort, None, out);
                }
            }
            Request::Accept { ballot, value } if ballot >= mb => {
                self.accept(target, txn, Accepted { ballot, value }, out);
            }
            Request::Fence { .. } | Request::Accept { .. } => {
                let answer = Answer::Refuse {
                    promised: mb,
                    accepted: acc,
                };
                out.answer(target, txn, digest, answer);
            }
            Request::DoCommit => self.decide(txn, Decision::Commit, Some(target), out),
            Request::Abort => self.decide(txn, Decision::Abort, Some(target), out),
            Request::Over => {}
        }
    }

    /// A prepared branch accepts the decision in `accept`. The caller has checked the ballot.
    fn accept(
        &mut self,
        target: Target,
        txn: TxnId,
        accept: Accepted,
        out: &mut ParticipantOutputs,
    ) {
        if accept.value == Decision::Commit && self.commit_is_acceptance {
            self.doubts.remove(&txn);
            return self.accept_by_applying(target, txn, accept, out);
        }
        let branch = self.branches.get_mut(&txn).expect("checked by the caller");
        let digest = branch.digest;
        let BranchState::Prepared {
            terms,
            age,
            promised,
            accepted,
        } = &mut branch.state
        else {
            unreachable!("checked by the caller")
        };
        let ballot = accept.ballot;
        if accept.value == Decision::Commit {
            let (terms, age) = (terms.clone(), *age);
            branch.state = BranchState::PreCommitted { terms, age, ballot };
            out.force.push(Force::Branch(txn, branch.clone()));
            out.ack(self.rules.ack_unforced(), target, txn, digest, ballot);
            out.timer(txn, ParticipantTimer::Finish);
            self.doubts.remove(&txn);
            return;
        }
        *promised = ballot;
        *accepted = Some(accept);
        out.force.push(Force::Branch(txn, branch.clone()));
        if ballot.is_peer() {
            out.answer(target, txn, digest, Answer::Ack { ballot });
        } else {
            self.accept_by_applying(target, txn, accept, out);
        }
    }

    /// Applies the decision in `accept`, and acknowledges it when that is done.
    fn accept_by_applying(
        &mut self,
        target: Target,
        txn: TxnId,
        accept: Accepted,
        out: &mut ParticipantOutputs,
    ) {
        self.decide(txn, accept.value, None, out);
        let acting = self.acting.get_mut(&txn).expect("it was just decided");
        acting.ack = Some((target, accept.ballot));
    }

    fn handle_pre_committed(
        &mut self,
        target: Target,
        txn: TxnId,
        digest: Digest,
        request: Request,
        out: &mut ParticipantOutputs,
    ) {
        let branch = &self.branches[&txn];
        let BranchState::PreCommitted { ballot: at, .. } = branch.state else {
            unreachable!("checked by the caller")
        };
        match request {
            Request::CanCommit { .. } => {
                let results = branch.results.clone();
                out.answer(target, txn, digest, Answer::Yes { results });
            }
            Request::DoCommit => self.decide(txn, Decision::Commit, Some(target), out),
            Request::Abort => out.alarms.push((txn, Alarm::Contradiction)),
            // An Accept(abort) at a lower ballot is no contradiction. It is a late message of a
            // peer's fence round, which a higher ballot of the coordinator has replaced.
            Request::Accept {
                value: Decision::Abort,
                ballot,
            } if ballot >= at => out.alarms.push((txn, Alarm::Contradiction)),
            _ => out.answer(target, txn, digest, Answer::Decided),
        }
    }

    fn handle_read(
        &mut self,
        target: Target,
        txn: TxnId,
        request: Request,
        out: &mut ParticipantOutputs,
    ) {
        let branch = self.branches.get_mut(&txn).expect("checked by the caller");
        let (digest, results) = (branch.digest, branch.results.clone());
        let stored = match request {
            Request::Fence { ballot } if self.rules.count_read_promise() => Some(Answer::Promise {
                ballot,
                accepted: None,
            }),
            Request::Accept { ballot, .. } if self.rules.count_read_ack() => {
                Some(Answer::Ack { ballot })
            }
            _ => None,
        };
        if let Some(answer) = stored {
            return out.answer(target, txn, digest, answer);
        }
        let BranchState::Read { released, .. } = &mut branch.state else {
            unreachable!("checked by the caller")
        };
        if !matches!(request, Request::DoCommit | Request::Abort) {
            return out.answer(target, txn, digest, Answer::Read { results });
        }
        // Do not answer the outcome. The leader would respond with the outcome again, and this
        // would never end.
        if !*released {
            *released = true;
            out.actions.push((txn, Action::Release));
            out.force.push(Force::Branch(txn, branch.clone()));
            self.doubts.remove(&txn);
        }
        if self.rules.forget_read() {
            self.branches.remove(&txn);
            out.force.push(Force::Forget(txn));
        }
    }

    fn handle_finished(
        &mut self,
        target: Target,
        txn: TxnId,
        digest: Digest,
        request: Request,
        out: &mut ParticipantOutputs,
    ) {
        let branch = &self.branches[&txn];
        let committed = branch.state == BranchState::Committed;
        // An Accept with the other decision is no contradiction, only late. A fence round can
        // decide abort before an old pre-commit arrives, and a coordinator's ballot can decide
        // commit before a peer's old Accept arrives.
        let contradicts = match &request {
            Request::DoCommit => !committed,
            Request::Abort => committed,
            _ => false,
        };
        if contradicts {
            out.alarms.push((txn, Alarm::Contradiction));
        }
        let answer = match &branch.state {
            BranchState::Committed => {
                let wanted = matches!(request, Request::CanCommit { .. });
                Answer::Committed {
                    results: wanted.then(|| branch.results.clone()),
                }
            }
            BranchState::Refused(reason) => Answer::No {
                reason: reason.clone(),
            },
            _ => Answer::Aborted,
        };
        out.answer(target, txn, digest, answer);
    }
}
