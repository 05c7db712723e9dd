//! docs/internals/protocol.md, "Invariants", forget: a commit ends only after all YES voters, except removed
//! ones, have applied it durably. Until then, no participant forgets its branch.

use super::{History, Verdict, View, Violation};
use crate::Decision;

pub(super) fn check(history: &History) -> Verdict {
    for (txn, (digest, voters)) in &history.records {
        let key = (*txn, *digest);
        let ended = history.ended.get(txn).map(|ended| ended.outcome);
        let applied = |id| {
            let effects = history.effects.get(&key);
            effects.and_then(|effects| effects.get(id)) == Some(&Decision::Commit)
        };
        if ended == Some(Decision::Commit)
            && let Some(missing) = voters
                .iter()
                .find(|id| !applied(*id) && !history.removed.contains(id))
        {
            let detail = format!("{txn} {digest}: ended, and {missing} has not applied it");
            return Err(Violation::new("forget", detail));
        }
    }
    Ok(())
}

/// Checks one step: no participant forgets a branch whose record is open. `history` does not
/// contain `view` yet.
pub(super) fn check_branches(history: &History, view: &View<'_>) -> Verdict {
    for (id, stored) in &view.participants {
        let Some((_, before)) = history.disks.get(id) else {
            continue;
        };
        let mut gone = before
            .iter()
            .filter(|(txn, _)| !stored.branches.contains_key(txn));
        if let Some((txn, branch)) = gone.find(|(txn, b)| history.is_open((**txn, b.digest))) {
            let detail = format!("{id} forgets {txn} {}, whose record is open", branch.digest);
            return Err(Violation::new("forget", detail));
        }
    }
    Ok(())
}
