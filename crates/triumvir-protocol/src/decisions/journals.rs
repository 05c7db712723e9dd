//! How far the journals in databases have come.
//!
//! Such a journal goes back when its database is restored, or when a failover loses writes. A branch that it has
//! confirmed may then be prepared again, hear that its transaction is over, and be rolled back. The incarnation does not
//! show that, because no start lies in between.

use std::collections::BTreeMap;

use super::{Decisions, Effect};
use crate::ParticipantId;

impl Decisions {
    /// The recorded number of each journal that is in a database.
    pub fn journals(&self) -> &BTreeMap<ParticipantId, u64> {
        &self.journals
    }

    /// If a journal with `number` is an old copy of that of `participant`: the number that it should have reached.
    /// `heard` is what the leader has been told, and may not have recorded yet.
    ///
    /// A leader asks this before it proposes the registration. It has applied all that earlier leaders have recorded.
    pub fn journal_lacks(
        &self,
        participant: ParticipantId,
        number: u64,
        heard: Option<u64>,
    ) -> Option<u64> {
        let known = self.journals.get(&participant).copied().max(heard);
        known.filter(|known| number < *known && !self.rules.ignore_journal_number())
    }

    pub(super) fn apply_confirmed(&mut self, numbers: &[(ParticipantId, u64)]) -> Effect {
        for &(participant, number) in numbers {
            if self.registry.contains_key(&participant) {
                let known = self.journals.entry(participant).or_default();
                *known = number.max(*known);
            }
        }
        Effect::Nothing
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Answer, Caller, Coordinator, CoordinatorOutputs, DiskId, Horizon, Incarnation, Limits,
        Mode, ParticipantKind, Payload, Record, Register, Rules, Submission, Terms, TxnId,
    };

    const P1: ParticipantId = ParticipantId(1);

    /// `P1` is registered, and has confirmed these numbers.
    fn state(rules: Rules, numbers: &[u64]) -> Decisions {
        let mut state = Decisions::new(rules);
        let register = Register {
            name: "stock".into(),
            disk: DiskId(7),
            previous: Incarnation(0),
            nonce: 1,
            address: "127.0.0.1:1".into(),
            replace: false,
            kind: ParticipantKind::default(),
            at_millis: 0,
            id: None,
        };
        state.apply(1, Record::Register(register));
        for &number in numbers {
            let unknown = (ParticipantId(2), number);
            state.apply(2, Record::Confirmed([(P1, number), unknown].into()));
        }
        state
    }

    #[test]
    fn a_journal_below_the_highest_number_is_an_old_copy() {
        let mut state = state(Rules::default(), &[5, 9, 7]);
        assert_eq!(*state.journals(), [(P1, 9)].into());
        assert_eq!(state.journal_lacks(P1, 8, None), Some(9));
        assert_eq!(state.journal_lacks(P1, 9, Some(3)), None);
        assert_eq!(state.journal_lacks(P1, 9, Some(10)), Some(10));
        state.restore_after_loss(Horizon(TxnId::at_millis(1)));
        assert_eq!(state.journal_lacks(P1, 8, None), Some(9));
    }

    #[cfg(feature = "mutants")]
    #[test]
    fn without_the_rule_an_old_copy_is_accepted() {
        let rules = Rules {
            ignore_journal_number: true,
            ..Rules::default()
        };
        assert_eq!(state(rules, &[9]).journal_lacks(P1, 8, None), None);
    }

    /// Somebody has committed the branch by hand, and its vote has not reached this leader.
    #[test]
    fn a_commit_without_a_record_counts_as_a_vote_and_decides_nothing() {
        let state = state(Rules::default(), &[1]);
        let (txn, payload) = (TxnId::at_millis(5), Payload::from([]));
        let terms = Terms::of(Mode::ThreePhase, &[(P1, payload.clone())]).unwrap();
        let limits = Limits {
            inflight_max: 1,
            open_max: 1,
        };
        let mut out = CoordinatorOutputs::default();
        let mut leader = Coordinator::new(Rules::default(), limits, &state, &mut out);
        let committed = |results| Answer::Committed { results };
        leader.handle_answer(&state, P1, txn, terms.digest, committed(None), &mut out);
        assert_eq!(out, CoordinatorOutputs::default());
        let submission = Submission {
            txn,
            terms: terms.clone(),
            payloads: [(P1, payload.clone())].into(),
            age: txn,
        };
        leader.handle_commit(&state, Caller(1), submission, &mut out);
        for answer in [committed(None), Answer::Decided, committed(Some(payload))] {
            assert_eq!(out.propose, []);
            leader.handle_answer(&state, P1, txn, terms.digest, answer, &mut out);
        }
        let voters = [P1].into();
        assert_eq!(out.propose, [Record::PreCommit { txn, terms, voters }]);
        assert_eq!(out.replies, []);
    }
}
