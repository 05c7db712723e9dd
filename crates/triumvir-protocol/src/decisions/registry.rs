//! The registry of participants: names, data folders and incarnations. Entries are never deleted.
//! So ids are never reused, and the data folder of a removed or replaced participant is always
//! refused.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Decisions, Effect};
use crate::record::{ParticipantKind, Register};
use crate::{DiskId, Horizon, Incarnation, ParticipantId};

/// A registered participant.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Registration {
    /// Its stable name.
    pub name: Arc<str>,
    /// Its data folder.
    pub disk: DiskId,
    /// How often its process has started.
    pub incarnation: Incarnation,
    /// The random number that identifies the last start.
    pub nonce: u128,
    /// The address at which other participants reach it.
    pub address: Arc<str>,
    /// Whether its disk was declared lost. A participant with another id has then taken over its
    /// name.
    pub replaced: bool,
    /// Whether an operator removed it for good. Then no transaction waits for it, and another
    /// participant can use its name.
    pub removed: bool,
    /// What applications need to know about it.
    pub kind: ParticipantKind,
    /// When the cluster first registered its name, in milliseconds since the Unix epoch.
    pub name_since_millis: u64,
}

impl Registration {
    /// Whether the name still belongs to this participant: it is neither replaced nor removed.
    pub fn is_current(&self) -> bool {
        !self.replaced && !self.removed
    }
}

/// Why a participant was not registered. Nothing was changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, thiserror::Error)]
pub enum RegistrationRefused {
    /// The name belongs to another data folder.
    #[error("the name belongs to {id}, which has the data directory {disk}")]
    OtherDisk {
        /// The id that has the name.
        id: ParticipantId,
        /// Its data folder.
        disk: DiskId,
    },
    /// The data folder is an old copy: the cluster has registered a later incarnation.
    #[error(
        "the data directory is an old copy: it stores incarnation {stored}, the cluster knows {known}"
    )]
    OldCopy {
        /// The incarnation that the cluster knows.
        known: Incarnation,
        /// The incarnation in the data folder.
        stored: Incarnation,
    },
    /// The data folder belongs to a participant with another name.
    #[error("the data directory {disk} belongs to {id}, which has another name")]
    OtherName {
        /// The id of the folder.
        id: ParticipantId,
        /// The data folder.
        disk: DiskId,
    },
    /// The data folder was declared lost.
    #[error("the data directory {disk} was declared lost; its name belongs to {id}")]
    Replaced {
        /// The id that has the requested name now. If no participant has it, the id of the folder.
        id: ParticipantId,
        /// The data folder.
        disk: DiskId,
    },
    /// The data folder belongs to a participant that an operator has removed.
    #[error(
        "the data directory {disk} belongs to {id}, which was removed from the cluster for good"
    )]
    Removed {
        /// The id that was removed.
        id: ParticipantId,
        /// Its data folder.
        disk: DiskId,
    },
}

impl Decisions {
    pub(super) fn apply_register(
        &mut self,
        register: Register,
    ) -> Result<(ParticipantId, Incarnation), RegistrationRefused> {
        let Register {
            name,
            disk,
            previous,
            nonce,
            address,
            replace,
            kind,
            at_millis,
            id: stored,
        } = register;
        let known = self.names.get(&name).copied();
        if let Some(id) = known
            && self.registry[&id].disk == disk
        {
            return self.start_again(id, previous, nonce, (address, kind));
        }
        if let Some((&id, old)) = self.registry.iter().find(|(_, old)| old.disk == disk) {
            return Err(if old.removed {
                RegistrationRefused::Removed { id, disk }
            } else if !old.replaced {
                RegistrationRefused::OtherName { id, disk }
            } else {
                let id = known.unwrap_or(id);
                RegistrationRefused::Replaced { id, disk }
            });
        }
        if let Some(id) = known {
            let old = self
                .registry
                .get_mut(&id)
                .expect("every name has its entry");
            if !replace {
                return Err(RegistrationRefused::OtherDisk { id, disk: old.disk });
            }
            old.replaced = true;
        }
        // The last known state of a lost cluster may lack the whole participant.
        let restored = self.past.bound > Horizon::default();
        let stored = stored.filter(|id| restored && !self.registry.contains_key(id));
        let id = stored.unwrap_or_else(|| self.next_id());
        let name_since_millis = self.name_since(&name).unwrap_or(at_millis);
        let incarnation = Incarnation(stored.map_or(1, |_| previous.0 + 1));
        self.names.insert(name.clone(), id);
        let new = Registration {
            name,
            disk,
            incarnation,
            nonce,
            address,
            replaced: false,
            removed: false,
            kind,
            name_since_millis,
        };
        self.registry.insert(id, new);
        Ok((id, incarnation))
    }

