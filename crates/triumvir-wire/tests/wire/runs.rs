//! The records and the state of sagas whose workers run ahead.

use std::sync::Arc;

use triumvir_protocol::sagas::*;
use triumvir_protocol::{Decisions, Record, TxnId};

use crate::sagas::{applied_to, name, start};

/// One run has reported, and one has not.
pub(crate) fn level_15() -> (Vec<Record>, Decisions) {
    let mut state = Decisions::default();
    state.apply(1, Record::FeatureLevel(15));
    let steps = ["reserve", "pay", "ship"].map(|name| Step::new(name, StepKind::Local));
    let claim = |key| SagaRecord::Claim {
        name: name(key),
        txn: TxnId::at_millis(key),
        offer: Offer::Plan(Arc::new(Plan {
            steps: steps.to_vec(),
            ..Plan::default()
        })),
        timeout: 60_000,
        by: Some(Claimant {
            deployed: Some(Deployed::Same(list_of(&steps))),
            ahead: 0b111,
            ..Claimant::default()
        }),
    };
    let passed = SagaRecord::Passed(TxnId::at_millis(1), vec!["7".into()]);
    let records = vec![
        start(1, "1", None),
        claim(1),
        passed,
        start(2, "2", None),
        claim(2),
    ];
    applied_to(state, records)
}
