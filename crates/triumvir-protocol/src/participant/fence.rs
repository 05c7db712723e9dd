//! How participants finish a transaction without a coordinator: polls and fence rounds
//! (docs/internals/protocol.md, "Finishing without a coordinator").

use super::*;
use crate::Accepted;

/// A fence round that this participant runs.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Round {
    ballot: Ballot,
    /// Peers that promised.
    promises: BTreeSet<ParticipantId>,
    /// Peers that voted READ.
    reads: BTreeSet<ParticipantId>,
    /// Participants that accepted abort at this ballot, including this one. `None` until the round
    /// asks for acceptances.
    accepts: Option<BTreeSet<ParticipantId>>,
}

impl Round {
    /// Whether every peer that promised has also accepted.
    fn is_unanimous(&self) -> bool {
        let accepts = self.accepts.as_ref();
        accepts.is_some_and(|accepts| self.promises.is_subset(accepts))
    }
}

impl Participant {
    /// The fence timer has fired: a prepared branch still has no outcome. If every other
    /// participant has answered a poll, starts a fence round. Its ballot is higher than every
    /// ballot that this participant knows.
    pub fn on_fence(&mut self, txn: TxnId, out: &mut ParticipantOutputs) {
        let Some((terms, promised)) = self.prepared(txn) else {
            return;
        };
        if terms.mode == Mode::TwoPhase {
            return;
        }
        out.timer(txn, ParticipantTimer::Fence);
        let doubt = self.doubts.entry(txn).or_default();
        if doubt.round.as_ref().is_some_and(Round::is_unanimous) {
            return self.decide_and_tell_peers(txn, &terms, Decision::Abort, out);
        }
        let id = self.id;
        let others = || {
            terms
                .participants
                .iter()
                .copied()
                .filter(move |peer| *peer != id)
        };
        if doubt.is_left_to_coordinator() || !others().all(|peer| doubt.polled.contains(&peer)) {
            return;
        }
        doubt.polled.clear();
        let Some(round) = doubt.ballot.max(promised).round.checked_add(1) else {
            return;
        };
        let ballot = Ballot::peer(round, id);
        doubt.ballot = ballot;
        doubt.round = Some(Round {
            ballot,
            promises: BTreeSet::new(),
            reads: BTreeSet::new(),
            accepts: None,
        });
        self.promise(txn, ballot, None, out);
        for peer in others() {
            out.ask(peer, txn, terms.digest, Request::Fence { ballot });
        }
        self.advance_round(txn, out);
    }

    /// A peer answers this participant's poll, fence or accept.
    pub fn handle_answer(
        &mut self,
        from: ParticipantId,
        txn: TxnId,
        digest: Digest,
        answer: Answer,
        out: &mut ParticipantOutputs,
    ) {
        let Some((terms, _)) = self.prepared(txn) else {
            return self.handle_answer_read(from, txn, digest, &answer, out);
        };
        if terms.digest != digest || !terms.lists(from) {
            return;
        }
        let mode = terms.mode;
        let doubt = self.doubts.entry(txn).or_default();
        match answer {
            Answer::Decided | Answer::Committed { .. } => {
                return self.decide_and_tell_peers(txn, &terms, Decision::Commit, out);
            }
            // A peer that answers NO will never prepare this content. A peer that has aborted had
            // evidence of the abort.
            Answer::No { .. } | Answer::Aborted => {
                return self.decide_and_tell_peers(txn, &terms, Decision::Abort, out);
            }
            Answer::Forgotten { horizon } => {
                // This is evidence only for the branch of this participant, so the participant does
                // not send the abort to its peers.
                if horizon.covers(txn) && !self.rules.forgotten_ignored() {
                    self.decide(txn, Decision::Abort, None, out);
                }
                return;
            }
            Answer::Read { .. } => {
                doubt.polled.insert(from);
                if let Some(round) = &mut doubt.round {
                    round.reads.insert(from);
                }
            }
            Answer::Prepared { promised, .. } => {
                doubt.polled.insert(from);
                doubt.ballot = doubt.ballot.max(promised);
            }
            Answer::Refuse { promised, .. } => {
                doubt.ballot = doubt.ballot.max(promised);
                if doubt
                    .round
                    .as_ref()
                    .is_some_and(|round| promised > round.ballot)
                {
                    doubt.round = None; // A higher ballot exists. An abandoned round needs no undo.
                }
            }
            Answer::Promise { ballot, accepted } if mode == Mode::ThreePhase => {
                if let Some(round) = &mut doubt.round
                    && round.ballot == ballot
                {
                    if accepted.is_some_and(|accepted| accepted.value == Decision::Commit) {
                        doubt.round = None;
                        return;
                    }
                    round.promises.insert(from);
                }
            }
            Answer::Ack { ballot } => {
                if let Some(round) = &mut doubt.round
                    && (round.ballot == ballot || self.rules.mix_ballots())
                    && let Some(accepts) = &mut round.accepts
                {
                    accepts.insert(from);
                }
            }
            Answer::Yes { .. } | Answer::Promise { .. } | Answer::NeedPayload => {}
        }
        self.advance_round(txn, out);
    }

