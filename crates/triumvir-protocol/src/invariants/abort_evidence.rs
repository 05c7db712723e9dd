//! docs/internals/protocol.md, "Evidence", abort: a prepared branch is undone only with one of the proofs (a)
//! to (e).

use super::history::{COORDINATOR, Key};
use super::{History, Verdict, Violation, Vote};
use crate::Decision;

pub(super) fn check(history: &History) -> Verdict {
    for (key, outcomes) in &history.outcomes {
        let prepared = |id| {
            let votes = history.votes.get(key);
            votes.and_then(|votes| votes.get(id)) == Some(&Vote::Yes)
        };
        let undone = outcomes
            .iter()
            .find(|(id, outcome)| **outcome == Decision::Abort && prepared(id));
        if let Some((id, _)) = undone
            && !(is_certain(history, *key) || history.is_over(key.0))
        {
            let detail = format!("{} {}: {id} aborted without evidence", key.0, key.1);
            return Err(Violation::new("abort evidence", detail));
        }
    }
    Ok(())
}

/// Whether abort is certain for a reason other than the horizon.
pub(super) fn is_certain(history: &History, key: Key) -> bool {
    let recorded = history
        .ended
        .get(&key.0)
        .is_some_and(|ended| ended.outcome == Decision::Abort || !ended.covers(key.1));
    let other = history
        .records
        .get(&key.0)
        .is_some_and(|(digest, _)| *digest != key.1);
    let chosen = history
        .chosen(key)
        .iter()
        .any(|accepted| accepted.value == Decision::Abort);
    // The coordinator recorded abort at a ballot, and a participant has accepted it at the same
    // ballot.
    let accepted = history
        .accepts
        .get(&key)
        .into_iter()
        .flatten()
        .any(|(_, accepts)| {
            accepts.len() > 1 && accepts.get(&COORDINATOR) == Some(&Decision::Abort)
        });
    is_refused(history, key) || recorded || other || chosen || accepted
}

/// Whether a listed participant has voted NO.
pub(super) fn is_refused(history: &History, key: Key) -> bool {
    let Some(terms) = history.terms.get(&key) else {
        return false;
    };
    let mut votes = history.votes.get(&key).into_iter().flatten();
    votes.any(|(id, vote)| *vote == Vote::No && terms.lists(*id))
}
