//! The state of replicas that do not run: reads what one of them had on its disk, and writes the first state of a
//! cluster that is restored after a loss.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;

use bytes::Bytes;
use openraft::EntryPayload;
use openraft::storage::RaftLogStorage as _;
use triumvir_storage::{Database, RaftSnapshots, ShelfTable, StorageError, Writer};
use triumvir_wire::v1;

use crate::codec;
use crate::error::StartError;
use crate::log_store::LogStore;
use crate::machine::AppliedEntry;
use crate::shelf::{Change, Rows, Shelf};
use crate::snapshots::Snapshots;
use crate::types::{
    Data, GROUP, LeaderId, LogId, Member, Members, Membership, SnapshotContents, SnapshotMeta,
    StoredMembership, Vote,
};

/// How far the log of a replica was known to be committed. A higher position is newer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The term of the last entry.
    pub term: u64,
    /// The replica that led in this term.
    pub leader: u64,
    /// The index of the last entry.
    pub index: u64,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "entry {} of term {}", self.index, self.term)
    }
}

/// What is known of a cluster from one replica.
#[derive(Debug, Clone, Default)]
pub struct SavedState {
    /// The last entry that is known to be committed.
    pub position: Position,
    /// The highest term in which the replica has voted.
    pub term: u64,
    /// The members as of `position`.
    pub members: Members,
    /// Every replica id that is known to be in use, or to have been.
    pub used: BTreeSet<u64>,
    /// The replicated state in the snapshot, and the index of its last entry.
    pub snapshot: Option<(u64, Bytes)>,
    /// The rows that belong to that snapshot.
    #[doc(hidden)]
    pub shelf: Shelf,
    /// The committed proposals after the snapshot.
    pub entries: Vec<AppliedEntry>,
}

impl SavedState {
    /// Reads the folder of a replica. Entries that were not known to be committed are left out: they may never have
    /// been.
    ///
    /// # Errors
    ///
    /// The log or the snapshot is unreadable.
    pub fn read(database: &Database) -> Result<Self, StartError> {
        let mut saved = match RaftSnapshots::new(GROUP).load(database)? {
            Some((meta, state)) => {
                let read = database.read()?;
                let shelf = ShelfTable::current(&read)?;
                Self::of_backup(v1::Backup {
                    meta: Some(codec::stored("snapshot meta", meta)?),
                    state,
                    rows: Rows::Own(read.into(), shelf).pack().map_err(unreadable)?,
                    ..v1::Backup::default()
                })?
            }
            None => Self::default(),
        };
        let (vote, committed, entries) = LogStore::load(database)?.into_parts();
        saved.term = saved.term.max(vote.map_or(0, |vote| vote.leader_id.term));
        for entry in entries {
            let id = entry.log_id;
            let known = saved.position != Position::default() && id.index <= saved.position.index;
            if let EntryPayload::Membership(members) = &entry.payload {
                saved
                    .used
                    .extend(members.nodes().map(|(replica, _)| *replica));
            }
            if known || committed.is_none_or(|committed| id.index > committed.index) {
                continue;
            }
            saved.position = position(id);
            match entry.payload {
                EntryPayload::Normal(Data(data)) => saved.entries.push(AppliedEntry {
                    index: id.index,
                    data,
                }),
                EntryPayload::Membership(members) => saved.members = Members::of(&members),
                EntryPayload::Blank => {}
            }
        }
        Ok(saved)
    }

    /// The same from what [`ReplicatedLog::save`](crate::ReplicatedLog::save) returned.
    ///
    /// # Errors
    ///
    /// Its metadata or its rows are malformed.
    #[doc(hidden)]
    pub fn of_backup(backup: v1::Backup) -> Result<Self, StartError> {
        let (meta, used) = codec::snapshot_meta_from(backup.meta.unwrap_or_default())?;
        let position = meta.last_log_id.map(position).unwrap_or_default();
        Ok(Self {
            position,
            term: position.term,
            members: Members::of(meta.last_membership.membership()),
            used,
            snapshot: Some((position.index, backup.state)),
            shelf: Shelf::of_packed(backup.rows).map_err(unreadable)?,
            entries: Vec::new(),
        })
    }
}

fn unreadable(error: impl ToString) -> StorageError {
    StorageError::Corrupted(error.to_string())
}

fn position(id: LogId) -> Position {
    Position {
        term: id.leader_id.term,
        leader: id.leader_id.node_id,
        index: id.index,
    }
}

/// The first replica of a restored cluster.
#[derive(Debug, Clone)]
pub struct Founder {
    /// Its id, which was never used before.
    pub replica: u64,
    /// Its address and its disk id.
    pub member: Member,
    /// Higher than every term of the lost cluster.
    pub term: u64,
    /// Higher than every index of the lost cluster.
    pub index: u64,
    /// Every id that must not be used again.
    pub used: BTreeSet<u64>,
    /// The replicated state.
    pub state: Bytes,
    /// The rows that belong to it.
    #[doc(hidden)]
    pub rows: Vec<Change>,
}

impl Founder {
    /// Writes the state of the new cluster into the empty folder of `database`. When the replica starts there, it leads.
    ///
    /// # Errors
    ///
    /// The folder cannot be written, or the member is not valid.
    pub async fn write(self, database: &Database, writer: &Writer) -> io::Result<()> {
        let leader_id = LeaderId {
            term: self.term,
            node_id: self.replica,
        };
        let last = LogId {
            leader_id,
            index: self.index,
        };
        let voters = BTreeSet::from([self.replica]);
        let nodes = BTreeMap::from([(self.replica, self.member)]);
        let members = Membership::new(vec![voters], nodes).map_err(io::Error::other)?;
        let meta = SnapshotMeta {
            last_log_id: Some(last),
            last_membership: StoredMembership::new(Some(last), members),
        };
        let (state, mut used) = (self.state, self.used);
        used.insert(self.replica);
        let mut log = LogStore::open(database, writer.clone()).map_err(io::Error::other)?;
        // Without this vote, the next election could be in the term of the snapshot, and reuse its ids.
        let vote = Vote {
            leader_id,
            committed: false,
        };
        log.save_vote(&vote).await?;
        let snapshots = Snapshots::open(database, writer.clone()).map_err(io::Error::other)?;
        let rows = Rows::default();
        let contents = SnapshotContents { state, used, rows };
        snapshots.save(&meta, &contents, self.rows).await.map(drop)
    }
}
