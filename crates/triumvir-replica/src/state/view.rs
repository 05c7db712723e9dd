//! The view that the owner task publishes to the rest of the process. Each change replaces it as a whole.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use triumvir_protocol::{ClusterId, Decisions, Epoch, Horizon, ParticipantId, ParticipantKind};
use triumvir_wire::v1;

/// The published state of this replica.
#[derive(Clone, Debug, Default)]
pub(crate) struct View {
    /// The epoch under which this replica leads, if it does.
    pub(crate) leading: Option<Epoch>,
    /// When that began.
    pub(crate) leading_since: Option<Instant>,
    /// The leader's replica id, if known.
    pub(crate) leader: Option<u64>,
    /// The registered participants.
    pub(crate) directory: Arc<Directory>,
    /// The replica is draining and has nothing left to finish, so it can transfer its leadership.
    pub(crate) idle: bool,
    /// The feature level that the cluster uses.
    pub(crate) feature_level: u32,
    /// The id of the cluster, once it has one.
    pub(crate) cluster: Option<ClusterId>,
}

impl View {
    /// For how long this replica has led, if it does.
    pub(crate) fn leading_millis(&self) -> Option<u64> {
        u64::try_from(self.leading_since?.elapsed().as_millis()).ok()
    }
}

/// The registered participants and the cluster's members at one point of the log.
#[derive(Clone, Debug, Default)]
pub(crate) struct Directory {
    /// Grows with every change.
    pub(crate) version: u64,
    /// The bound of the last restore. Transactions at or below it may have had participants that are unknown here.
    pub(crate) restored: Horizon,
    ids: BTreeMap<Arc<str>, ParticipantId>,
    names: BTreeMap<ParticipantId, Arc<str>>,
    kinds: BTreeMap<ParticipantId, ParticipantKind>,
    /// The directory in the format in which it is sent to participants.
    pub(crate) wire: v1::Directory,
}

impl Directory {
    pub(crate) fn of(
        decisions: &Decisions,
        version: u64,
        (replicas, revocations): (Option<v1::ReplicaDirectory>, Option<v1::Revocations>),
        copies_of: impl Fn(&str) -> Vec<String>,
    ) -> Self {
        let participants = decisions.participants();
        let entry =
            |(id, known): (&ParticipantId, &triumvir_protocol::Registration)| v1::DirectoryEntry {
                participant: id.0,
                name: known.name.to_string(),
                address: known.address.to_string(),
                incarnation: known.incarnation.0,
                copies: copies_of(&known.name),
                drain: decisions
                    .drains()
                    .get(&known.name)
                    .map(|drain| v1::DrainOrder {
                        index: drain.index,
                        drained: drain.drained,
                    }),
            };
        let current = participants.iter().filter(|(_, known)| known.is_current());
        Self {
            version,
            restored: decisions.past().restored,
            // Several participants may have had the same name, one after the other. The name then refers
            // to the latest one.
            ids: participants
                .iter()
                .map(|(id, known)| (known.name.clone(), *id))
                .collect(),
            names: participants
                .iter()
                .map(|(id, known)| (*id, known.name.clone()))
                .collect(),
            kinds: participants
                .iter()
                .map(|(id, known)| (*id, known.kind.clone()))
                .collect(),
            wire: v1::Directory {
                entries: current.map(entry).collect(),
                replicas,
                revocations,
            },
        }
    }

    /// The participant that has `name`, or that had it last and was removed. Removed participants are
    /// included so that a repeated commit finds its record; a new commit that names one is aborted.
    pub(crate) fn id(&self, name: &str) -> Option<ParticipantId> {
        self.ids.get(name).copied()
    }

    /// The kind of the participant that has `name`.
    pub(crate) fn kind(&self, name: &str) -> Option<&ParticipantKind> {
        self.kinds.get(&self.id(name)?)
    }

    /// Whether `name` belonged to another participant before the present one.
    pub(crate) fn was_replaced(&self, name: &str) -> bool {
        let current = self.id(name);
        let mut named = self.names.iter().filter(|(_, own)| own.as_ref() == name);
        named.any(|(id, _)| Some(*id) != current)
    }

    /// The name of `id`, if it is registered.
    pub(crate) fn known_name(&self, id: ParticipantId) -> Option<Arc<str>> {
        self.names.get(&id).cloned()
    }

    /// The name of `id`, or the id as text if it is unknown.
    pub(crate) fn name(&self, id: ParticipantId) -> String {
        self.names
            .get(&id)
            .map_or_else(|| id.to_string(), ToString::to_string)
    }
}
