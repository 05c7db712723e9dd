//! The members as of the last applied membership entry, and every replica id that was ever used.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use crate::types::{Members, StoredMembership};

/// Written only by the state machine. Clones share the content.
#[derive(Debug, Clone, Default)]
pub(crate) struct AppliedMembers(Arc<Mutex<Entries>>);

#[derive(Debug, Default)]
struct Entries {
    index: u64,
    stored: StoredMembership,
    members: Members,
    used: BTreeSet<u64>,
}

impl AppliedMembers {
    /// Records an applied membership.
    pub(crate) fn apply(&self, membership: &StoredMembership) {
        let mut entries = self.lock();
        entries.index = membership.log_id().as_ref().map_or(0, |id| id.index);
        entries.stored = membership.clone();
        entries.members = Members::of(membership.membership());
        let nodes: Vec<u64> = membership.membership().nodes().map(|(id, _)| *id).collect();
        entries.used.extend(nodes);
    }

    /// Replaces the used ids with those from a snapshot.
    pub(crate) fn replace_used(&self, used: BTreeSet<u64>) {
        self.lock().used = used;
    }

    /// Every replica id that is or was a member.
    pub(crate) fn used(&self) -> BTreeSet<u64> {
        self.lock().used.clone()
    }

    /// Whether `replica` was a member and has been removed. That is final: ids are not reused.
    pub(crate) fn is_removed(&self, replica: u64) -> bool {
        let entries = self.lock();
        entries.used.contains(&replica) && entries.members.member(replica).is_none()
    }

    /// The members and the log index of their last change, unless that index is `known`.
    pub(crate) fn members_if_changed(&self, known: Option<u64>) -> Option<(u64, Members)> {
        let entries = self.lock();
        (known != Some(entries.index) && !entries.members.voters.is_empty())
            .then(|| (entries.index, entries.members.clone()))
    }

    /// The log index of the last membership change.
    pub(crate) fn index(&self) -> u64 {
        self.lock().index
    }

    /// The members.
    pub(crate) fn members(&self) -> Members {
        self.lock().members.clone()
    }

    /// The members as openraft has them, with the id of their log entry.
    pub(crate) fn stored(&self) -> StoredMembership {
        self.lock().stored.clone()
    }

    fn lock(&self) -> MutexGuard<'_, Entries> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::types::{Member, Membership};

    #[test]
    fn a_removed_id_stays_used() {
        let membership = |nodes: &[u64]| {
            let voters = BTreeSet::from([nodes[0]]);
            let nodes: BTreeMap<_, _> = nodes.iter().map(|id| (*id, Member::default())).collect();
            StoredMembership::new(None, Membership::new(vec![voters], nodes).unwrap())
        };
        let applied = AppliedMembers::default();
        applied.apply(&membership(&[1, 2]));
        applied.apply(&membership(&[1, 3]));
        assert!(applied.is_removed(2));
        assert!(!applied.is_removed(1) && !applied.is_removed(3) && !applied.is_removed(4));
        assert_eq!(applied.used(), BTreeSet::from([1, 2, 3]));
    }
}
