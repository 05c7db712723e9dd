//! The tables of a participant's journal: branches, horizon, registration, and the addresses of the
//! other participants and of the replicas. All writes run in a transaction of the
//! [`Writer`](triumvir_storage::Writer).

pub(crate) mod open;
pub(crate) mod seen;
pub mod tables;
pub(crate) mod write;

use std::collections::BTreeMap;

use prost::Message as _;
use redb::{ReadableTable, TableDefinition};
use triumvir_protocol::{Branch, Horizon, Incarnation, Joined, LogMark, ParticipantId, TxnId};
use triumvir_storage::{Database, StorageError, WriteBatch, existing};
use triumvir_wire::stored::decode_branch;
use triumvir_wire::v1;

pub(crate) const BRANCHES: TableDefinition<'_, u128, &[u8]> =
    TableDefinition::new("journal_branches");
pub(crate) const MARKS: TableDefinition<'_, &str, u128> = TableDefinition::new("journal_marks");
pub(crate) const DIRECTORY: TableDefinition<'_, u32, &[u8]> =
    TableDefinition::new("journal_directory");
const REPLICAS: TableDefinition<'_, (), &[u8]> = TableDefinition::new("journal_replicas");
pub(crate) const SEEN: TableDefinition<'_, (), &[u8]> = TableDefinition::new("journal_seen");

pub(crate) const HORIZON: &str = "horizon";
const PARTICIPANT: &str = "participant";
pub(crate) const INCARNATION: &str = "incarnation";
const NAME_SINCE: &str = "name-since";
const NONCE: &str = "nonce";
const DRAINED: &str = "drained";
const DRAIN_ORDER: &str = "drain-order";
const RESTORED: &str = "restored";
/// Followed by the id of a participant.
const REMOVED: &str = "removed-";

/// One change of the journal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum JournalEntry {
    /// The new state of the branch, encoded by [`encode_branch`](triumvir_wire::stored::encode_branch).
    Branch(TxnId, Vec<u8>),
    /// The branch is deleted.
    Forget(TxnId),
    /// All transactions up to this id are over.
    Horizon(Horizon),
    /// The log of the cluster has come this far.
    Seen(LogMark),
}

impl JournalEntry {
    /// Approximate size of this change, in bytes.
    #[must_use]
    pub(crate) fn size_bytes(&self) -> usize {
        match self {
            Self::Branch(_, bytes) => bytes.len() + 64,
            Self::Forget(_) | Self::Horizon(_) | Self::Seen(_) => 64,
        }
    }
}

/// The content of the journal.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Journal {
    /// All transactions up to this id are over.
    pub horizon: Horizon,
    /// Every stored branch.
    pub branches: BTreeMap<TxnId, Branch>,
    /// The highest transaction whose branch is stored, if `branches` lacks the ended ones.
    pub highest: TxnId,
    /// Participant id and incarnation from the answer to the last registration.
    pub registration: Option<(ParticipantId, Incarnation)>,
    /// Since when the cluster has had a participant of this name. Earlier versions did not store it.
    pub name_since_millis: Option<u64>,
    /// The random number of a registration whose answer is not stored yet. After a crash, the
    /// participant sends the same number again, so that the cluster recognises the registration.
    pub nonce: Option<u128>,
    /// Whether an operator has drained this participant.
    pub drained: bool,
    /// The index of the last order of this kind that came from the cluster. 0 if none did.
    pub drain_order: u64,
    /// What this participant knows about the last restore of the cluster.
    pub joined: Joined,
    /// How far it has seen the log of the cluster.
    pub seen: Option<LogMark>,
    /// Last known addresses of the other participants.
    pub directory: BTreeMap<ParticipantId, v1::DirectoryEntry>,
    /// Last known list of replicas.
    pub replicas: Option<v1::ReplicaDirectory>,
}