    /// A known participant has started on its own data folder.
    fn start_again(
        &mut self,
        id: ParticipantId,
        previous: Incarnation,
        nonce: u128,
        (address, kind): (Arc<str>, ParticipantKind),
    ) -> Result<(ParticipantId, Incarnation), RegistrationRefused> {
        let restored = self.past.bound > Horizon::default();
        let known = self
            .registry
            .get_mut(&id)
            .expect("every name has its entry");
        if known.nonce != nonce {
            // The last known state of a lost cluster may lack the latest starts.
            let later = restored && previous > known.incarnation;
            if known.incarnation != previous && !later {
                let known = known.incarnation;
                return Err(RegistrationRefused::OldCopy {
                    known,
                    stored: previous,
                });
            }
            known.incarnation = Incarnation(previous.0 + 1);
            known.nonce = nonce;
        }
        // A repeated registration also updates the address: if the first answer was lost, the
        // participant may have restarted at another address.
        known.address = address;
        known.kind = kind;
        Ok((id, known.incarnation))
    }

    /// An id that no participant ever had. The registry of a restored cluster may be too short to tell, so its new ids
    /// are taken from the time of the restore.
    fn next_id(&self) -> ParticipantId {
        let last = self.registry.last_key_value().map_or(0, |(id, _)| id.0);
        let restored = u32::try_from(self.past.bound.0.millis() / 1000).unwrap_or(u32::MAX - 1);
        ParticipantId(last.max(restored) + 1)
    }

    /// When any participant first registered `name`.
    fn name_since(&self, name: &str) -> Option<u64> {
        let namesakes = self.registry.values().filter(|old| *old.name == *name);
        namesakes.map(|old| old.name_since_millis).min()
    }

    /// Removes a participant. Open records do not change. The coordinator decides how their
    /// transactions continue.
    pub(super) fn apply_remove(&mut self, participant: ParticipantId) -> Effect {
        let Some(entry) = self.registry.get_mut(&participant) else {
            return Effect::Nothing;
        };
        if entry.removed {
            return Effect::Nothing;
        }
        entry.removed = true;
        if self.names.get(&entry.name) == Some(&participant) {
            self.names.remove(&entry.name);
            self.drains.remove(&entry.name);
        }
        Effect::Removed(participant)
    }

    /// The participants in `listed` that an operator has removed.
    pub fn removed_among(&self, listed: &[ParticipantId]) -> BTreeSet<ParticipantId> {
        let removed = |id: &&ParticipantId| self.registry.get(id).is_some_and(|e| e.removed);
        listed.iter().filter(removed).copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Record, Rules, TxnId};

    const P1: ParticipantId = ParticipantId(1);
    const P2: ParticipantId = ParticipantId(2);

    fn register(name: &str, disk: u128, replace: bool) -> Record {
        Record::Register(Register {
            name: name.into(),
            disk: DiskId(disk),
            previous: Incarnation(0),
            nonce: disk,
            address: "127.0.0.1:1".into(),
            replace,
            kind: ParticipantKind::default(),
            at_millis: 1000 + disk as u64,
            id: None,
        })
    }

    fn registered(state: &mut Decisions, record: Record) -> Result<u32, RegistrationRefused> {
        match state.apply(1, record) {
            Effect::Registered { result, .. } => result.map(|(id, _)| id.0),
            other => panic!("{other:?}"),
        }
    }

    fn remove(state: &mut Decisions, participant: ParticipantId) -> Effect {
        state.apply(2, Record::Remove { participant })
    }

    #[test]
    fn a_removed_participant_gives_its_name_up_and_its_folder_never_comes_back() {
        let mut state = Decisions::new(Rules::default());
        assert_eq!(registered(&mut state, register("stock", 7, false)), Ok(1));
        assert_eq!(remove(&mut state, P1), Effect::Removed(P1));
        assert_eq!(state.participant("stock"), None);
        assert_eq!(
            state
                .removed_among(&[P1, P2])
                .into_iter()
                .collect::<Vec<_>>(),
            [P1]
        );
        let refused = Err(RegistrationRefused::Removed {
            id: P1,
            disk: DiskId(7),
        });
        for name in ["stock", "another"] {
            for replace in [false, true] {
                assert_eq!(registered(&mut state, register(name, 7, replace)), refused);
            }
        }
        assert_eq!(registered(&mut state, register("stock", 8, false)), Ok(2));
        assert_eq!(state.participant("stock"), Some(P2));
        // The data folder is still refused after another participant has registered the name.
        assert_eq!(registered(&mut state, register("stock", 7, true)), refused);
    }

