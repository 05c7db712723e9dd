//! The commit of a transaction at the two stores. A participant is reduced to its states, because the main model checks it.

use triumvir_protocol::Decision::{Abort, Commit};
use triumvir_protocol::sagas::{NO_VALUE, SagaRecord, Then};
use triumvir_protocol::*;

use super::run::Event::{self, *};
use super::run::Run;
use super::state::{Branch, Heard, State, Work, id, participant};

/// The names of the stores as outside resources.
const NAMES: [&str; 2] = ["orders", "stock"];
const DIGEST: Digest = Digest([1; 32]);

impl State {
    fn finish(&mut self, txn: usize, store: usize, outcome: Decision) {
        let txn = &mut self.txns[txn];
        match &txn.work {
            _ if outcome == Abort || !txn.branches[store].is_in_doubt() => {}
            Work::Start(input) => _ = self.world.inputs.insert(input),
            Work::Attempt(task, _) => self.world.lists[store].push(task.clone()),
        }
        txn.branches[store] = Branch::Ended(outcome);
    }

    fn hear(&mut self, txn: usize, store: usize) -> Option<Answer> {
        let heard = self.txns[txn].sent[store].take()?;
        let branch = &mut self.txns[txn].branches[store];
        match (*branch, heard) {
            (Branch::Ended(_), _) => {}
            (Branch::None, Heard::CanCommit) => *branch = Branch::Prepared,
            (Branch::Prepared, Heard::PreCommit) => *branch = Branch::PreCommitted,
            (_, Heard::Outcome(outcome)) => self.finish(txn, store, outcome),
            _ => {}
        }
        Some(match self.txns[txn].branches[store] {
            Branch::None => unreachable!("pre-commit follows the vote"),
            Branch::Prepared => Answer::Yes { results: [].into() },
            Branch::PreCommitted => Answer::Ack {
                ballot: Ballot::ZERO,
            },
            Branch::Ended(Commit) => Answer::Committed { results: None },
            Branch::Ended(Abort) => Answer::Aborted,
        })
    }

    fn answer(&mut self, txn: usize, store: usize, answer: Answer) {
        let from = participant(store);
        self.lead(|leader, log, out| leader.handle_answer(log, from, id(txn), DIGEST, answer, out));
    }

    fn verdict(&self, txn: usize, store: usize) -> Verdict {
        self.leader.verdict(&self.log, NAMES[store], id(txn))
    }

    pub(super) fn propose_result(&mut self, txn: usize) {
        let (txn, digest, value) = (id(txn), Some(DIGEST), NO_VALUE.into());
        let result = SagaRecord::Result {
            txn,
            digest,
            value,
            then: Then::default(),
        };
        self.proposed.push_back(Record::Saga(self.now, result));
    }
}

impl Run {
    fn terms(&self) -> Option<Terms> {
        Terms::from_parts(self.mode, DIGEST, (0..self.participants).map(participant)).ok()
    }

    /// A commit request with parts arrives.
    pub(super) fn request(&self, state: &mut State, txn: usize) {
        if self.participants == NAMES.len() {
            return self.submit(state, id(txn));
        }
        state.txns[txn].branches[self.participants..].fill(Branch::Prepared);
        let names = NAMES[self.participants..].iter().map(|name| (*name).into());
        let claim = Claim {
            names: names.collect(),
            digest: DIGEST,
        };
        let (txn, alone) = (id(txn), self.participants == 0);
        state
            .proposed
            .push_back(Record::Outside(OutsideRecord::Claim { txn, claim, alone }));
    }

    fn submit(&self, state: &mut State, txn: TxnId) {
        let Some(terms) = self.terms() else { return };
        let submission = Submission {
            txn,
            terms,
            payloads: [].into(),
            age: txn,
        };
        state.lead(|leader, log, out| leader.handle_commit(log, Caller(1), submission, out));
        state.leader.leave(Caller(1), txn);
    }

    /// What the log and the stores do next.
    pub(super) fn commit_events(&self, state: &State) -> Vec<Event> {
        let branches = (0..state.txns.len()).flat_map(|txn| [(txn, 0), (txn, 1)]);
        let events = branches.filter_map(|(txn, store)| self.branch_event(state, txn, store));
        let applied = state.proposed.front().map(|_| Applied);
        applied.into_iter().chain(events).collect()
    }