impl Journal {
    /// Reads the whole journal.
    ///
    /// # Errors
    ///
    /// [`StorageError::Corrupted`] when a stored value is malformed; another error when reading
    /// fails.
    pub(crate) fn load(database: &Database) -> Result<Self, StorageError> {
        let mut journal = Self::default();
        let read = database.read()?;
        if let Some(table) = existing(&read, MARKS)? {
            let mark = |name: &str| -> Result<Option<u128>, StorageError> {
                Ok(table.get(name)?.map(|value| value.value()))
            };
            journal.horizon = Horizon(TxnId::from_u128(mark(HORIZON)?.unwrap_or_default()));
            journal.joined.bound = Horizon(TxnId::from_u128(mark(RESTORED)?.unwrap_or_default()));
            for entry in table.iter()? {
                if let Some(id) = entry?.0.value().strip_prefix(REMOVED) {
                    let id = id.parse().map_err(|_| corrupted(REMOVED))?;
                    journal.joined.removed.insert(ParticipantId(id));
                }
            }
            journal.nonce = mark(NONCE)?;
            let since = mark(NAME_SINCE)?.map(u64::try_from).transpose();
            journal.name_since_millis = since.map_err(|_| corrupted(NAME_SINCE))?;
            journal.drained = mark(DRAINED)?.is_some();
            let order = mark(DRAIN_ORDER)?.unwrap_or_default();
            journal.drain_order = order.try_into().map_err(|_| corrupted(DRAIN_ORDER))?;
            if let (Some(id), Some(incarnation)) = (mark(PARTICIPANT)?, mark(INCARNATION)?) {
                let id = id.try_into().map_err(|_| corrupted(PARTICIPANT))?;
                let incarnation = incarnation.try_into().map_err(|_| corrupted(INCARNATION))?;
                journal.registration = Some((ParticipantId(id), Incarnation(incarnation)));
            }
        }
        if let Some(table) = existing(&read, BRANCHES)? {
            for entry in table.iter()? {
                let (txn, bytes) = entry?;
                let txn = TxnId::from_u128(txn.value());
                let branch = decode_branch(bytes.value()).map_err(|error| {
                    StorageError::Corrupted(format!("the branch of {txn}: {error}"))
                })?;
                journal.branches.insert(txn, branch);
            }
        }
        if let Some(table) = existing(&read, DIRECTORY)? {
            for entry in table.iter()? {
                let (id, bytes) = entry?;
                let peer = decode("the address of a participant", bytes.value())?;
                journal.directory.insert(ParticipantId(id.value()), peer);
            }
        }
        if let Some(table) = existing(&read, REPLICAS)? {
            let stored = table.get(())?;
            let replicas = stored.map(|bytes| decode("the list of replicas", bytes.value()));
            journal.replicas = replicas.transpose()?;
        }
        if let Some(table) = existing(&read, SEEN)?
            && let Some(bytes) = table.get(())?
        {
            let mark: v1::LogMark = decode("the mark of the log", bytes.value())?;
            journal.seen = Some((&mark).try_into().map_err(|_| corrupted("seen"))?);
        }
        Ok(journal)
    }

    /// The highest transaction that this directory knows, or has forgotten because it is over.
    pub(crate) fn newest(&self) -> TxnId {
        let last = self.branches.last_key_value().map(|(txn, _)| *txn);
        last.unwrap_or_default()
            .max(self.highest)
            .max(self.horizon.0)
    }

    /// Reads one branch.
    ///
    /// # Errors
    ///
    /// As [`Journal::load`].
    pub(crate) fn branch(database: &Database, txn: TxnId) -> Result<Option<Branch>, StorageError> {
        let read = database.read()?;
        let Some(table) = existing(&read, BRANCHES)? else {
            return Ok(None);
        };
        let stored = table.get(txn.as_u128())?;
        let branch = stored.map(|bytes| decode_branch(bytes.value()));
        branch
            .transpose()
            .map_err(|error| StorageError::Corrupted(format!("the branch of {txn}: {error}")))
    }

    /// Writes `entries` in order.
    ///
    /// # Errors
    ///
    /// When the database fails.
    pub(crate) fn append(
        write: &mut WriteBatch<'_>,
        entries: impl IntoIterator<Item = JournalEntry>,
    ) -> Result<(), StorageError> {
        for entry in entries {
            match entry {
                JournalEntry::Branch(txn, bytes) => {
                    write.insert(BRANCHES, txn.as_u128(), &*bytes)?;
                }
                JournalEntry::Forget(txn) => write.remove(BRANCHES, txn.as_u128())?,
                JournalEntry::Horizon(Horizon(txn)) => {
                    write.insert(MARKS, HORIZON, txn.as_u128())?;
                }
                JournalEntry::Seen(mark) => {
                    write.insert(SEEN, (), &*v1::LogMark::from(mark).encode_to_vec())?;
                }
            }
        }
        Ok(())
    }

    /// Stores the nonce of a registration that is about to be sent.
    ///
    /// # Errors
    ///
    /// When the database fails.
    pub(crate) fn put_nonce(write: &mut WriteBatch<'_>, nonce: u128) -> Result<(), StorageError> {
        write.insert(MARKS, NONCE, nonce)
    }

    /// Stores the answer to a registration and deletes its nonce.
    ///
    /// # Errors
    ///
    /// When the database fails.
    pub(crate) fn put_registration(
        write: &mut WriteBatch<'_>,
        id: ParticipantId,
        incarnation: Incarnation,
        name_since_millis: u64,
    ) -> Result<(), StorageError> {
        write.insert(MARKS, NAME_SINCE, u128::from(name_since_millis))?;
        write.insert(MARKS, PARTICIPANT, u128::from(id.0))?;
        write.insert(MARKS, INCARNATION, u128::from(incarnation.0))?;
        write.remove(MARKS, NONCE)
    }

    /// Stores whether an operator has drained this participant, and the index of the cluster's `order` if there is one.
    ///
    /// # Errors
    ///
    /// When the database fails.
    pub(crate) fn put_drained(
        write: &mut WriteBatch<'_>,
        drained: bool,
        order: Option<u64>,
    ) -> Result<(), StorageError> {
        if let Some(index) = order {
            write.insert(MARKS, DRAIN_ORDER, u128::from(index))?;
        }
        match drained {
            true => write.insert(MARKS, DRAINED, 1),
            false => write.remove(MARKS, DRAINED),
        }
    }

