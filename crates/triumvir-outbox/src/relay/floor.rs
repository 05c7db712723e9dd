//! Reads the first ready rows, without passing the deleted ones each time. An old snapshot keeps those in the index.
//!
//! A lower id can commit later. So the floor rises only to an id that no open transaction can still add a row below.
//! A row with an id of the application's own choice is found by a read from the beginning, which is made whenever it
//! takes a small share of the time: normally always.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;
use triumvir_wire::limits::PAYLOAD_BYTES_MAX;

use crate::shared::reach;
use crate::table::{Answer, FIRST, Range, Row, State, Table};

/// How often the database is asked for its writers, unless that takes more than its [`SHARE`].
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Reads from the beginning take at most one part in so many of the time.
const SHARE: u32 = 20;

#[derive(Debug)]
pub(super) struct Floor {
    /// No ready row is at or below this id, or can come there.
    value: i64,
    /// No row can come at or below this id.
    settled: i64,
    /// An id, and the writers that keep it from being settled.
    awaited: Option<(i64, BTreeSet<i64>)>,
    /// The highest id that was read before the last look, and until now.
    aged: i64,
    seen: i64,
    next_look: Instant,
    next_whole: Instant,
}

impl Default for Floor {
    fn default() -> Self {
        Self {
            value: FIRST,
            settled: FIRST,
            awaited: None,
            aged: FIRST,
            seen: FIRST,
            next_look: Instant::now(),
            next_whole: Instant::now(),
        }
    }
}

impl Floor {
    pub(super) fn value(&self) -> i64 {
        self.value
    }

    /// A row with this id has become ready.
    pub(super) fn lower(&mut self, id: i64) {
        self.value = self.value.min(id - 1);
    }

    /// The highest id that was read.
    pub(super) fn seen(&self) -> i64 {
        self.seen
    }

    pub(super) async fn read(
        &mut self,
        table: &impl Table,
        at: &str,
        limit: usize,
    ) -> Answer<Vec<Row>> {
        let mut range = Range {
            after: self.value,
            ..Range::all(at, State::Ready)
        };
        if self.seen > self.settled && Instant::now() >= self.next_look {
            self.look(table, range).await?;
        }
        let began = Instant::now();
        if began >= self.next_whole {
            range.after = FIRST;
        }
        let rows = table.read(range, limit, PAYLOAD_BYTES_MAX).await?;
        if range.after == FIRST {
            self.next_whole = began + began.elapsed() * SHARE;
        }
        let first = rows.first().map_or(i64::MAX, |row| row.id);
        if first <= self.value {
            *self = Self::default();
        }
        self.value = self.settled.min(first - 1);
        self.seen = rows.last().map_or(self.seen, |row| row.id.max(self.seen));
        Ok(rows)
    }

    async fn look(&mut self, table: &impl Table, range: Range<'_>) -> Answer<()> {
        let began = Instant::now();
        let writers = match reach("outbox::ask-for-writers") {
            true => table.writers(range, self.aged).await?,
            false => Some(BTreeSet::new()),
        };
        if let Some(writers) = writers {
            let is_over = |(_, awaited): &mut (_, BTreeSet<_>)| awaited.is_disjoint(&writers);
            if let Some((id, _)) = self.awaited.take_if(is_over) {
                self.settled = id;
            }
            self.awaited.get_or_insert((self.aged, writers));
        }
        (self.aged, self.next_look) = (
            self.seen,
            Instant::now() + LOOK_EVERY.max(began.elapsed() * SHARE),
        );
        Ok(())
    }
}
