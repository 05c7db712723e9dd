//! The state of a saga whose call may have had its effect.

use std::sync::Arc;

use triumvir_protocol::sagas::*;
use triumvir_protocol::{Decisions, Record, TxnId};

use crate::sagas::{applied_to, name, start};

/// The first attempt at the call has failed.
pub(crate) fn level_18() -> (Vec<Record>, Decisions) {
    let mut state = Decisions::default();
    state.apply(1, Record::FeatureLevel(18));
    let txn = TxnId::at_millis(1);
    let claim = SagaRecord::Claim {
        name: name(1),
        txn,
        offer: Offer::Plan(Arc::new(Plan {
            steps: vec![Step::new("charge", StepKind::Call)],
            ..Plan::default()
        })),
        timeout: 60_000,
        by: Some(Claimant::default()),
    };
    let failure = SagaRecord::Release(txn, Release::Error("504".into()), None);
    let (records, state) = applied_to(state, vec![start(1, "1", None), claim, failure]);
    assert!(state.sagas().get(&name(1)).unwrap().step.may_have_acted);
    (records, state)
}