    /// Stores what this participant knows about the last restore.
    ///
    /// # Errors
    ///
    /// When the database fails.
    pub(crate) fn put_joined(
        write: &mut WriteBatch<'_>,
        joined: &Joined,
    ) -> Result<(), StorageError> {
        for id in &joined.removed {
            write.insert(MARKS, format!("{REMOVED}{}", id.0).as_str(), 1)?;
        }
        write.insert(MARKS, RESTORED, joined.bound.0.as_u128())
    }

    /// Stores the address of a participant.
    ///
    /// # Errors
    ///
    /// When the database fails.
    pub(crate) fn put_peer(
        write: &mut WriteBatch<'_>,
        peer: &v1::DirectoryEntry,
    ) -> Result<(), StorageError> {
        write.insert(DIRECTORY, peer.participant, &*peer.encode_to_vec())
    }

    /// Replaces the stored list of replicas.
    ///
    /// # Errors
    ///
    /// When the database fails.
    pub(crate) fn put_replicas(
        write: &mut WriteBatch<'_>,
        replicas: &v1::ReplicaDirectory,
    ) -> Result<(), StorageError> {
        write.insert(REPLICAS, (), &*replicas.encode_to_vec())
    }
}

fn decode<M: prost::Message + Default>(what: &str, bytes: &[u8]) -> Result<M, StorageError> {
    M::decode(bytes).map_err(|error| StorageError::Corrupted(format!("{what}: {error}")))
}

fn corrupted(mark: &str) -> StorageError {
    StorageError::Corrupted(format!("journal mark {mark:?} is out of range"))
}

#[cfg(test)]
mod tests {
    use triumvir_protocol::{BranchState, Digest, NoReason, Payload};
    use triumvir_storage::{Limits, Options, Writer};
    use triumvir_wire::stored::encode_branch;

    use super::*;

    fn write(
        database: &Database,
        write: impl FnOnce(&mut WriteBatch<'_>) -> Result<(), StorageError> + Send + 'static,
    ) {
        let writer = Writer::start(database, Limits::default());
        writer.submit_lazy(0, write);
        writer.shutdown();
    }

    #[test]
    fn what_was_written_is_loaded() {
        let directory = tempfile::tempdir().unwrap();
        let database = Database::open(directory.path(), &Options::default()).unwrap();
        assert_eq!(Journal::load(&database).unwrap(), Journal::default());

        let branch = Branch {
            digest: Digest([7; 32]),
            state: BranchState::Refused(NoReason::Overtaken),
            results: Payload::from([]),
        };
        let [one, two] = [1, 2].map(TxnId::from_u128);
        let bytes = encode_branch(&branch);
        let peer = v1::DirectoryEntry {
            participant: 3,
            name: "orders".to_owned(),
            address: "http://a:1".to_owned(),
            incarnation: 7,
            ..v1::DirectoryEntry::default()
        };
        let entries = [
            JournalEntry::Branch(one, bytes.clone()),
            JournalEntry::Branch(two, bytes),
            JournalEntry::Horizon(Horizon(one)),
            JournalEntry::Forget(one),
        ];
        let stored_peer = peer.clone();
        write(&database, move |write| {
            Journal::put_nonce(write, 5)?;
            Journal::append(write, entries)?;
            Journal::put_drained(write, true, Some(7))?;
            Journal::put_peer(write, &stored_peer)
        });

        let loaded = Journal::load(&database).unwrap();
        assert_eq!(loaded.nonce, Some(5));
        assert_eq!(loaded.registration, None);
        assert_eq!((loaded.drained, loaded.drain_order), (true, 7));
        assert_eq!(loaded.horizon, Horizon(one));
        assert_eq!(Journal::branch(&database, one).unwrap(), None);
        assert_eq!(
            Journal::branch(&database, two).unwrap().as_ref(),
            Some(&branch)
        );
        assert_eq!(loaded.branches, BTreeMap::from([(two, branch)]));
        assert_eq!(loaded.directory, BTreeMap::from([(ParticipantId(3), peer)]));
        assert_eq!(loaded.replicas, None);

        let replicas = |version| {
            let entries = vec![v1::ReplicaEntry {
                replica: version,
                address: "a:1".to_owned(),
            }];
            v1::ReplicaDirectory { version, entries }
        };
        write(&database, move |write| {
            Journal::put_replicas(write, &replicas(4))?;
            Journal::put_replicas(write, &replicas(9))?;
            Journal::put_drained(write, false, None)?;
            Journal::put_registration(write, ParticipantId(9), Incarnation(4), 17)
        });
        let loaded = Journal::load(&database).unwrap();
        assert_eq!(
            loaded.registration,
            Some((ParticipantId(9), Incarnation(4)))
        );
        assert_eq!((loaded.nonce, loaded.drained), (None, false));
        assert_eq!(loaded.name_since_millis, Some(17));
        assert_eq!(loaded.replicas, Some(replicas(9)));
    }
}
