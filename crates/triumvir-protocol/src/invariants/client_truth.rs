//! docs/internals/protocol.md, "Invariants", client truth: if a client received the answer *committed*,
//! commit is chosen. If a client received the answer *aborted*, the transaction never commits.

use super::history::Key;
use super::{History, Verdict, Violation};
use crate::Decision;

pub(super) fn check(history: &History) -> Verdict {
    for key in &history.told_committed {
        if !is_committed(history, *key) {
            let detail = format!("{} {} was told committed and is not", key.0, key.1);
            return Err(Violation::new("client truth", detail));
        }
    }
    for (txn, digest) in &history.told_aborted {
        for key in history.terms.keys() {
            let meant = key.0 == *txn && digest.is_none_or(|digest| digest == key.1);
            let outcomes = history.outcomes.get(key).into_iter().flatten();
            let mut values = outcomes.map(|(_, outcome)| *outcome);
            let chosen = history.chosen(*key);
            if meant
                && (values.any(|value| value == Decision::Commit)
                    || chosen.iter().any(|a| a.value == Decision::Commit))
            {
                let detail = format!("{txn} {} was told aborted and is committed", key.1);
                return Err(Violation::new("client truth", detail));
            }
        }
    }
    Ok(())
}

/// Whether commit is certain: commit is chosen, or the log contains an End record with commit.
pub(super) fn is_committed(history: &History, key: Key) -> bool {
    let ended = history.ended.get(&key.0);
    let recorded = ended.is_some_and(|e| e.outcome == Decision::Commit && e.covers(key.1));
    let chosen = || {
        history
            .chosen(key)
            .iter()
            .any(|a| a.value == Decision::Commit)
    };
    recorded || chosen()
}
