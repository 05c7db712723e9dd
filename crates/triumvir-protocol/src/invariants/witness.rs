//! docs/internals/protocol.md, "Invariants", witness: if a branch is pre-committed at a ballot, the
//! coordinator has recorded commit at that ballot.

use super::history::COORDINATOR;
use super::{History, Verdict, Violation};
use crate::Decision;

pub(super) fn check(history: &History) -> Verdict {
    for (key, ballots) in &history.accepts {
        for (ballot, accepts) in ballots {
            let commit = accepts
                .iter()
                .find(|(_, value)| **value == Decision::Commit);
            if let Some((id, _)) = commit
                && accepts.get(&COORDINATOR) != Some(&Decision::Commit)
            {
                let detail = format!("{} {}: {id} at {ballot} alone", key.0, key.1);
                return Err(Violation::new("witness", detail));
            }
        }
    }
    Ok(())
}
