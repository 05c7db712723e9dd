//! The journal in the redb tables of a data directory.

use prost::Message as _;
use redb::{ReadableTable, TableDefinition};
use triumvir_protocol::{BranchState, Horizon, Incarnation, ParticipantId, TxnId};
use triumvir_storage::{Database, StorageError, WriteBatch, existing};
use triumvir_wire::stored::{decode_branch, encode_branch};
use triumvir_wire::v1;

use super::open::JournalledBranch;
use super::{Contents, Journal, JournalEntry};

pub(super) const MARKS_NAME: &str = "journal_marks";
pub(super) const REPLICAS_NAME: &str = "journal_replicas";

const BRANCHES: TableDefinition<'_, u128, &[u8]> = TableDefinition::new("journal_branches");
const MARKS: TableDefinition<'_, &str, u128> = TableDefinition::new(MARKS_NAME);
const DIRECTORY: TableDefinition<'_, u32, &[u8]> = TableDefinition::new("journal_directory");
const REPLICAS: TableDefinition<'_, (), &[u8]> = TableDefinition::new(REPLICAS_NAME);
const SEEN: TableDefinition<'_, (), &[u8]> = TableDefinition::new("journal_seen");

pub(super) const HORIZON: &str = "horizon";
pub(super) const PARTICIPANT: &str = "participant";
const INCARNATION: &str = "incarnation";
const NAME_SINCE: &str = "name-since";
const NONCE: &str = "nonce";
pub(super) const DRAINED: &str = "drained";
const DRAIN_ORDER: &str = "drain-order";
pub(super) const RESTORED: &str = "restored";
/// Followed by the id of a participant.
const REMOVED: &str = "removed-";

impl Contents {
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
                journal.peers.insert(ParticipantId(id.value()), peer);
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
}

/// The journal of a data directory.
#[derive(Debug)]
pub(crate) struct InRedb;

impl Journal for InRedb {
    fn append(&self, batch: &mut WriteBatch<'_>, entry: JournalEntry) -> Result<(), StorageError> {
        match entry {
            JournalEntry::Branch(txn, branch) => {
                batch.insert(BRANCHES, txn.as_u128(), &*encode_branch(&branch))
            }
            JournalEntry::Note(..)
            | JournalEntry::Proof
            | JournalEntry::CarriedVotes
            | JournalEntry::Damage(_) => Ok(()),
            JournalEntry::Forget(txn) => batch.remove(BRANCHES, txn.as_u128()),
            JournalEntry::Horizon(Horizon(txn)) => batch.insert(MARKS, HORIZON, txn.as_u128()),
            JournalEntry::Seen(mark) => {
                batch.insert(SEEN, (), &*v1::LogMark::from(mark).encode_to_vec())
            }
            JournalEntry::Nonce(nonce) => batch.insert(MARKS, NONCE, nonce),
            JournalEntry::Registration {
                id,
                incarnation,
                name_since_millis,
            } => {
                batch.insert(MARKS, NAME_SINCE, u128::from(name_since_millis))?;
                batch.insert(MARKS, PARTICIPANT, u128::from(id.0))?;
                batch.insert(MARKS, INCARNATION, u128::from(incarnation.0))?;
                batch.remove(MARKS, NONCE)
            }
            JournalEntry::Drained { drained, order } => {
                if let Some(index) = order {
                    batch.insert(MARKS, DRAIN_ORDER, u128::from(index))?;
                }
                match drained {
                    true => batch.insert(MARKS, DRAINED, 1),
                    false => batch.remove(MARKS, DRAINED),
                }
            }
            JournalEntry::Joined(joined) => {
                for id in &joined.removed {
                    batch.insert(MARKS, format!("{REMOVED}{}", id.0).as_str(), 1)?;
                }
                batch.insert(MARKS, RESTORED, joined.bound.0.as_u128())
            }
            JournalEntry::Peer(peer) => {
                batch.insert(DIRECTORY, peer.participant, &*peer.encode_to_vec())
            }
            JournalEntry::Replicas(replicas) => {
                batch.insert(REPLICAS, (), &*replicas.encode_to_vec())
            }
        }
    }

