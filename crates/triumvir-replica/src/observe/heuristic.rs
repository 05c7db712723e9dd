//! Heuristic outcomes that no operator has acknowledged. The log forgets how a transaction has ended, but it keeps a
//! loss until that is acknowledged. So each is also recorded as a loss, under a name of its own.

use std::sync::Arc;

use triumvir_protocol::{Decisions, Loss, ParticipantId, Record, TxnId};
use triumvir_wire::{ids, v1};

/// It follows the name of the participant or outside resource.
const SUFFIX: &str = " (heuristic outcome)";
/// For how many names losses are kept. Applications choose the names of outside resources.
const NAMES_MAX: usize = 1024;
/// How many transactions the status lists.
const LISTED_MAX: usize = 100;

/// The cause if an operator gives up a participant or an outside resource for which transactions wait.
pub(crate) const REMOVED: &str =
    "an operator has removed it before it had confirmed its part, which may differ from the others";

/// The name under which the heuristic outcomes at `name` are recorded.
pub(crate) fn key(name: &str) -> Arc<str> {
    let mut fits = name.len().min(Record::NAME_MAX - SUFFIX.len());
    while !name.is_char_boundary(fits) {
        fits -= 1;
    }
    format!("{}{SUFFIX}", &name[..fits]).into()
}

/// Whether the loss with this name is one of heuristic outcomes.
pub(crate) fn is_key(name: &str) -> bool {
    name.ends_with(SUFFIX)
}

/// The record that keeps these heuristic outcomes at `name`, if every replica can read it.
pub(crate) fn record(
    decisions: &Decisions,
    name: &str,
    txns: &[TxnId],
    how: &str,
) -> Option<Record> {
    let (name, open) = (key(name), &decisions.losses().open);
    let fits = open.len() < NAMES_MAX || open.contains_key(&name);
    let loss = Loss {
        why: Record::cut(how).replace(char::is_control, " ").into(),
        txns: txns.iter().copied().collect(),
        unlisted: 0,
    };
    (fits && !txns.is_empty()).then_some(Record::Loss { name, loss })
}

/// Those that wait for an acknowledgement, by name. Those that an earlier version has recorded come without one.
pub(crate) fn open(decisions: &Decisions) -> Vec<v1::Loss> {
    let open = &decisions.losses().open;
    let listed = open.iter().filter_map(|(key, loss)| {
        Some(v1::Loss {
            participant: key.strip_suffix(SUFFIX)?.to_owned(),
            why: loss.why.to_string(),
            count: loss.count(),
            txns: loss
                .txns
                .iter()
                .rev()
                .take(LISTED_MAX)
                .copied()
                .map(ids::txn_bytes)
                .collect(),
        })
    });
    let is_kept = |txn: &TxnId| open.values().any(|loss| loss.covers(*txn));
    let others = unacknowledged(decisions).filter(|txn| !is_kept(txn));
    let txns: Vec<_> = others.map(ids::txn_bytes).collect();
    let others = (!txns.is_empty()).then(|| v1::Loss {
        count: txns.len() as u64,
        txns,
        ..v1::Loss::default()
    });
    listed.chain(others).collect()
}

/// Marks the `branches` of `txn` that have a heuristic outcome. Adds a participant that has one although the cluster knows
/// no branch there: no commit request has named it, or the transaction is forgotten.
pub(crate) fn mark(
    decisions: &Decisions,
    txn: TxnId,
    branches: &mut Vec<v1::Branch>,
    is_up: impl Fn(ParticipantId) -> bool,
) {
    let known = decisions.participants();
    let recorded = decisions.ended_otherwise().get(&txn).into_iter().flatten();
    let recorded = recorded.filter_map(|(id, how)| Some((&*known.get(id)?.name, &**how)));
    let open = decisions.losses().open.iter();
    let open = open.filter(|(_, loss)| loss.txns.contains(&txn));
    // A loss has only the cause of its latest transaction.
    let open = open.filter_map(|(key, loss)| match loss.count() {
        1 => Some((key.strip_suffix(SUFFIX)?, &*loss.why)),
        _ => Some((key.strip_suffix(SUFFIX)?, "it has a heuristic outcome")),
    });
    for (name, how) in recorded.chain(open) {
        if branches.iter().all(|one| one.participant != name)
            && let Some((id, known)) = known.iter().rfind(|(_, one)| *one.name == *name)
        {
            branches.push(v1::Branch {
                participant: name.to_owned(),
                session: is_up(*id),
                removed: known.removed,
                id: id.0,
                ..v1::Branch::default()
            });
        }
        let own = branches.iter_mut().filter(|one| one.participant == name);
        for branch in own.filter(|one| one.ended_otherwise.is_empty()) {
            how.clone_into(&mut branch.ended_otherwise);
        }
    }
}

/// The latest transactions that the log still has, and of which a participant's heuristic outcome is not acknowledged.
pub(crate) fn unacknowledged(decisions: &Decisions) -> impl Iterator<Item = TxnId> {
    let is_acknowledged = |txn, id: &ParticipantId| {
        let known = decisions.participants().get(id);
        let all = known.and_then(|known| decisions.losses().acknowledged.get(&key(&known.name)));
        all.is_some_and(|all| all.contains(txn))
    };
    let latest = decisions.ended_otherwise().iter().rev().take(LISTED_MAX);
    let latest =
        latest.filter(move |(txn, parts)| !parts.keys().all(|id| is_acknowledged(*txn, id)));
    latest.map(|(txn, _)| *txn)
}
