//! docs/internals/protocol.md, "Guarantees", agreement: no transaction commits at one participant and aborts
//! at another. Of all contents that share an id, at most one commits.

use super::{History, Verdict, Violation};
use crate::Decision;

pub(super) fn check(history: &History) -> Verdict {
    let mut committed = None;
    for ((txn, digest), outcomes) in &history.outcomes {
        let of = |value| outcomes.iter().find(move |(_, outcome)| **outcome == value);
        if let (Some((one, _)), Some((other, _))) = (of(Decision::Commit), of(Decision::Abort)) {
            let detail = format!("{txn} {digest}: {one} committed, {other} aborted");
            return Err(Violation::new("agreement", detail));
        }
        if of(Decision::Commit).is_some() {
            if committed == Some(*txn) {
                let detail = format!("{txn}: two contents are committed");
                return Err(Violation::new("agreement", detail));
            }
            committed = Some(*txn);
        }
    }
    Ok(())
}
