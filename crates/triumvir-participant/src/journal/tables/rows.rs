//! Turns the batches of the writer into rows, and knows which rows there are.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fmt, io};

use futures::channel::oneshot;
use futures::executor::block_on;
use prost::Message as _;
use redb::{TableDefinition, TableHandle as _};
use tokio::sync::mpsc;
use triumvir_protocol::{Branch, BranchState, HorizonNotice, LogMark, TxnId};
use triumvir_storage::{Database, Remote, Row, StorageError};
use triumvir_wire::stored::decode_branch;
use triumvir_wire::{RandomState, v1};

use super::{BranchRow, Changes, Job, Prune, StateRow, Stored, Tables, TablesError, Wanted};
use crate::journal::{self, Journal};

/// Stands for [`BranchRow::note`] in a batch.
pub(crate) const NOTES: TableDefinition<'_, u128, &[u8]> = TableDefinition::new("journal_notes");
/// How many ended branches stay in memory.
pub(crate) const RECENT_MAX: usize = 10_000;

/// The part of the state that belongs to no table of a data directory, and its keys.
pub(super) const OWN: &str = "journal";
pub(super) const DISK: &str = "id";
pub(super) const HOLDER: &str = "holder";
pub(super) const DEV: &str = "dev";
const CLUSTER: &str = "cluster";
const FORMAT: &str = "format";
pub(super) const NUMBER: &str = "number";
const SEEN: &str = "seen";

const FORMAT_VERSION: &str = "1";
/// Ended rows that are over stay for this time, unless there are more than [`KEPT_MAX`].
const KEPT_TIME: Duration = Duration::from_secs(24 * 60 * 60);
const KEPT_MAX: u64 = 1_000_000;
/// Old rows are deleted when a horizon is stored and so many rows have ended, and in the first such write of a term.
const PRUNE_EVERY: u64 = 500;
/// The same if fewer rows have ended.
const PRUNE_AFTER: Duration = Duration::from_secs(60);

/// The tables of one term.
pub(crate) struct Rows {
    jobs: mpsc::UnboundedSender<Job>,
    before_write: Box<dyn Fn() + Send + Sync>,
    /// See [`Tables::registers_first`].
    pub(crate) registers_first: bool,
    /// The journal's number, as far as it is durable. Each ended row and each registration raises it.
    number: AtomicU64,
    /// What is durable.
    known: Mutex<Known>,
    /// The latest notice that was submitted to the writer.
    notice: Mutex<Option<HorizonNotice>>,
    /// Locked while a batch is written.
    writing: Mutex<Writing>,
}

#[derive(Default)]
struct Known {
    /// All live rows, and the ended ones in `recent`. Those are without their results.
    rows: HashMap<TxnId, BranchRow, RandomState>,
    recent: VecDeque<TxnId>,
    /// Rows that are not in `rows` are at or below this.
    floor: TxnId,
}

#[derive(Default)]
struct Writing {
    /// Rows that go with the next write.
    pending: Vec<StateRow>,
    /// Until the cluster has checked the number, nothing may raise it.
    is_registered: bool,
    seen: Vec<u8>,
    names: HashMap<u32, String>,
    /// The number and the time of the last [`Job::Prune`].
    pruned: Option<(u64, SystemTime)>,
}

/// What a term begins with.
pub(crate) struct Opened {
    pub(crate) rows: Arc<Rows>,
    pub(crate) database: Database,
    pub(crate) disk: u128,
    pub(crate) journal: Journal,
}

