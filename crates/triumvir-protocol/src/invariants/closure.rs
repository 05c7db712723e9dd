//! docs/internals/protocol.md, "Invariants", closure: if a client received the answer *aborted* for a content
//! without a record, no PreCommit record of that content is applied later.

use super::{History, Verdict, Violation};

pub(super) fn check(history: &History) -> Verdict {
    match history.closed.iter().find(|key| history.is_recorded(**key)) {
        None => Ok(()),
        Some((txn, digest)) => {
            let detail = format!("{txn} {digest} was told aborted, then recorded");
            Err(Violation::new("closure", detail))
        }
    }
}
