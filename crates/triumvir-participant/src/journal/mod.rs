//! A participant's journal: its branches, horizon and registration, and the addresses of the other participants and of
//! the replicas. It is [in a data directory](in_redb), or [in tables](tables) of a database.

pub(crate) mod in_redb;
pub(crate) mod open;
pub(crate) mod seen;
pub mod tables;
pub(crate) mod write;

use std::collections::BTreeMap;
use std::fmt::Debug;

use triumvir_protocol::{Branch, Horizon, Incarnation, Joined, LogMark, ParticipantId, TxnId};
use triumvir_storage::{Database, StorageError, WriteBatch};
use triumvir_wire::v1;

use self::open::JournalledBranch;

/// Where the entries of a journal become durable.
pub(crate) trait Journal: Debug + Send + Sync {
    /// Adds `entry` to the commit of `batch`, which also has the writes of the resource. Called on the writer's thread,
    /// in the order of the journal.
    fn append(&self, batch: &mut WriteBatch<'_>, entry: JournalEntry) -> Result<(), StorageError>;

    /// The durable state of the branch of `txn`. The journal's batches belong to `database`.
    fn branch(&self, database: &Database, txn: TxnId) -> Result<JournalledBranch, StorageError>;

    /// The durable [note](JournalEntry::Note) of `txn`.
    fn note(&self, txn: TxnId) -> Result<Option<Vec<u8>>, StorageError>;
}

/// One change of the journal.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum JournalEntry {
    /// The new state of the branch.
    Branch(TxnId, Branch),
    /// What the resource stores with the branch. Only tables keep it.
    Note(TxnId, Vec<u8>),
    /// The branch is deleted.
    Forget(TxnId),
    /// All transactions up to this id are over.
    Horizon(Horizon),
    /// The log of the cluster has come this far.
    Seen(LogMark),
    /// The nonce of a registration that is about to be sent.
    Nonce(u128),
    /// The answer to a registration. It deletes the nonce.
    Registration {
        id: ParticipantId,
        incarnation: Incarnation,
        name_since_millis: u64,
    },
    /// The holder shows that it has the database's lock. It raises the journal's number. Only tables keep it.
    Proof,
    /// Applications may carry their votes from now on, so the journal gets format 2. Only tables keep it.
    CarriedVotes,
    /// The database may have lost commits of which the journal has no trace, for this reason. Only tables keep it.
    Damage(&'static str),
    /// Whether an operator has drained this participant, and the index of the cluster's order if there is one.
    Drained { drained: bool, order: Option<u64> },
    /// What this participant knows about the last restore.
    Joined(Joined),
    /// The address of a participant.
    Peer(v1::DirectoryEntry),
    /// The list of replicas.
    Replicas(v1::ReplicaDirectory),
}

impl JournalEntry {
    /// Approximate size of this change, in bytes.
    pub(crate) fn size_bytes(&self) -> usize {
        match self {
            Self::Branch(_, branch) => branch.results.len() + 192,
            Self::Note(_, note) => note.len(),
            _ => 64,
        }
    }
}

/// The content of the journal.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Contents {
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
    pub peers: BTreeMap<ParticipantId, v1::DirectoryEntry>,
    /// Last known list of replicas.
    pub replicas: Option<v1::ReplicaDirectory>,
}

impl Contents {
    /// The highest transaction that this journal knows, or has forgotten because it is over.
    pub(crate) fn newest(&self) -> TxnId {
        let last = self.branches.last_key_value().map(|(txn, _)| *txn);
        last.unwrap_or_default()
            .max(self.highest)
            .max(self.horizon.0)
    }
}