impl Rows {
    /// Reads what is stored. New tables get their identity with the first write.
    pub(crate) fn open(tables: Tables, cluster: &str) -> Result<Opened, TablesError> {
        let stored = tables.stored;
        let (disk, pending) = identity(&stored, cluster)?;
        let live = stored.branches.iter().filter(|row| row.ended.is_none());
        let rows = Arc::new(Self {
            jobs: tables.jobs,
            before_write: tables.before_write,
            registers_first: tables.registers_first,
            number: AtomicU64::new(stored.number()),
            known: Mutex::new(Known {
                rows: live.clone().map(|row| (row.txn, row.clone())).collect(),
                recent: VecDeque::new(),
                floor: stored.highest.unwrap_or_default(),
            }),
            notice: Mutex::default(),
            writing: Mutex::default(),
        });
        let state = stored.state.iter().filter(|row| row.part != OWN);
        let state: Option<Vec<_>> = state.map(key_of_directory).collect();
        let state = state.ok_or_else(|| malformed("a row of its state is empty"))?;
        let database = Database::remote(state, rows.clone())?;
        let mut journal = Journal::load(&database)?;
        for row in live {
            journal.branches.insert(row.txn, decode(row)?);
        }
        journal.highest = stored.highest.unwrap_or_default();
        journal.seen = latest_mark(&stored);
        let names = journal.directory.values();
        *lock(&rows.writing) = Writing {
            pending,
            seen: journal
                .seen
                .map_or_else(Vec::new, |mark| v1::LogMark::from(mark).encode_to_vec()),
            names: names
                .map(|peer| (peer.participant, peer.name.clone()))
                .collect(),
            ..Writing::default()
        };
        Ok(Opened {
            rows,
            database,
            disk,
            journal,
        })
    }

    /// The journal's number. It is durable, and counts every row whose write was answered.
    pub(crate) fn number(&self) -> u64 {
        self.number.load(Ordering::Acquire)
    }

    /// Says what is over. Call it only after the horizon of `notice` was submitted to the writer.
    pub(crate) fn set_over(&self, notice: HorizonNotice) {
        *lock(&self.notice) = Some(notice);
    }

    /// The durable row of `txn`, perhaps without its results. Blocks while the database is asked, which is rare.
    pub(crate) fn get(&self, txn: TxnId) -> Result<Option<BranchRow>, StorageError> {
        let known = lock(&self.known);
        let row = known.rows.get(&txn).cloned();
        if row.is_some() || txn > known.floor {
            return Ok(row);
        }
        drop(known);
        Ok(block_on(self.read(Wanted::These(vec![txn])))?.pop())
    }

    /// Asks the database.
    pub(crate) async fn read(&self, wanted: Wanted) -> Result<Vec<BranchRow>, StorageError> {
        metrics::counter!("triumvir_participant_journal_reads_total").increment(1);
        let (answer, rows) = oneshot::channel();
        let _ = self.jobs.send(Job::Read(wanted, answer));
        rows.await.map_err(|_| term_ended())
    }

    /// The rows that `changes` lead to. Leaves those in the list that the database in memory needs.
    fn translate(
        &self,
        writing: &mut Writing,
        changes: &mut Vec<Row<'_>>,
    ) -> Result<(Changes, u64), StorageError> {
        let mut state = BTreeMap::new();
        let mut branches = BTreeMap::<TxnId, (Option<Option<&[u8]>>, Option<&[u8]>)>::new();
        let mut has_mark = false;
        for row in std::mem::take(changes) {
            if row.table == journal::BRANCHES.name() {
                let (branch, _) = branches.entry(txn_of(&row)?).or_default();
                // A branch that ends and is forgotten in one batch keeps its row, like all others.
                let has_ended = |bytes| decode_branch(bytes).is_ok_and(|own| !own.is_live());
                if row.value.is_some() || !branch.flatten().is_some_and(has_ended) {
                    *branch = Some(row.value);
                }
            } else if row.table == NOTES.name() {
                branches.entry(txn_of(&row)?).or_default().1 = row.value;
            } else if row.table == journal::SEEN.name() {
                (writing.seen, has_mark) = (row.value.unwrap_or_default().to_vec(), true);
            } else {
                state.insert((row.table, row.key), row);
                changes.push(row);
            }
        }
        let mut out = Changes::default();
        let before = self.number();
        let mut number = before;
        for row in state.into_values() {
            if row.table == journal::DIRECTORY.name()
                && let Some(Ok(peer)) = row.value.map(v1::DirectoryEntry::decode)
            {
                writing.names.insert(peer.participant, peer.name);
            }
            if is_mark(&row, journal::INCARNATION) {
                (writing.is_registered, number) = (true, number + 1);
            }
            let (part, key) = (row.table.to_owned(), row.key.to_vec());
            match row.value.map(|value| [&[row.kind], value].concat()) {
                Some(value) => out.put_state.push(StateRow { part, key, value }),
                None => out.delete_state.push((part, key)),
            }
        }
        let registers = number > before;
        let known = lock(&self.known);
        for (txn, (branch, note)) in branches {
            let old = known.rows.get(&txn);
            match (branch, old) {
                (Some(None), Some(old)) if old.ended.is_none() => out.delete_branches.push(txn),
                (Some(None), _) | (None, None) => {}
                (Some(Some(branch)), _) => {
                    let row = writing.row(txn, branch, note, old)?;
                    number += u64::from(row.ended.is_some() && writing.is_registered);
                    out.put_branches.push(row);
                }
                (None, Some(old)) if old.ended.is_none() => {
                    let row = writing.row(txn, &old.branch, note, Some(old))?;
                    out.put_branches.push(row);
                }
                (None, Some(_)) => {}
            }
        }
        for row in &mut out.put_branches {
            row.ended = row.ended.map(|_| number);
        }
        // The rows of branches carry both values, so that no row of the state changes with each batch. Rows are deleted
        // only after a horizon was stored.
        let has_horizon = changes.iter().any(|row| is_mark(row, journal::HORIZON));
        let is_lost = has_mark && out.put_branches.is_empty() || !out.delete_branches.is_empty();
        if registers || has_horizon || is_lost {
            out.put_state.push(own(NUMBER, number.to_be_bytes()));
            out.put_state.push(own(SEEN, writing.seen.clone()));
        }
        out.put_state.append(&mut writing.pending);
        Ok((out, number))
    }

