//! The state machine that openraft drives. It is a proxy: another task owns the replicated state
//! and receives [`MachineEvent`]s. Only the applied position and the membership are kept here.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, TryStreamExt as _};
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use tokio::sync::{mpsc, oneshot};

use crate::applied_members::AppliedMembers;
use crate::catch_up::CatchUp;
use crate::shelf::{Change, Rows, Shelf};
use crate::snapshots::Snapshots;
use crate::types::{
    Data, Entry, LogId, Snapshot, SnapshotContents, SnapshotMeta, StoredMembership, TypeConfig,
};

/// Maximum number of entries in one [`MachineEvent::Apply`].
const APPLY_ENTRIES_MAX: usize = 1024;

/// An event for the task that owns the replicated state. The events arrive in log order.
///
/// The owner answers each event through the sender in it. If the owner drops such a sender or
/// closes the channel of events, replication stops, because it cannot continue without the state.
#[derive(Debug)]
pub enum MachineEvent {
    /// Apply these committed entries. Indexes ascend; the missing ones are Raft's own entries.
    Apply {
        /// The entries.
        entries: Vec<AppliedEntry>,
        /// Send a value here after applying the entries. The proposals resolve only then.
        done: oneshot::Sender<()>,
    },
    /// Serialise the state as of this event.
    Snapshot {
        /// Send the bytes here, now or later. They must not contain the effects of later events.
        reply: oneshot::Sender<NewSnapshot>,
        /// The rows as they are so far.
        #[doc(hidden)]
        shelf: Shelf,
    },
    /// Replace the state with bytes from an earlier [`MachineEvent::Snapshot`], of this or another
    /// replica. Also sent at start-up, before any `Apply`, if there is a snapshot on disk.
    Install {
        /// The last log index that the state includes.
        index: u64,
        /// The serialised state.
        state: Bytes,
        /// The rows that belong to it.
        #[doc(hidden)]
        shelf: Shelf,
        /// Send a value here after replacing the state.
        done: oneshot::Sender<()>,
    },
}

/// The answer to [`MachineEvent::Snapshot`].
#[derive(Debug, Default)]
pub struct NewSnapshot {
    /// The serialised state.
    pub state: Bytes,
    /// What becomes of the shelf when the snapshot is durable. `state` must not depend on these rows.
    pub changes: Vec<Change>,
    /// It gets a value when the changes are durable, too, and that is before the next snapshot.
    pub shelved: Option<oneshot::Sender<()>>,
}

impl From<Bytes> for NewSnapshot {
    fn from(state: Bytes) -> Self {
        Self {
            state,
            ..Self::default()
        }
    }
}

/// A committed proposal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppliedEntry {
    /// Its position in the log.
    pub index: u64,
    /// The bytes that were proposed.
    pub data: Bytes,
}

/// openraft, instantiated with this crate's types.
pub(crate) type Raft = openraft::Raft<TypeConfig, MachineProxy>;

/// The state machine that openraft drives.
#[derive(Debug)]
pub(crate) struct MachineProxy {
    events: mpsc::Sender<MachineEvent>,
    snapshots: Snapshots,
    shelf: Shelf,
    applied: Option<LogId>,
    membership: StoredMembership,
    applied_members: AppliedMembers,
    catch_up: CatchUp,
}

impl MachineProxy {
    pub(crate) fn new(
        events: mpsc::Sender<MachineEvent>,
        snapshots: Snapshots,
        applied_members: AppliedMembers,
        catch_up: CatchUp,
    ) -> Self {
        let membership = StoredMembership::default();
        Self {
            events,
            shelf: snapshots.first_shelf.clone(),
            snapshots,
            applied: None,
            membership,
            applied_members,
            catch_up,
        }
    }

    async fn send(&self, event: MachineEvent) -> io::Result<()> {
        self.events.send(event).await.map_err(|_| owner_gone())
    }