    #[test]
    fn a_folder_in_use_cannot_get_a_second_name() {
        let mut state = Decisions::new(Rules::default());
        assert_eq!(registered(&mut state, register("stock", 7, false)), Ok(1));
        let disk = DiskId(7);
        let refused = Err(RegistrationRefused::OtherName { id: P1, disk });
        assert_eq!(registered(&mut state, register("other", 7, false)), refused);
        assert_eq!(registered(&mut state, register("stock", 8, true)), Ok(2));
        let refused = Err(RegistrationRefused::Replaced { id: P2, disk });
        assert_eq!(registered(&mut state, register("stock", 7, false)), refused);
    }

    /// The participant did not get the first answer, and has restarted at another address.
    #[test]
    fn a_repeated_registration_takes_the_new_address() {
        let mut state = Decisions::new(Rules::default());
        assert_eq!(registered(&mut state, register("stock", 7, false)), Ok(1));
        let Record::Register(first) = register("stock", 7, false) else {
            unreachable!()
        };
        let repeated = Record::Register(Register {
            address: "127.0.0.1:2".into(),
            ..first
        });
        assert_eq!(registered(&mut state, repeated), Ok(1));
        let known = &state.participants()[&P1];
        assert_eq!(known.incarnation, Incarnation(1));
        assert_eq!(&*known.address, "127.0.0.1:2");
    }

    #[test]
    fn only_what_is_registered_and_not_yet_removed_is_removed() {
        let mut state = Decisions::new(Rules::default());
        assert_eq!(remove(&mut state, P1), Effect::Nothing);
        assert_eq!(registered(&mut state, register("stock", 7, false)), Ok(1));
        assert_eq!(remove(&mut state, P1), Effect::Removed(P1));
        let before = state.clone();
        assert_eq!(remove(&mut state, P1), Effect::Nothing);
        assert_eq!(state, before);
        assert!(Record::Remove { participant: P1 }.check().is_ok());
        let nobody = ParticipantId(0);
        assert!(
            Record::Remove {
                participant: nobody
            }
            .check()
            .is_err()
        );
    }

    #[test]
    fn a_replaced_participant_is_removed_without_touching_the_holder_of_its_name() {
        let mut state = Decisions::new(Rules::default());
        assert_eq!(registered(&mut state, register("stock", 7, false)), Ok(1));
        assert_eq!(registered(&mut state, register("stock", 8, true)), Ok(2));
        assert_eq!(remove(&mut state, P1), Effect::Removed(P1));
        assert_eq!(state.participant("stock"), Some(P2));
        let restored = Decisions::restore(
            Rules::default(),
            state.open().clone(),
            (state.ended().clone(), state.commits().clone()),
            state.horizon(),
            (state.epoch(), state.leader()),
            state.participants().clone(),
            state.ended_otherwise().clone(),
        );
        assert_eq!(restored, state);
        assert_eq!(state.participants()[&P2].name_since_millis, 1007);
        assert_eq!(remove(&mut state, P2), Effect::Removed(P2));
        assert_eq!(state.participant("stock"), None);
    }

    /// The last known state is from before the last starts of "stock", and of any start of "orders".
    #[test]
    fn participants_come_back_to_a_restored_cluster_with_the_ids_that_they_have() {
        let mut state = Decisions::new(Rules::default());
        assert_eq!(registered(&mut state, register("stock", 7, false)), Ok(1));
        let again = |name, disk, id| {
            let Record::Register(first) = register(name, disk, false) else {
                unreachable!()
            };
            Record::Register(Register {
                previous: Incarnation(4),
                nonce: 99 + disk,
                id: Some(ParticipantId(id)),
                ..first
            })
        };
        let old_copy = registered(&mut state.clone(), again("stock", 7, 1));
        assert!(matches!(old_copy, Err(RegistrationRefused::OldCopy { .. })));
        let bound = TxnId::at_millis(1_800_000_000_000);
        state.restore_after_loss(Horizon(bound));
        assert_eq!(registered(&mut state, again("stock", 7, 1)), Ok(1));
        assert_eq!(registered(&mut state, again("orders", 8, 5)), Ok(5));
        let known = state.participants();
        assert!(
            [P1, ParticipantId(5)]
                .iter()
                .all(|id| known[id].incarnation == Incarnation(5))
        );
        let new = registered(&mut state, register("bank", 9, false));
        assert_eq!(new, Ok(1_800_000_001));
    }

    #[test]
    fn a_removal_ends_no_record_by_itself() {
        let mut state = Decisions::new(Rules::default());
        assert_eq!(registered(&mut state, register("stock", 7, false)), Ok(1));
        let txn = TxnId::from_u128(9);
        let terms = crate::Terms::from_parts(crate::Mode::ThreePhase, crate::Digest([1; 32]), [P1]);
        let terms = terms.expect("a list");
        let voters = [P1].into();
        state.apply(3, Record::PreCommit { txn, terms, voters });
        assert_eq!(remove(&mut state, P1), Effect::Removed(P1));
        assert_eq!(state.open().len(), 1);
    }
}