    /// Has old rows deleted, if that is due. The horizon `stored` has just become durable, together with the number.
    fn prune(&self, writing: &mut Writing, stored: TxnId) {
        let (now, number) = (SystemTime::now(), self.number());
        let (before, at) = writing.pruned.unwrap_or((number, UNIX_EPOCH));
        if number - before < PRUNE_EVERY
            && now.duration_since(at).is_ok_and(|time| time < PRUNE_AFTER)
        {
            return;
        }
        let Some(notice) = lock(&self.notice).take() else {
            return;
        };
        writing.pruned = Some((number, now));
        let old = now
            .duration_since(UNIX_EPOCH + KEPT_TIME)
            .unwrap_or_default();
        let _ = self.jobs.send(Job::Prune(Prune {
            after: notice.lost.0,
            up_to: notice.horizon.0.min(stored),
            except: notice.open.into_iter().collect(),
            older_than: TxnId::at_millis(old.as_secs() * 1000),
            ended_max: number.saturating_sub(KEPT_MAX),
            rows_max: u32::try_from(2 * (number - before + PRUNE_EVERY)).unwrap_or(u32::MAX),
        }));
    }
}

impl Remote for Rows {
    fn force(&self, changes: &mut Vec<Row<'_>>) -> Result<(), StorageError> {
        (self.before_write)();
        let mut writing = lock(&self.writing);
        let (out, number) = self.translate(&mut writing, changes)?;
        if out == Changes::default() {
            return Ok(());
        }
        let (put, deleted) = (out.put_branches.clone(), out.delete_branches.clone());
        let (answer, durable) = oneshot::channel();
        let _ = self.jobs.send(Job::Write(out, answer));
        block_on(durable).map_err(|_| term_ended())?;
        self.number.store(number, Ordering::Release);
        lock(&self.known).update(put, &deleted);
        if changes.iter().any(|row| is_mark(row, journal::INCARNATION)) {
            let _ = self.jobs.send(Job::Registered);
        }
        let horizon = changes.iter().rfind(|row| is_mark(row, journal::HORIZON));
        if let Some(Ok(bytes)) = horizon.and_then(|row| row.value).map(TryInto::try_into) {
            self.prune(&mut writing, TxnId::from_u128(u128::from_le_bytes(bytes)));
        }
        Ok(())
    }
}

impl Writing {
    /// The row of an encoded `branch`, which follows the row `old`. If it has ended, the caller sets the number.
    fn row(
        &self,
        txn: TxnId,
        branch: &[u8],
        note: Option<&[u8]>,
        old: Option<&BranchRow>,
    ) -> Result<BranchRow, StorageError> {
        let decoded = decode_branch(branch).map_err(|error| malformed(&error.to_string()))?;
        let name = |id: &triumvir_protocol::ParticipantId| {
            let name = self.names.get(&id.0).cloned();
            name.unwrap_or_else(|| id.to_string()) + ","
        };
        let at = match (old, decoded.live()) {
            (Some(old), _) => old.at.clone(),
            (None, Some((terms, _))) => {
                format!(
                    ",{}",
                    terms.participants.iter().map(name).collect::<String>()
                )
            }
            (None, None) => String::new(),
        };
        Ok(BranchRow {
            txn,
            ended: (!decoded.is_live()).then_some(0),
            committed: decoded.state == BranchState::Committed,
            at,
            branch: branch.to_vec(),
            note: note
                .or(old.map(|old| &*old.note))
                .unwrap_or_default()
                .to_vec(),
            seen: self.seen.clone(),
        })
    }
}

