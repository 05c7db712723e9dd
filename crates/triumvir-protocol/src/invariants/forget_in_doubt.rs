//! docs/internals/protocol.md, "Invariants", nobody forgets while a peer is in doubt. The check compares the
//! states before and after one step.
//!
//! A participant may forget a branch only after an applied horizon has passed the transaction. If
//! the transaction committed or its record is open, all YES voters must have ended their branches
//! before that. In all other cases a peer may still be prepared: it can abort, because the horizon
//! proves that the transaction is over.

use super::history::Key;
use super::{History, Stored, Verdict, View, Violation};
use crate::{Branch, BranchState, Decision, Horizon, ParticipantId};

pub(super) fn check(history: &History, view: &View<'_>) -> Verdict {
    let applied = view.decisions.iter().map(|own| own.horizon());
    let horizon = applied.fold(history.horizon, Horizon::max);
    for (id, stored) in &view.participants {
        let Some((_, before)) = history.disks.get(id) else {
            continue;
        };
        let mut gone = before
            .iter()
            .filter(|(txn, _)| !stored.branches.contains_key(txn));
        let wrong = gone.find_map(|(txn, branch)| {
            let key = (*txn, branch.digest);
            let why = if horizon.covers(*txn) {
                let peer = in_doubt(history, view, key, *id, outcome(history, branch, key))?;
                format!("while {peer} is in doubt")
            } else {
                "and no applied horizon has passed it".into()
            };
            Some(format!("{id} forgets {txn} {}, {why}", key.1))
        });
        if let Some(detail) = wrong {
            return Err(Violation::new("forget in doubt", detail));
        }
    }
    Ok(())
}

/// The outcome of the transaction, if this branch, another participant or the log has it.
fn outcome(history: &History, branch: &Branch, key: Key) -> Option<Decision> {
    let own = match branch.state {
        BranchState::PreCommitted { .. } | BranchState::Committed => Some(Decision::Commit),
        _ => None,
    };
    own.or_else(|| history.known_outcomes(key.0, key.1).first().copied())
}

/// A peer of `id` that is in doubt and cannot derive its outcome from the horizon.
fn in_doubt(
    history: &History,
    view: &View<'_>,
    key: Key,
    id: ParticipantId,
    outcome: Option<Decision>,
) -> Option<ParticipantId> {
    let listed = history.terms.get(&key)?.participants.iter();
    let recorded = history
        .records
        .get(&key.0)
        .is_some_and(|(own, _)| *own == key.1);
    // An open record may still commit a prepared branch.
    let may_commit =
        outcome == Some(Decision::Commit) || recorded && !history.ended.contains_key(&key.0);
    let waits = |stored: &Stored<'_>| {
        let branch = stored.branches.get(&key.0);
        let branch = branch.filter(|branch| branch.digest == key.1);
        branch.is_some_and(|branch| match branch.state {
            BranchState::Prepared { .. } => may_commit,
            BranchState::PreCommitted { .. } => true,
            _ => false,
        })
    };
    let mut peers = listed.filter(|peer| **peer != id && !history.removed.contains(peer));
    peers
        .find(|peer| view.participants.get(peer).is_some_and(waits))
        .copied()
}
