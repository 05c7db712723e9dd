//! docs/internals/protocol.md, "Invariants", no resurrection: a transaction at or below the horizon never
//! gets a first record or a new branch. The check compares the states before and after one step.

use super::{History, Verdict, View, Violation};

pub(super) fn check(history: &History, view: &View<'_>) -> Verdict {
    for (decisions, (open, ended)) in view.decisions.iter().zip(&history.logs) {
        let horizon = decisions.horizon();
        let records = decisions.open().range(..=horizon.0).map(|(txn, _)| *txn);
        let outcomes = decisions.ended().iter().map(|(txn, _)| txn);
        let mut records = records.chain(outcomes.take_while(|txn| horizon.covers(*txn)));
        if let Some(txn) = records.find(|txn| !open.contains_key(txn) && !ended.contains(txn)) {
            let detail = format!("{txn} gets a record below {horizon:?}");
            return Err(Violation::new("no resurrection", detail));
        }
    }
    for (id, stored) in &view.participants {
        let Some((horizon, before)) = history.disks.get(id) else {
            continue;
        };
        let back = stored.branches.keys();
        let mut back = back.filter(|txn| horizon.covers(**txn) && !before.contains_key(txn));
        if let Some(txn) = back.next() {
            let detail = format!("{id} has a branch of {txn} below {horizon:?}");
            return Err(Violation::new("no resurrection", detail));
        }
        if stored.horizon < *horizon {
            let detail = format!("{id}: its horizon went back from {horizon:?}");
            return Err(Violation::new("no resurrection", detail));
        }
    }
    Ok(())
}