    /// A peer answers the poll of a READ voter. Any outcome releases the shared locks.
    fn handle_answer_read(
        &mut self,
        from: ParticipantId,
        txn: TxnId,
        digest: Digest,
        answer: &Answer,
        out: &mut ParticipantOutputs,
    ) {
        let listed = |branch: &Branch| {
            let read = matches!(branch.state, BranchState::Read { .. });
            let terms = branch.live().map(|(terms, _)| terms);
            read && terms.is_some_and(|terms| terms.digest == digest && terms.lists(from))
        };
        if !self.branches.get(&txn).is_some_and(listed) {
            return;
        }
        let outcome = match answer {
            Answer::Decided | Answer::Committed { .. } => Decision::Commit,
            Answer::No { .. } | Answer::Aborted => Decision::Abort,
            // The transaction is over. The branch has no changes, so commit and abort have the same
            // effect.
            Answer::Forgotten { horizon } if horizon.covers(txn) => Decision::Abort,
            // If all have voted READ, there are no changes, and nobody may know an outcome.
            Answer::Read { .. } if self.has_only_readers(from, txn) => Decision::Abort,
            _ => return,
        };
        let source = Source::Peer(from);
        self.handle_request(source, txn, digest, Request::outcome(outcome), out);
    }

    /// Notes that `from` has voted READ, like this participant. Whether all others have done so.
    fn has_only_readers(&mut self, from: ParticipantId, txn: TxnId) -> bool {
        let terms = self.branches.get(&txn).and_then(Branch::live);
        let Some((terms, _)) = terms.filter(|_| !self.rules.read_waits()) else {
            return false;
        };
        let readers = &mut self.doubts.entry(txn).or_default().polled;
        readers.insert(from);
        let mut others = terms.participants.iter().filter(|peer| **peer != self.id);
        others.all(|peer| readers.contains(peer))
    }

    /// Releases the locks of a READ voter if it is the only participant: then there is nobody to poll, and all have voted
    /// READ. Returns false if it is not.
    pub(super) fn release_without_peers(
        &mut self,
        txn: TxnId,
        out: &mut ParticipantOutputs,
    ) -> bool {
        let terms = self.branches.get(&txn).and_then(Branch::live);
        let alone = terms.filter(|(terms, _)| terms.participants[..] == [self.id]);
        let Some((terms, _)) = alone.filter(|_| !self.rules.read_waits()) else {
            return false;
        };
        let (digest, outcome) = (terms.digest, Request::outcome(Decision::Abort));
        self.handle_request(Source::Peer(self.id), txn, digest, outcome, out);
        true
    }

    /// Advances this participant's fence round: once all have promised, asks them to accept; once
    /// all have accepted, aborts.
    fn advance_round(&mut self, txn: TxnId, out: &mut ParticipantOutputs) {
        let Some((terms, promised)) = self.prepared(txn) else {
            return;
        };
        let id = self.id;
        let doubt = self.doubts.entry(txn).or_default();
        let Some(round) = &mut doubt.round else {
            return;
        };
        if round.is_unanimous() {
            // Abort is chosen, even if this participant has promised a higher ballot since.
            // Exception: if this participant is the only YES voter, its own acceptance may not be
            // durable yet, and the resource could undo the changes before it is. In this case the
            // participant decides when the fence timer fires next. Its acceptance is durable by
            // then.
            if !round.promises.is_empty() {
                self.decide_and_tell_peers(txn, &terms, Decision::Abort, out);
            }
            return;
        }
        let ballot = round.ballot;
        if promised > ballot {
            doubt.round = None;
            return;
        }
        let mut others = terms
            .participants
            .iter()
            .copied()
            .filter(|peer| *peer != id);
        if round.accepts.is_none() {
            if !others.all(|peer| round.promises.contains(&peer) || round.reads.contains(&peer)) {
                return;
            }
            round.accepts = Some(BTreeSet::from([id]));
            let voters = round.promises.clone();
            self.promise(
                txn,
                ballot,
                Some(Accepted {
                    ballot,
                    value: Decision::Abort,
                }),
                out,
            );
            for peer in voters {
                let value = Decision::Abort;
                out.ask(peer, txn, terms.digest, Request::Accept { ballot, value });
            }
            if self.rules.abort_on_promises() {
                self.decide_and_tell_peers(txn, &terms, Decision::Abort, out);
            }
        }
    }

