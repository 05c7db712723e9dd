//! The table `triumvir_outbox`, with the rows of open transactions.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use triumvir_outbox::table::{Range, Row, State};

/// How long a read needs to pass one deleted row, and all of them.
const PASSING: Duration = Duration::from_millis(10);
const PASSING_MAX: Duration = Duration::from_millis(300);

/// Clones are the same table.
#[derive(Clone)]
pub(crate) struct Rows {
    contents: Arc<Mutex<Contents>>,
    /// Whether an old snapshot keeps the deleted rows in the index.
    pub(super) has_snapshot: bool,
}

#[derive(Default)]
struct Contents {
    last_id: i64,
    rows: BTreeMap<i64, Stored>,
    deleted: BTreeSet<i64>,
}

struct Stored {
    at: &'static str,
    part: String,
    /// `None` until it is committed.
    state: Option<State>,
}

impl Rows {
    pub(crate) fn new(has_snapshot: bool) -> Self {
        let contents = Arc::default();
        Self {
            contents,
            has_snapshot,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Contents> {
        self.contents.lock()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.lock().rows.is_empty()
    }

    /// Adds a row that nobody sees yet, and returns its id.
    pub(super) fn insert(&self, at: &'static str, part: String) -> i64 {
        let contents = &mut *self.lock();
        contents.last_id += 1;
        let state = None;
        contents
            .rows
            .insert(contents.last_id, Stored { at, part, state });
        contents.last_id
    }

    pub(super) fn commit(&self, id: i64) {
        self.lock()
            .rows
            .entry(id)
            .and_modify(|row| row.state = Some(State::Ready));
    }

    pub(super) fn roll_back(&self, id: i64) {
        self.lock().rows.remove(&id);
    }

    /// Gives a row another part, and retries it, if it is bad.
    pub(super) fn repair(&self, id: i64, part: &str) {
        let mut contents = self.lock();
        if let Some(row) = contents
            .rows
            .get_mut(&id)
            .filter(|row| row.state == Some(State::Bad))
        {
            (row.part, row.state) = (part.to_owned(), Some(State::Ready));
        }
    }

    /// The first rows of `range`, and how long it takes to find them. A row's id stands for the time of its creation.
    pub(crate) fn select(&self, range: Range<'_>, limit: usize) -> (Vec<Row>, Duration) {
        let contents = self.lock();
        let rows = contents.rows.range(range.after + 1..);
        let rows = rows.filter(|(_, row)| row.at == range.at && row.state == Some(range.state));
        let rows = rows.take(limit).map(|(id, row)| Row {
            id: *id,
            created: *id,
            bytes: row.part.len(),
            part: row.part.clone().into_bytes(),
            ..Row::default()
        });
        let passed = match self.has_snapshot && range.state == State::Ready {
            true => contents.deleted.range(range.after + 1..).count(),
            false => 0,
        };
        (rows.collect(), (PASSING * passed as u32).min(PASSING_MAX))
    }

    /// The rows of open transactions up to this id.
    pub(crate) fn uncommitted(&self, up_to: i64) -> BTreeSet<i64> {
        let contents = self.lock();
        let open = contents
            .rows
            .range(..=up_to)
            .filter(|(_, row)| row.state.is_none());
        open.map(|(id, _)| *id).collect()
    }

    pub(crate) fn mark(&self, id: i64, (from, to): (State, State)) {
        let mut contents = self.lock();
        if let Some(row) = contents
            .rows
            .get_mut(&id)
            .filter(|row| row.state == Some(from))
        {
            row.state = Some(to);
        }
    }

    pub(crate) fn delete(&self, id: i64, states: &[State]) {
        let mut contents = self.lock();
        let state = contents.rows.get(&id).and_then(|row| row.state);
        if state.is_some_and(|state| states.contains(&state)) {
            contents.rows.remove(&id);
            contents.deleted.insert(id);
        }
    }
}

impl fmt::Debug for Rows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let contents = self.lock();
        let first = contents.rows.iter().take(10);
        f.debug_map()
            .entries(first.map(|(id, row)| (id, (row.at, row.state))))
            .finish()
    }
}