    fn branch_event(&self, state: &State, txn: usize, store: usize) -> Option<Event> {
        let is_in_doubt = state.txns[txn].branches[store].is_in_doubt();
        if store >= self.participants {
            match (state.verdict(txn, store), is_in_doubt) {
                (Verdict::Commit | Verdict::Rollback, true) => Some(OutsideFinishes { txn, store }),
                (Verdict::Commit, false) => Some(OutsideConfirms { txn, store }),
                (Verdict::Lost, true) => Some(LostBranchEnds { txn, store }),
                _ => None,
            }
        } else if state.txns[txn].sent[store].is_some() {
            Some(StoreAnswers { txn, store })
        } else if !is_in_doubt || state.leader.phase(id(txn)).is_some() {
            None
        } else if state.log.is_lost(id(txn)) {
            Some(LostBranchEnds { txn, store })
        } else {
            Some(StoreInquires { txn, store })
        }
    }

    /// What can go wrong in the commit of `txn`.
    pub(super) fn commit_faults(&self, state: &State, txn: usize) -> [Option<Event>; 4] {
        let (branches, sent) = (state.txns[txn].branches, state.txns[txn].sent);
        let voters = &branches[..self.participants];
        let may_fence =
            self.mode == Mode::ThreePhase && voters.iter().all(|one| *one == Branch::Prepared);
        let votes = (branches[0], sent[0]) == (Branch::None, Some(Heard::CanCommit));
        let commits = branches[1].is_in_doubt() && sent[1] == Some(Heard::Outcome(Commit));
        [
            votes.then_some(StoreRefuses { txn }),
            may_fence.then_some(StoresFence { txn }),
            commits.then_some(HeuristicRollback { txn }),
            (state.leader.phase(id(txn)) == Some(Phase::Voting)).then_some(VoteTimesOut { txn }),
        ]
    }

    pub(super) fn in_commit(&self, state: &mut State, event: Event) -> Option<()> {
        match event {
            Applied => {
                let record = state.proposed.pop_front()?;
                state.apply(record.clone());
                if let Record::Outside(OutsideRecord::Claim { txn, .. }) = record {
                    self.submit(state, txn);
                }
            }
            StoreAnswers { txn, store } => {
                let answer = state.hear(txn, store)?;
                state.answer(txn, store, answer);
            }
            StoreInquires { txn, store } => {
                let (from, inquiry) = (
                    participant(store),
                    Inquiry {
                        terms: self.terms()?,
                    },
                );
                state.lead(|one, log, out| one.handle_inquiry(log, from, id(txn), inquiry, out));
            }
            OutsideFinishes { txn, store } => {
                let commits = state.verdict(txn, store) == Verdict::Commit;
                state.finish(txn, store, if commits { Commit } else { Abort });
            }
            OutsideConfirms { txn, store } => {
                let (name, txns, how) = (
                    NAMES[store].into(),
                    [id(txn)].into(),
                    Confirmation::Committed,
                );
                state.apply(Record::Outside(OutsideRecord::Confirm { name, txns, how }));
            }
            LostBranchEnds { txn, store } => {
                let has = |branch| state.txns[txn].branches.contains(&branch);
                let commits = has(Branch::PreCommitted) || has(Branch::Ended(Commit));
                state.finish(txn, store, if commits { Commit } else { Abort });
            }
            StoreRefuses { txn } => {
                (state.txns[txn].sent[0], state.world.may_undo) = (None, true);
                state.finish(txn, 0, Abort);
                let reason = NoReason::OtherContent;
                state.answer(txn, 0, Answer::No { reason });
            }
            StoresFence { txn } => {
                state.txns[txn].branches[..self.participants].fill(Branch::Ended(Abort));
            }
            HeuristicRollback { txn } => {
                (state.txns[txn].branches[1], state.world.is_damaged) =
                    (Branch::Ended(Commit), true);
                let (txn, participant, how) = (id(txn), participant(1), "rolled back".into());
                state.apply(Record::EndedOtherwise {
                    txn,
                    participant,
                    how,
                });
            }
            VoteTimesOut { txn } => {
                state.lead(|leader, _, out| leader.on_vote_timeout(id(txn), out))
            }
            _ => return None,
        }
        Some(())
    }
}
