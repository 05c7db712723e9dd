//! docs/internals/protocol.md, "Invariants", validity: a transaction commits only if every listed participant
//! has voted YES or READ for the same digest.

use super::{History, Verdict, Violation};
use crate::Decision;

pub(super) fn check(history: &History) -> Verdict {
    for (key, outcomes) in &history.outcomes {
        let committed = outcomes
            .values()
            .any(|outcome| *outcome == Decision::Commit);
        if (committed || history.told_committed.contains(key)) && !history.all_voted(*key) {
            let detail = format!("{} {} is committed, and not all have voted", key.0, key.1);
            return Err(Violation::new("validity", detail));
        }
    }
    Ok(())
}