    /// Applies an outcome for which there is evidence, and sends it to the other participants.
    fn decide_and_tell_peers(
        &mut self,
        txn: TxnId,
        terms: &Terms,
        outcome: Decision,
        out: &mut ParticipantOutputs,
    ) {
        for &peer in terms.participants.iter().filter(|peer| **peer != self.id) {
            out.ask(peer, txn, terms.digest, Request::outcome(outcome));
        }
        self.decide(txn, outcome, Some(Target::AllReplicas), out);
    }

    /// Raises the promised ballot of the branch, and stores `accept` if it is set.
    fn promise(
        &mut self,
        txn: TxnId,
        ballot: Ballot,
        accept: Option<Accepted>,
        out: &mut ParticipantOutputs,
    ) {
        let branch = self
            .branches
            .get_mut(&txn)
            .expect("only prepared branches run rounds");
        let BranchState::Prepared {
            promised, accepted, ..
        } = &mut branch.state
        else {
            unreachable!("only prepared branches run rounds")
        };
        *promised = ballot.max(*promised);
        *accepted = accept.or(*accepted);
        if !self.rules.fence_unforced() {
            out.force.push(Force::Branch(txn, branch.clone()));
        }
    }

    fn prepared(&self, txn: TxnId) -> Option<(Terms, Ballot)> {
        if self.acting.contains_key(&txn) {
            return None;
        }
        match &self.branches.get(&txn)?.state {
            BranchState::Prepared {
                terms, promised, ..
            } => Some((terms.clone(), *promised)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TXN: TxnId = TxnId::from_u128(5);

    /// The first of these participants, after it has voted READ.
    fn reader(ids: &[ParticipantId]) -> (Participant, Digest, Payload) {
        let parts = ids.iter().map(|id| (*id, Payload::from([])));
        let parts: Vec<_> = parts.collect();
        let terms = Terms::of(Mode::ThreePhase, &parts).expect("the ids are in order");
        let (digest, results) = (terms.digest, Payload::from([]));
        let state = BranchState::Read {
            terms,
            age: TXN,
            released: false,
        };
        let branch = Branch {
            digest,
            state,
            results: results.clone(),
        };
        let branches = BTreeMap::from([(TXN, branch)]);
        let (rules, horizon) = (Rules::default(), Horizon::default());
        let reader = Participant::restore(rules, ids[0], horizon, branches);
        (reader, digest, results)
    }

    #[test]
    fn a_reader_without_peers_releases_its_locks() {
        let (mut reader, ..) = reader(&[ParticipantId(1)]);
        let mut out = ParticipantOutputs::default();
        reader.on_inquire(TXN, &mut out);
        assert_eq!(reader.in_doubt().count(), 1, "a replica may answer");
        reader.on_inquire(TXN, &mut out);
        assert!(out.actions.contains(&(TXN, Action::Release)));
        assert_eq!(reader.in_doubt().count(), 0);
    }

    #[test]
    fn readers_release_their_locks_when_nobody_has_changes() {
        let ids = [1, 2, 3].map(ParticipantId);
        let (mut reader, digest, results) = reader(&ids);
        let mut out = ParticipantOutputs::default();
        for (from, released) in [(ids[1], false), (ids[1], false), (ids[2], true)] {
            let results = results.clone();
            reader.handle_answer(from, TXN, digest, Answer::Read { results }, &mut out);
            let release = out.actions.contains(&(TXN, Action::Release));
            assert_eq!(release, released, "after {from}");
        }
        assert_eq!(reader.in_doubt().count(), 0);
    }
}