    /// Waits until the owner has applied `batch`, then answers the proposers.
    async fn apply_batch(&mut self, batch: &mut Batch) -> io::Result<()> {
        let Batch {
            entries,
            responders,
            last,
            memberships,
        } = std::mem::take(batch);
        if !entries.is_empty() {
            let (done, applied) = oneshot::channel();
            self.send(MachineEvent::Apply { entries, done }).await?;
            applied.await.map_err(|_| owner_gone())?;
        }
        self.applied = last.or(self.applied);
        #[cfg(feature = "failpoints")]
        crate::failpoint::applying(&memberships);
        for membership in memberships {
            self.applied_members.apply(&membership);
            self.membership = membership;
        }
        for responder in responders {
            responder.send(());
        }
        Ok(())
    }

    fn meta(&self) -> SnapshotMeta {
        SnapshotMeta {
            last_log_id: self.applied,
            last_membership: self.membership.clone(),
        }
    }
}

/// Entries for the next [`MachineEvent::Apply`].
#[derive(Default)]
struct Batch {
    entries: Vec<AppliedEntry>,
    responders: Vec<ApplyResponder<TypeConfig>>,
    last: Option<LogId>,
    memberships: Vec<StoredMembership>,
}

impl Batch {
    fn push(&mut self, entry: Entry, responder: Option<ApplyResponder<TypeConfig>>) {
        self.last = Some(entry.log_id);
        self.responders.extend(responder);
        match entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Normal(Data(data)) => {
                self.entries.push(AppliedEntry {
                    index: entry.log_id.index,
                    data,
                });
            }
            EntryPayload::Membership(members) => {
                let membership = StoredMembership::new(Some(entry.log_id), members);
                self.memberships.push(membership);
            }
        }
    }
}

fn owner_gone() -> io::Error {
    io::Error::new(
        io::ErrorKind::BrokenPipe,
        "the task that owns the replicated state has ended",
    )
}

impl RaftStateMachine<TypeConfig> for MachineProxy {
    type SnapshotData = SnapshotContents;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut batch = Batch::default();
        while let Some((entry, responder)) = entries.try_next().await? {
            batch.push(entry, responder);
            if batch.entries.len() >= APPLY_ENTRIES_MAX {
                self.apply_batch(&mut batch).await?;
            }
        }
        self.apply_batch(&mut batch).await
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        if !force && self.catch_up.puts_off() {
            return None;
        }
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        // Request the state here, not in the builder, which runs concurrently with later applies.
        let (reply, state) = oneshot::channel();
        // If the owner has ended, `reply` is dropped and the builder fails.
        let shelf = self.shelf.clone();
        let _ = self.send(MachineEvent::Snapshot { reply, shelf }).await;
        Builder {
            meta: self.meta(),
            state: Some(state),
            used: self.applied_members.used(),
            snapshots: self.snapshots.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotContents,
    ) -> Result<(), io::Error> {
        let staged = match &snapshot.rows {
            Rows::Staged(staged) => staged.clone(),
            Rows::None | Rows::Own(..) => Arc::new(self.snapshots.stage().await?),
        };
        self.shelf = staged.install(meta, &snapshot).await?;
        let (done, installed) = oneshot::channel();
        let index = meta.last_log_id.map_or(0, |last| last.index);
        self.send(MachineEvent::Install {
            index,
            state: snapshot.state,
            shelf: self.shelf.clone(),
            done,
        })
        .await?;
        installed.await.map_err(|_| owner_gone())?;
        // Only now does the owner no longer read the shelf before this one.
        staged.clear().await?;
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.applied_members.replace_used(snapshot.used);
        self.applied_members.apply(&self.membership);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        self.snapshots.load().await
    }
}

/// Waits for the serialised state and saves it as a snapshot.
#[derive(Debug)]
pub(crate) struct Builder {
    meta: SnapshotMeta,
    state: Option<oneshot::Receiver<NewSnapshot>>,
    used: BTreeSet<u64>,
    snapshots: Snapshots,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotContents;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let state = self.state.take().ok_or_else(owner_gone)?;
        let new = state.await.map_err(|_| owner_gone())?;
        // openraft reads only the metadata of the result. It gets what it sends from `get_current_snapshot`.
        let snapshot = SnapshotContents {
            state: new.state,
            used: self.used.clone(),
            rows: Rows::default(),
        };
        if self
            .snapshots
            .save(&self.meta, &snapshot, new.changes)
            .await?
        {
            let _ = new.shelved.map(|shelved| shelved.send(()));
        }
        Ok(Snapshot {
            meta: self.meta.clone(),
            snapshot,
        })
    }
}
