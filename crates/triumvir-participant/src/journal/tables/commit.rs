//! Turns the entries of one batch into the rows of one transaction.

use std::collections::{BTreeMap, HashMap};

use prost::Message as _;
use triumvir_protocol::{Branch, BranchState, Horizon, LogMark, ParticipantId, TxnId, Voters};
use triumvir_storage::{Row, StorageError, WriteBatch};
use triumvir_wire::stored::encode_branch;
use triumvir_wire::{RandomState, v1};

use super::rows::{CARRIED_FORMAT, FORMAT, NUMBER, SEEN, own};
use super::{BranchRow, Changes, Header, StateRow};
use crate::journal::in_redb::InRedb;
use crate::journal::{Contents, Journal as _, JournalEntry};

/// What the writer of a term knows.
#[derive(Default)]
pub(super) struct Writing {
    /// Rows that go with the next write.
    pending: Vec<StateRow>,
    /// Until the cluster has checked the number, nothing may raise it.
    is_registered: bool,
    seen: Vec<u8>,
    names: HashMap<u32, String>,
    batch: Batch,
}

/// The entries since the last commit.
#[derive(Default)]
struct Batch {
    /// The last state of each branch. `None` if it is forgotten.
    branches: BTreeMap<TxnId, Option<Branch>>,
    notes: BTreeMap<TxnId, Vec<u8>>,
    has_mark: bool,
    registers: bool,
    proves: bool,
    horizon: Option<Horizon>,
}

/// One transaction of the database, and what is true once it is durable.
pub(super) struct Commit {
    pub(super) changes: Changes,
    /// The number of the journal.
    pub(super) number: u64,
    /// Whether it stores a registration.
    pub(super) registers: bool,
    /// Whether it raises the number without the end of a branch, whose answer would tell the replicas.
    pub(super) proves: bool,
    /// The horizon, if it stores one.
    pub(super) horizon: Option<Horizon>,
}

impl Writing {
    pub(super) fn new(contents: &Contents, pending: Vec<StateRow>) -> Self {
        let peers = contents.peers.values();
        Self {
            pending,
            seen: contents.seen.map(encode_mark).unwrap_or_default(),
            names: peers
                .map(|peer| (peer.participant, peer.name.clone()))
                .collect(),
            ..Self::default()
        }
    }

    /// Keeps what belongs into the rows of branches. For all other entries, the state has the keys of a data
    /// directory, so they go into `keys`, like the writes of the resource.
    pub(super) fn append(
        &mut self,
        keys: &mut WriteBatch<'_>,
        entry: JournalEntry,
    ) -> Result<(), StorageError> {
        let batch = &mut self.batch;
        match entry {
            JournalEntry::Branch(txn, branch) => _ = batch.branches.insert(txn, Some(branch)),
            JournalEntry::Note(txn, note) => _ = batch.notes.insert(txn, note),
            JournalEntry::Forget(txn) => {
                // A branch that ends and is forgotten in one batch keeps its row, like all others.
                let branch = batch.branches.entry(txn).or_default();
                branch.take_if(|branch| branch.is_live());
            }
            JournalEntry::Proof => batch.proves = true,
            JournalEntry::CarriedVotes => self.pending.push(own(FORMAT, CARRIED_FORMAT)),
            JournalEntry::Damage(why) => self.pending.extend(Header::put_damage(why).put_state),
            JournalEntry::Seen(mark) => (self.seen, batch.has_mark) = (encode_mark(mark), true),
            entry => {
                match &entry {
                    JournalEntry::Horizon(horizon) => batch.horizon = Some(*horizon),
                    JournalEntry::Registration { .. } => batch.registers = true,
                    JournalEntry::Peer(peer) => {
                        _ = self.names.insert(peer.participant, peer.name.clone())
                    }
                    _ => {}
                }
                InRedb.append(keys, entry)?;
            }
        }
        Ok(())
    }

