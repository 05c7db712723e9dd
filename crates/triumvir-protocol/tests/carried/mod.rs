//! Transactions with carried votes. The model of their rules is in `triumvir-model`.

use std::collections::BTreeMap;

use triumvir_protocol::{
    Branch, BranchState, Caller, Coordinator, CoordinatorOutputs, Decision, Decisions, Digest,
    Horizon, Limits, Participant, ParticipantId, ParticipantOutputs, Payload, Record, Reply,
    Request, Rules, Submission, TxnId, Voters,
};

/// Proves: after its NO to a peer, a holder takes no work over that is prepared later, also where other content had the id.
#[test]
fn a_refusal_beside_other_content_is_final() {
    let (txn, voters) = (TxnId::from_u128(7), Voters::new(1_002).unwrap());
    let rival = Branch {
        digest: Digest([1; 32]),
        state: BranchState::Aborted,
        results: Payload::from([]),
    };
    let (id, branches) = (ParticipantId(1), BTreeMap::from([(txn, rival)]));
    let mut holder = Participant::restore(Rules::default(), id, Horizon::default(), branches);
    let vote = Request::CanCommit {
        terms: voters.terms(),
        payload: None,
        age: txn,
    };
    assert!(holder.must_take_over(txn, voters.digest(), &vote));
    let mut out = ParticipantOutputs::default();
    holder.on_found_nothing(txn, voters, &mut out);
    assert_eq!(out.force.len(), 1);
    assert!(!holder.must_take_over(txn, voters.digest(), &vote));
}

/// Proves: a request that comes after the end of its transaction is answered, and leaves nothing in flight.
#[test]
fn a_late_hand_over_leaves_nothing_in_flight() {
    let (txn, terms) = (TxnId::from_u128(7), Voters::new(1_002).unwrap().terms());
    let mut decisions = Decisions::new(Rules::default());
    let recorded = Record::PreCommit {
        txn,
        voters: terms.participants.clone(),
        terms: terms.clone(),
    };
    let outcome = Decision::Commit;
    decisions.apply(1, recorded);
    decisions.apply(2, Record::End { txn, outcome });
    let limits = Limits {
        inflight_max: 1,
        open_max: 1,
    };
    let mut out = CoordinatorOutputs::default();
    let mut leader = Coordinator::new(Rules::default(), limits, &decisions, &mut out);
    let submission = Submission {
        txn,
        terms,
        payloads: BTreeMap::new(),
        age: txn,
    };
    leader.handle_commit(&decisions, Caller(1), submission, &mut out);
    assert!(matches!(out.replies[..], [(_, _, Reply::Committed { .. })]));
    assert_eq!(leader.in_flight().count(), 0);
}
