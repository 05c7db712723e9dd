//! The [`Journal`] in tables. It knows which rows there are.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fmt, io};

use futures::channel::oneshot;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::{mpsc, watch};
use triumvir_protocol::{Branch, HorizonNotice, LogMark, TxnId};
use triumvir_storage::{Database, Remote, Row, StorageError, WriteBatch};
use triumvir_wire::stored::decode_branch;
use triumvir_wire::{RandomState, v1};

use super::commit::Writing;
use super::{BranchRow, Changes, Job, Prune, StateRow, Stored, Tables, TablesError, Wanted};
use crate::JournalledBranch;
use crate::journal::{Contents, Journal, JournalEntry};
use crate::simulation::block_on;

/// How many ended branches stay in memory.
pub(crate) const RECENT_MAX: usize = 10_000;

/// The part of the state that belongs to no table of a data directory, and its keys.
pub(super) const OWN: &str = "journal";
pub(super) const DISK: &str = "id";
pub(super) const HOLDER: &str = "holder";
pub(super) const DEV: &str = "dev";
pub(super) const CLUSTER: &str = "cluster";
pub(super) const FORMAT: &str = "format";
pub(super) const NUMBER: &str = "number";
pub(super) const SEEN: &str = "seen";

const FORMAT_VERSION: &str = "1";
/// The same tables, but prepared work may have a vote without a row. An earlier version would roll that back.
pub(super) const CARRIED_FORMAT: &str = "2";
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
    /// Changes when a write has only been made to raise the number.
    pub(crate) raised: watch::Sender<()>,
    /// Whether the journal has [`CARRIED_FORMAT`], as far as that is durable.
    has_carried_votes: AtomicBool,
    /// What is durable.
    known: Mutex<Known>,
    /// The latest notice that was submitted to the writer.
    notice: Mutex<Option<HorizonNotice>>,
    /// Only the writer uses it.
    writing: Mutex<Writing>,
    /// The number and the time of the last [`Job::Prune`].
    pruned: Mutex<Option<(u64, SystemTime)>>,
}

#[derive(Default)]
struct Known {
    /// All live rows, and the ended ones in `recent`. Those are without their results.
    rows: HashMap<TxnId, BranchRow, RandomState>,
    recent: VecDeque<TxnId>,
    /// Rows that are not in `rows` are at or below this.
    floor: TxnId,
}