    /// Ends the batch, which has changed these `keys`. It follows the durable rows `known`, and the journal's `number`.
    pub(super) fn take(
        &mut self,
        keys: &[Row<'_>],
        known: &HashMap<TxnId, BranchRow, RandomState>,
        mut number: u64,
    ) -> Commit {
        let Batch {
            branches,
            mut notes,
            has_mark,
            registers,
            proves,
            horizon,
        } = std::mem::take(&mut self.batch);
        let mut changes = state_of(keys);
        self.is_registered |= registers;
        number += u64::from(registers) + u64::from(proves && self.is_registered);
        let live = |txn| known.get(&txn).filter(|row| row.ended.is_none());
        // A carried branch can replace the aborted row of other content, which may be the only one with the number.
        let mut put = branches.values().flatten();
        let may_replace = put.any(|branch| branch.is_live() && branch.digest.is_carried());
        for (txn, branch) in branches {
            let note = notes.remove(&txn);
            match branch {
                Some(branch) => {
                    number += u64::from(!branch.is_live() && self.is_registered);
                    changes
                        .put_branches
                        .push(self.row(txn, &branch, note, known.get(&txn)));
                }
                None => changes.delete_branches.extend(live(txn).map(|_| txn)),
            }
        }
        for (txn, note) in notes {
            let seen = self.seen.clone();
            let row = live(txn).map(|old| BranchRow {
                note,
                seen,
                ..old.clone()
            });
            changes.put_branches.extend(row);
        }
        for row in &mut changes.put_branches {
            row.ended = row.ended.map(|_| number);
        }
        // The rows of branches carry both values, so that no row of the state changes with each batch. Rows are deleted
        // only after a horizon was stored.
        let is_lost =
            has_mark && changes.put_branches.is_empty() || !changes.delete_branches.is_empty();
        if registers || proves || horizon.is_some() || is_lost || may_replace {
            changes.put_state.push(own(NUMBER, number.to_be_bytes()));
            changes.put_state.push(own(SEEN, self.seen.clone()));
        }
        changes.put_state.append(&mut self.pending);
        Commit {
            changes,
            number,
            registers,
            proves,
            horizon,
        }
    }

    /// The row of `branch`, which follows the row `old`. If it has ended, the caller sets the number.
    fn row(
        &self,
        txn: TxnId,
        branch: &Branch,
        note: Option<Vec<u8>>,
        old: Option<&BranchRow>,
    ) -> BranchRow {
        let name = |id: &ParticipantId| {
            let name = self.names.get(&id.0).cloned();
            name.unwrap_or_else(|| id.to_string()) + ","
        };
        // The first row of a carried commit has ended already.
        let carried = Voters::of(branch.digest).map(Voters::terms);
        let at = match (
            old,
            branch.live().map(|(terms, _)| terms).or(carried.as_ref()),
        ) {
            (Some(old), _) => old.at.clone(),
            (None, Some(terms)) => {
                let names: String = terms.participants.iter().map(name).collect();
                format!(",{names}")
            }
            (None, None) => String::new(),
        };
        BranchRow {
            txn,
            ended: (!branch.is_live()).then_some(0),
            committed: branch.state == BranchState::Committed,
            at,
            branch: encode_branch(branch),
            note: note.or_else(|| Some(old?.note.clone())).unwrap_or_default(),
            seen: self.seen.clone(),
        }
    }
}

/// The last change of each of the `keys`, as rows of the state.
fn state_of(keys: &[Row<'_>]) -> Changes {
    let last: BTreeMap<_, _> = keys.iter().map(|row| ((row.table, row.key), row)).collect();
    let mut changes = Changes::default();
    for row in last.into_values() {
        let (part, key) = (row.table.to_owned(), row.key.to_vec());
        match row.value.map(|value| [&[row.kind], value].concat()) {
            Some(value) => changes.put_state.push(StateRow { part, key, value }),
            None => changes.delete_state.push((part, key)),
        }
    }
    changes
}

fn encode_mark(mark: LogMark) -> Vec<u8> {
    v1::LogMark::from(mark).encode_to_vec()
}