impl Known {
    fn update(&mut self, put: Vec<BranchRow>, deleted: &[TxnId]) {
        for mut row in put {
            if row.ended.is_some() {
                (row.branch, row.seen) = Default::default();
                self.recent.push_back(row.txn);
            }
            self.rows.insert(row.txn, row);
        }
        for txn in deleted {
            self.rows.remove(txn);
        }
        for txn in self
            .recent
            .drain(..self.recent.len().saturating_sub(RECENT_MAX))
        {
            self.rows.remove(&txn);
            self.floor = self.floor.max(txn);
        }
    }
}

impl fmt::Debug for Rows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rows").finish_non_exhaustive()
    }
}

/// The id of the journal, and the rows that a new one lacks.
fn identity(stored: &Stored, cluster: &str) -> Result<(u128, Vec<StateRow>), TablesError> {
    let text = |key| String::from_utf8_lossy(stored.own(key).unwrap_or_default()).into_owned();
    if stored.own(FORMAT).is_none() {
        let disk: u128 = rand::random();
        let rows = vec![
            own(FORMAT, FORMAT_VERSION),
            own(CLUSTER, cluster),
            own(DISK, disk.to_be_bytes()),
        ];
        return Ok((disk, rows));
    }
    if text(FORMAT) != FORMAT_VERSION {
        return Err(TablesError::Format(text(FORMAT)));
    }
    if text(CLUSTER) != cluster {
        let (found, wanted) = (text(CLUSTER), cluster.to_owned());
        return Err(TablesError::OtherCluster { found, wanted });
    }
    let disk = stored.id().ok_or_else(|| malformed("it has no id"))?;
    Ok((disk, Vec::new()))
}

fn latest_mark(stored: &Stored) -> Option<LogMark> {
    let of_rows = stored.branches.iter().map(|row| &*row.seen);
    let encoded = stored.own(SEEN).into_iter().chain(of_rows);
    let marks = encoded.filter(|bytes| !bytes.is_empty());
    let marks = marks.filter_map(|bytes| LogMark::try_from(&v1::LogMark::decode(bytes).ok()?).ok());
    marks.reduce(|latest, mark| if mark.follows(&latest) { mark } else { latest })
}

/// A row of the state as the key of a data directory. Its value begins with the kind of the table.
fn key_of_directory(row: &StateRow) -> Option<Row<'_>> {
    let (kind, value) = row.value.split_first()?;
    Some(Row {
        table: &row.part,
        kind: *kind,
        key: &row.key,
        value: Some(value),
    })
}

/// The branch in a row that the database has returned.
pub(crate) fn decode(row: &BranchRow) -> Result<Branch, StorageError> {
    decode_branch(&*row.branch)
        .map_err(|error| malformed(&format!("the branch of {}: {error}", row.txn)))
}

pub(super) fn own(key: &str, value: impl Into<Vec<u8>>) -> StateRow {
    StateRow {
        part: OWN.to_owned(),
        key: key.into(),
        value: value.into(),
    }
}

fn is_mark(row: &Row<'_>, name: &str) -> bool {
    row.table == journal::MARKS.name() && row.key == name.as_bytes()
}

fn txn_of(row: &Row<'_>) -> Result<TxnId, StorageError> {
    let bytes = row
        .key
        .try_into()
        .map_err(|_| malformed("a key is no id"))?;
    Ok(TxnId::from_u128(u128::from_le_bytes(bytes)))
}

fn malformed(why: &str) -> StorageError {
    StorageError::Corrupted(why.to_owned())
}

fn term_ended() -> StorageError {
    let why = "this copy no longer holds the database's lock";
    redb::StorageError::Io(io::Error::other(why)).into()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