/// What a term begins with.
pub(crate) struct Opened {
    pub(crate) rows: Arc<Rows>,
    pub(crate) database: Database,
    pub(crate) disk: u128,
    pub(crate) contents: Contents,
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
            raised: watch::Sender::default(),
            has_carried_votes: AtomicBool::new(
                stored.own(FORMAT) == Some(CARRIED_FORMAT.as_bytes()),
            ),
            known: Mutex::new(Known {
                rows: live.clone().map(|row| (row.txn, row.clone())).collect(),
                recent: VecDeque::new(),
                floor: stored.highest.unwrap_or_default(),
            }),
            notice: Mutex::default(),
            writing: Mutex::default(),
            pruned: Mutex::default(),
        });
        let state = stored.state.iter().filter(|row| row.part != OWN);
        let state: Option<Vec<_>> = state.map(key_of_directory).collect();
        let state = state.ok_or_else(|| malformed("a row of its state is empty"))?;
        let database = Database::remote(state, rows.clone())?;
        let mut contents = Contents::load(&database)?;
        for row in live {
            contents.branches.insert(row.txn, decode(row)?);
        }
        contents.highest = stored.highest.unwrap_or_default();
        contents.seen = latest_mark(&stored);
        // A dump takes these addresses along. See `Oversight::replicas`.
        contents.replicas = None;
        *rows.writing.lock() = Writing::new(&contents, pending);
        Ok(Opened {
            rows,
            database,
            disk,
            contents,
        })
    }

    /// The journal's number. It is durable, and counts every row whose write was answered.
    pub(crate) fn number(&self) -> u64 {
        self.number.load(Ordering::Acquire)
    }

    pub(crate) fn has_carried_votes(&self) -> bool {
        self.has_carried_votes.load(Ordering::Acquire)
    }

    /// Says what is over. Call it only after the horizon of `notice` was submitted to the writer.
    pub(crate) fn set_over(&self, notice: HorizonNotice) {
        *self.notice.lock() = Some(notice);
    }

    /// The durable row of `txn`, perhaps without its results. Blocks while the database is asked, which is rare.
    pub(crate) fn get(&self, txn: TxnId) -> Result<Option<BranchRow>, StorageError> {
        let known = self.known.lock();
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

    /// Has old rows deleted, if that is due. The horizon `stored` has just become durable, together with the number.
    fn prune(&self, stored: TxnId) {
        let (now, number) = (SystemTime::now(), self.number());
        let mut pruned = self.pruned.lock();
        let (before, at) = pruned.unwrap_or((number, UNIX_EPOCH));
        if number - before < PRUNE_EVERY
            && now.duration_since(at).is_ok_and(|time| time < PRUNE_AFTER)
        {
            return;
        }
        let Some(notice) = self.notice.lock().take() else {
            return;
        };
        *pruned = Some((number, now));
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

impl Journal for Rows {
    fn append(&self, batch: &mut WriteBatch<'_>, entry: JournalEntry) -> Result<(), StorageError> {
        self.writing.lock().append(batch, entry)
    }

    fn branch(&self, _: &Database, txn: TxnId) -> Result<JournalledBranch, StorageError> {
        Ok(match self.get(txn)? {
            None => JournalledBranch::Unknown,
            Some(row) if row.ended.is_none() => JournalledBranch::Live,
            Some(row) if row.committed => JournalledBranch::Committed,
            Some(_) => JournalledBranch::Refused,
        })
    }

    fn note(&self, txn: TxnId) -> Result<Option<Vec<u8>>, StorageError> {
        let note = self.get(txn)?.map(|row| row.note);
        Ok(note.filter(|note| !note.is_empty()))
    }
}

impl Remote for Rows {
    /// Commits the entries of the batch and its `keys` in one transaction of the database.
    fn force(&self, keys: &mut Vec<Row<'_>>) -> Result<(), StorageError> {
        (self.before_write)();
        let commit = self
            .writing
            .lock()
            .take(keys, &self.known.lock().rows, self.number());
        let changes = commit.changes;
        if changes == Changes::default() {
            return Ok(());
        }
        let (put, deleted) = (
            changes.put_branches.clone(),
            changes.delete_branches.clone(),
        );
        let carries = changes.put_state.iter().any(|row| {
            row.part == OWN
                && row.key == FORMAT.as_bytes()
                && row.value == CARRIED_FORMAT.as_bytes()
        });
        let (answer, durable) = oneshot::channel();
        let _ = self.jobs.send(Job::Write(changes, answer));
        block_on(durable).map_err(|_| term_ended())?;
        self.number.store(commit.number, Ordering::Release);
        self.has_carried_votes.fetch_or(carries, Ordering::AcqRel);
        self.known.lock().update(put, &deleted);
        if commit.proves {
            self.raised.send_replace(());
        }
        if commit.registers {
            let _ = self.jobs.send(Job::Registered);
        }
        if let Some(horizon) = commit.horizon {
            self.prune(horizon.0);
        }
        Ok(())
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
            // A carried branch can replace the ended one of other content.
            if self.rows.get(&txn).is_some_and(|row| row.ended.is_some()) {
                self.rows.remove(&txn);
            }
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
    if ![FORMAT_VERSION, CARRIED_FORMAT].contains(&&*text(FORMAT)) {
        return Err(TablesError::Format(text(FORMAT)));
    }
    if text(CLUSTER) != cluster {
        let (found, wanted) = (text(CLUSTER), cluster.to_owned());
        return Err(TablesError::OtherCluster { found, wanted });
    }
    let disk = stored.id().ok_or_else(|| malformed("it has no id"))?;
    Ok((disk, Vec::new()))
}

pub(super) fn latest_mark(stored: &Stored) -> Option<LogMark> {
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

fn malformed(why: &str) -> StorageError {
    StorageError::Corrupted(why.to_owned())
}

fn term_ended() -> StorageError {
    let why = "this copy no longer holds the database's lock";
    redb::StorageError::Io(io::Error::other(why)).into()
}
