//! The takeover of carried branches. The model of its rules is in `triumvir-model`.

use std::collections::BTreeMap;

use triumvir_protocol::{
    Branch, BranchState, Digest, Horizon, Participant, ParticipantId, ParticipantOutputs, Payload,
    Request, Rules, TxnId, Voters,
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
