//! Marks bad rows, and the later rows with their keys, so that neither is read again.
//!
//! Operators change the bad rows at any time, also with SQL. Then, and in each new term, all waiting rows become ready
//! again, and those that must still wait are marked anew. The same happens after a pause if a row was postponed.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use tokio::time::Instant;
use triumvir_wire::limits::PAYLOAD_BYTES_MAX;

use crate::notes::storable;
use crate::part;
use crate::table::{Answer, Range, Row, State, Table, Tally};

/// How often the bad rows are compared with the known ones, unless that takes more than one part in [`SHARE`] of the time.
const COMPARE_EVERY: Duration = Duration::from_secs(1);
const SHARE: u32 = 20;
/// The same while there are none.
const COMPARE_NONE_EVERY: Duration = Duration::from_secs(10);
/// The pause for postponed rows grows by this for each row that it has to mark again.
const PAUSE_PER_ROW: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_secs(30);
const PAGE: usize = 1000;

/// The time from the look that `began` then to the next one.
pub(crate) fn compare_pause(bad: Tally, began: Instant) -> Duration {
    match bad.count {
        0 => COMPARE_NONE_EVERY,
        _ => COMPARE_EVERY.max(began.elapsed() * SHARE),
    }
}

#[derive(Debug, Default)]
pub(super) struct Held {
    /// The bad rows, and when to compare them next. `None` if the table may differ from what is known here.
    known: Option<(Tally, Instant)>,
    /// For the hash of each key that must wait: the first row that has it, and the bad row for which that waits.
    keys: HashMap<u64, (i64, i64)>,
    hasher: RandomState,
    /// The bad rows that are signals.
    signals: HashSet<i64>,
    /// The rows that wait although no bad one is before them, since when, and for how long.
    postponed: Option<(HashSet<i64>, Instant, Duration)>,
    /// What is to be marked.
    bad: Vec<(i64, Option<String>)>,
    waiting: Vec<(i64, Option<String>)>,
}

impl Held {
    /// Begins anew if the bad rows have changed, and says so. Then rows may be ready that were not.
    pub(super) async fn refresh(&mut self, table: &impl Table, at: &str) -> Answer<bool> {
        let (began, bad) = (Instant::now(), Range::all(at, State::Bad));
        let is_over = self
            .postponed
            .as_ref()
            .map(|(_, since, pause)| *since + *pause <= began);
        if let Some((known, due)) = self.known.as_mut().filter(|_| is_over != Some(true)) {
            if began < *due {
                return Ok(false);
            }
            // A statement that had timed out may have marked a row.
            let waiting = Range::all(at, State::Waiting);
            let is_stray =
                known.count == 0 && is_over.is_none() && table.tally(waiting, 1).await?.count > 0;
            if !is_stray && table.tally(bad, known.count + 1).await? == *known {
                *due = began + compare_pause(*known, began);
                return Ok(false);
            }
        }
        *self = Self::default();
        release(table, at).await?;
        let (mut range, mut tally) = (bad, Tally::default());
        loop {
            let rows = table.read(range, PAGE, PAYLOAD_BYTES_MAX).await?;
            let Some(last) = rows.last() else { break };
            range.after = last.id;
            for row in &rows {
                add(&mut tally, row.id);
                self.signals.extend(part::is_signal(row).then_some(row.id));
                self.hold(&self.hashes(row), row.id, row.id);
            }
        }
        self.known = Some((tally, Instant::now() + COMPARE_EVERY));
        Ok(true)
    }

    /// What `row` says, unless it must wait or is bad. Pass the rows in order, and then call [`Self::mark`].
    pub(super) fn admit<P>(
        &mut self,
        row: &Row,
        read: impl FnOnce() -> Result<P, String>,
    ) -> Option<P> {
        if !self.keys.is_empty() {
            let hashes = self.hashes(row);
            let mut earlier = hashes.iter().filter_map(|hash| self.keys.get(hash));
            if let Some(&(_, bad)) = earlier.find(|(first, _)| *first < row.id) {
                self.hold(&hashes, row.id, bad);
                let why = match self
                    .postponed
                    .as_mut()
                    .filter(|(rows, ..)| rows.contains(&bad))
                {
                    Some((_, _, pause)) => {
                        *pause = PAUSE_MAX.min(*pause + PAUSE_PER_ROW);
                        format!("it waits for the row {bad}")
                    }
                    None => format!("it waits for the bad row {bad}"),
                };
                self.waiting.push((row.id, Some(why)));
                return None;
            }
        }
        read().map_err(|cause| self.refuse(row, &cause)).ok()
    }

    /// The bad signal for which `row` would wait.
    pub(super) fn bad_signal_before(&self, row: &Row) -> Option<i64> {
        if self.signals.is_empty() {
            return None;
        }
        let &(first, bad) = self.keys.get(self.hashes(row).first()?)?;
        (first < row.id && self.signals.contains(&bad)).then_some(bad)
    }

    /// Notes that the saga of `row` has no room for it now. Call [`Self::mark`] next.
    pub(super) fn postpone(&mut self, row: &Row) {
        self.hold(&self.hashes(row), row.id, row.id);
        let first = || (HashSet::new(), Instant::now(), COMPARE_EVERY);
        self.postponed.get_or_insert_with(first).0.insert(row.id);
        let why = "it waits for room in the queue of its saga".to_owned();
        self.waiting.push((row.id, Some(why)));
    }

    /// Notes that `row` is bad. Call [`Self::mark`] next.
    pub(super) fn refuse(&mut self, row: &Row, cause: &str) {
        self.hold(&self.hashes(row), row.id, row.id);
        self.signals.extend(part::is_signal(row).then_some(row.id));
        self.bad.push((row.id, Some(storable(cause))));
    }

    /// Writes what was noted into the table.
    pub(super) async fn mark(&mut self, table: &impl Table, at: &str) -> Answer<()> {
        let [bad, waiting] = [&mut self.bad, &mut self.waiting].map(std::mem::take);
        let mut known = self.known.take();
        if let Some((first, _)) = bad.first() {
            tracing::warn!(at, first, rows = bad.len(), "rows of the outbox are bad");
        }
        table.mark(at, (State::Ready, State::Bad), &bad).await?;
        let states = (State::Ready, State::Waiting);
        table.mark(at, states, &waiting).await?;
        if let Some((tally, due)) = known.as_mut().filter(|_| !bad.is_empty()) {
            *due = (*due).min(Instant::now() + COMPARE_EVERY);
            bad.iter().for_each(|(id, _)| add(tally, *id));
        }
        self.known = known;
        Ok(())
    }

    fn hashes(&self, row: &Row) -> Vec<u64> {
        let keys = part::keys(row).into_iter();
        keys.map(|key| self.hasher.hash_one(key)).collect()
    }

    fn hold(&mut self, hashes: &[u64], id: i64, bad: i64) {
        for hash in hashes {
            let first = self.keys.entry(*hash).or_insert((id, bad));
            *first = (id, bad).min(*first);
        }
    }
}

fn add(tally: &mut Tally, id: i64) {
    tally.count += 1;
    tally.sum += i128::from(id);
}

/// Makes all waiting rows ready.
async fn release(table: &impl Table, at: &str) -> Answer<()> {
    let mut range = Range::all(at, State::Waiting);
    loop {
        let rows = table.list(range, PAGE, 0).await?;
        let Some(last) = rows.last() else {
            return Ok(());
        };
        range.after = last.id;
        let rows: Vec<_> = rows.iter().map(|row| (row.id, None)).collect();
        let states = (State::Waiting, State::Ready);
        table.mark(at, states, &rows).await?;
    }
}
