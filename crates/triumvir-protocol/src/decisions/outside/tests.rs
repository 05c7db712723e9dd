//! What the model of outside resources leaves out: several names, other contents, notes, and what is freed.

use super::*;
use crate::{AbortReason, Mode, ParticipantId, Record, Terms};

const TXN: TxnId = TxnId::from_u128(7);

fn claim(names: &[&str]) -> Claim {
    Claim::new(names.iter().map(|name| Arc::from(*name)).collect(), None)
}

fn apply(state: &mut Decisions, record: OutsideRecord) {
    state.apply(1, Record::Outside(record));
}

fn committed(names: &[&str]) -> Decisions {
    let (mut state, txn, claim, alone) = (Decisions::default(), TXN, claim(names), true);
    apply(&mut state, OutsideRecord::Claim { txn, claim, alone });
    state
}

fn confirm(state: &mut Decisions, name: &str, how: Confirmation) {
    let (name, txns) = (name.into(), [TXN].into());
    apply(state, OutsideRecord::Confirm { name, txns, how });
}

fn pass(state: &mut Decisions, millis: u64) {
    state.apply(1, Record::Horizon(Horizon(TxnId::at_millis(millis))));
}

fn verdicts(state: &Decisions) -> [Verdict; 3] {
    ["a", "b", "c"].map(|name| state.verdict(name, TXN, false))
}

#[test]
fn a_commit_is_kept_until_every_resource_has_confirmed_it() {
    use Verdict::{Commit, Confirmed, Rollback};
    let mut state = committed(&["a", "b"]);
    assert_eq!(verdicts(&state), [Commit, Commit, Rollback]);
    confirm(&mut state, "a", Confirmation::Committed);
    confirm(&mut state, "c", Confirmation::Absent);
    pass(&mut state, 1);
    assert_eq!(verdicts(&state), [Confirmed, Commit, Rollback]);
    let results = BTreeMap::new();
    assert_eq!(
        state.claim_step(TXN, &claim(&["b", "a"]), true),
        ClaimStep::Reply(Reply::Committed { results })
    );
    assert_eq!(
        state.claim_step(TXN, &claim(&["a"]), true),
        ClaimStep::Reply(Reply::IdInUse)
    );
    confirm(&mut state, "b", Confirmation::Committed);
    pass(&mut state, 2);
    assert_eq!(state.record_state(TXN), RecordState::Forgotten);
    assert_eq!(*state.outside(), Outside::default());
}

#[test]
fn a_branch_that_was_only_absent_is_not_rolled_back_for_30_days() {
    let mut state = committed(&["a", "b", "c"]);
    pass(&mut state, 1000);
    confirm(&mut state, "a", Confirmation::Absent);
    confirm(&mut state, "b", Confirmation::Otherwise("by hand".into()));
    apply(&mut state, OutsideRecord::Forget("c".into()));
    assert!(state.outside().claims.is_empty());
    pass(&mut state, NOTED_MILLIS + 999);
    assert_eq!(verdicts(&state), [Verdict::Confirmed; 3]);
    let otherwise = |name| state.outside().resources[name].otherwise(TXN);
    assert_eq!(["a", "b"].map(otherwise), [None, Some("by hand")]);
    pass(&mut state, NOTED_MILLIS + 1000);
    assert_eq!(*state.outside(), Outside::default());
}

#[test]
fn a_claim_counts_only_for_its_own_content() {
    let other = Terms::of(Mode::TwoPhase, &[(ParticipantId(1), [].into())]).unwrap();
    let own = Claim::new([Arc::from("a")].into(), Some(&mut other.clone()));
    let (txn, outcome, reason) = (TXN, Decision::Commit, AbortReason::Requested);
    let pre_commit = Record::PreCommit {
        txn,
        terms: other,
        voters: [].into(),
    };
    let abort = Record::Abort {
        txn,
        digest: None,
        reason,
    };
    for records in [vec![pre_commit, Record::End { txn, outcome }], vec![abort]] {
        let (mut state, claim, alone) = (Decisions::default(), own.clone(), false);
        apply(&mut state, OutsideRecord::Claim { txn, claim, alone });
        // Nothing is decided, so there is nothing to confirm.
        confirm(&mut state, "a", Confirmation::Committed);
        assert_eq!(state.verdict("a", txn, false), Verdict::NoRecord);
        for record in records {
            state.apply(2, record);
            assert_eq!(state.verdict("a", txn, true), Verdict::Rollback);
        }
        assert!(state.outside().claims.is_empty());
        assert!(state.outside().resources["a"].unconfirmed.is_empty());
    }
}
