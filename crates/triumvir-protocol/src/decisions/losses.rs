//! Commits that a participant's store may have lost, for example in a restore. No rule depends on them: they only inform
//! operators, and outlast the horizon until one of them acknowledges the loss.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Decisions, Effect};
use crate::TxnId;

/// Commits that one store may have lost.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Loss {
    /// What has happened, for people.
    pub why: Arc<str>,
    /// The latest ones, at most [`Self::LISTED_MAX`]. Empty if nobody knows which they are.
    pub txns: BTreeSet<TxnId>,
    /// How many older ones there are.
    pub unlisted: u64,
}

/// The losses by the participant's name.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Losses {
    /// What no operator has acknowledged yet.
    pub open: BTreeMap<Arc<str>, Loss>,
    /// The latest transactions that were acknowledged. An adapter may report them again after a restart.
    pub acknowledged: BTreeMap<Arc<str>, BTreeSet<TxnId>>,
}

impl Loss {
    /// How many transactions of one participant are listed.
    pub const LISTED_MAX: usize = 10_000;

    /// How many transactions may be lost. 0 if that is unknown.
    pub fn count(&self) -> u64 {
        self.unlisted.saturating_add(self.txns.len() as u64)
    }

    /// Whether `txn` is among them, or may be among those that are not listed.
    pub fn covers(&self, txn: TxnId) -> bool {
        self.txns.contains(&txn) || self.unlisted > 0 && Some(&txn) < self.txns.first()
    }
}

impl Decisions {
    /// The commits that stores may have lost.
    pub fn losses(&self) -> &Losses {
        &self.losses
    }

    /// Sets the commits that stores may have lost. For snapshots.
    #[must_use]
    pub fn with_losses(self, losses: Losses) -> Self {
        Self { losses, ..self }
    }

    pub(super) fn apply_loss(&mut self, name: Arc<str>, mut loss: Loss) -> Effect {
        if let Some(acknowledged) = self.losses.acknowledged.get(&name)
            && !loss.txns.is_empty()
        {
            loss.txns.retain(|txn| !acknowledged.contains(txn));
            if loss.txns.is_empty() {
                return Effect::Nothing;
            }
        }
        let open = self.losses.open.entry(name).or_default();
        open.why = loss.why;
        open.txns.append(&mut loss.txns);
        // A report may be repeated, so its number is not added.
        let unlisted = open.unlisted.saturating_add(keep_latest(&mut open.txns));
        open.unlisted = unlisted.max(loss.unlisted);
        Effect::Nothing
    }

    pub(super) fn apply_acknowledge(&mut self, name: Arc<str>) -> Effect {
        if let Some(mut loss) = self.losses.open.remove(&name) {
            let acknowledged = self.losses.acknowledged.entry(name).or_default();
            acknowledged.append(&mut loss.txns);
            keep_latest(acknowledged);
        }
        Effect::Nothing
    }
}

/// Returns how many were removed.
fn keep_latest(txns: &mut BTreeSet<TxnId>) -> u64 {
    let excess = txns.len().saturating_sub(Loss::LISTED_MAX);
    for _ in 0..excess {
        txns.pop_first();
    }
    excess as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Horizon, Record};

    fn report(state: &mut Decisions, txns: impl IntoIterator<Item = u128>) -> Option<u64> {
        let loss = Loss {
            txns: txns.into_iter().map(TxnId::from_u128).collect(),
            ..Loss::default()
        };
        let name = "orders".into();
        state.apply(1, Record::Loss { name, loss });
        state.losses().open.get("orders").map(Loss::count)
    }

    #[test]
    fn a_loss_stays_until_it_is_acknowledged_and_is_counted_once() {
        let mut state = Decisions::default();
        assert_eq!(report(&mut state, [1, 2]), Some(2));
        state.apply(2, Record::Horizon(Horizon(TxnId::from_u128(9))));
        assert_eq!(report(&mut state, [2, 3]), Some(3));
        state.apply(3, Record::Acknowledge("orders".into()));
        assert_eq!(report(&mut state, [1, 3]), None);
        assert_eq!(report(&mut state, []), Some(0));
        assert_eq!(report(&mut state, [3, 4]), Some(1));
    }

    #[test]
    fn what_is_not_listed_is_counted_and_covered() {
        let (mut state, max) = (Decisions::default(), Loss::LISTED_MAX as u128);
        report(&mut state, [1, 2]);
        let count = report(&mut state, 10..10 + max);
        assert_eq!(count, Some(Loss::LISTED_MAX as u64 + 2));
        let covers = |txn| state.losses().open["orders"].covers(TxnId::from_u128(txn));
        assert!(covers(1) && covers(10) && !covers(10 + max));
    }
}