    fn branch(&self, database: &Database, txn: TxnId) -> Result<JournalledBranch, StorageError> {
        let read = database.read()?;
        let Some(table) = existing(&read, BRANCHES)? else {
            return Ok(JournalledBranch::Unknown);
        };
        let Some(bytes) = table.get(txn.as_u128())? else {
            return Ok(JournalledBranch::Unknown);
        };
        let branch = decode_branch(bytes.value())
            .map_err(|error| StorageError::Corrupted(format!("the branch of {txn}: {error}")))?;
        Ok(match branch.state {
            BranchState::Committed => JournalledBranch::Committed,
            BranchState::Aborted | BranchState::Refused(_) => JournalledBranch::Refused,
            BranchState::Prepared { .. }
            | BranchState::PreCommitted { .. }
            | BranchState::Read { .. } => JournalledBranch::Live,
        })
    }

    fn note(&self, _: TxnId) -> Result<Option<Vec<u8>>, StorageError> {
        Ok(None)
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
    use std::collections::BTreeMap;

    use triumvir_protocol::{Branch, Digest, NoReason, Payload};
    use triumvir_storage::Options;

    use super::*;
    use crate::Writes;

    fn write(database: &Database, entries: impl IntoIterator<Item = JournalEntry>) {
        let writes = Writes::in_redb(database);
        writes.append_lazily(entries.into_iter().collect());
        writes.writer.shutdown();
    }

    #[test]
    fn what_was_written_is_loaded() {
        let directory = tempfile::tempdir().unwrap();
        let database = Database::open(directory.path(), &Options::default()).unwrap();
        assert_eq!(Contents::load(&database).unwrap(), Contents::default());

        let branch = Branch {
            digest: Digest([7; 32]),
            state: BranchState::Refused(NoReason::Overtaken),
            results: Payload::from([]),
        };
        let [one, two] = [1, 2].map(TxnId::from_u128);
        let peer = v1::DirectoryEntry {
            participant: 3,
            name: "orders".to_owned(),
            address: "http://a:1".to_owned(),
            incarnation: 7,
            ..v1::DirectoryEntry::default()
        };
        let entries = [
            JournalEntry::Branch(one, branch.clone()),
            JournalEntry::Branch(two, branch.clone()),
            JournalEntry::Horizon(Horizon(one)),
            JournalEntry::Forget(one),
            JournalEntry::Nonce(5),
            JournalEntry::Drained {
                drained: true,
                order: Some(7),
            },
            JournalEntry::Peer(peer.clone()),
        ];
        write(&database, entries);

        let loaded = Contents::load(&database).unwrap();
        assert_eq!(loaded.nonce, Some(5));
        assert_eq!(loaded.registration, None);
        assert_eq!((loaded.drained, loaded.drain_order), (true, 7));
        assert_eq!(loaded.horizon, Horizon(one));
        assert_eq!(
            [one, two].map(|txn| InRedb.branch(&database, txn).unwrap()),
            [JournalledBranch::Unknown, JournalledBranch::Refused]
        );
        assert_eq!(loaded.branches, BTreeMap::from([(two, branch)]));
        assert_eq!(loaded.peers, BTreeMap::from([(ParticipantId(3), peer)]));
        assert_eq!(loaded.replicas, None);

        let replicas = |version| v1::ReplicaDirectory {
            version,
            entries: vec![v1::ReplicaEntry::default()],
            configured: vec!["a:1".to_owned()],
        };
        let entries = [
            JournalEntry::Replicas(replicas(4)),
            JournalEntry::Replicas(replicas(9)),
            JournalEntry::Drained {
                drained: false,
                order: None,
            },
            JournalEntry::Registration {
                id: ParticipantId(9),
                incarnation: Incarnation(4),
                name_since_millis: 17,
            },
        ];
        write(&database, entries);
        let loaded = Contents::load(&database).unwrap();
        assert_eq!(
            loaded.registration,
            Some((ParticipantId(9), Incarnation(4)))
        );
        assert_eq!((loaded.nonce, loaded.drained), (None, false));
        assert_eq!(loaded.name_since_millis, Some(17));
        assert_eq!(loaded.replicas, Some(replicas(9)));
    }
}
