//! What the leader tells those who finish branches at outside resources. It knows of commits whose record has not ended.

use std::ops::Bound::{Excluded, Unbounded};

use super::{Coordinator, Phase};
use crate::{Decisions, TxnId, Verdict};

impl Coordinator {
    /// What becomes of a branch of `txn` at the outside resource `name`. While votes are collected, it waits.
    pub fn verdict(&self, decisions: &Decisions, name: &str, txn: TxnId) -> Verdict {
        let phase = self.phase(txn);
        match decisions.verdict(name, txn, phase == Some(Phase::Committed)) {
            Verdict::NoRecord if phase.is_some() => Verdict::Wait,
            verdict => verdict,
        }
    }

    /// The commits that `name` has not confirmed, oldest first.
    pub fn owed<'a>(
        &'a self,
        decisions: &'a Decisions,
        name: &'a str,
        after: Option<TxnId>,
    ) -> impl Iterator<Item = TxnId> + 'a {
        let range = (after.map_or(Unbounded, Excluded), Unbounded);
        let resource = decisions.outside().resources.get(name).into_iter();
        let unconfirmed = resource.flat_map(move |one| one.unconfirmed.range(range).copied());
        unconfirmed.filter(move |txn| self.verdict(decisions, name, *txn) == Verdict::Commit)
    }
}
