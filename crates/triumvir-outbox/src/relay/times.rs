//! Rows with an earliest time. They leave the ready rows until then, so that no read has to pass them.

use std::time::Duration;

use tokio::time::Instant;
use triumvir_wire::limits::PAYLOAD_BYTES_MAX;

use super::Relay;
use crate::table::{Answer, IDS_MAX, Row, State, Table};

/// How often the table is asked for rows whose time has come.
const WAKE_EVERY: Duration = Duration::from_secs(1);

impl<T: Table> Relay<T> {
    /// The first ready rows whose time has come, and whether the table probably has more.
    pub(super) async fn read_due(&mut self, limit: usize) -> Answer<(Vec<Row>, bool)> {
        let (table, at) = (&self.shared.table, self.at.name());
        let mut rows = self.floor.read(table, at, limit).await?;
        let bytes: usize = rows.iter().map(|row| row.bytes).sum();
        let has_more = rows.len() == limit || bytes > PAYLOAD_BYTES_MAX / 4;
        self.progress().is_stirred |= !rows.is_empty();
        let early = rows.extract_if(.., |row| !row.is_due());
        let error = |error: String| Some(error).filter(|error| !error.is_empty());
        let early: Vec<_> = early.map(|row| (row.id, error(row.error))).collect();
        if !early.is_empty() {
            table.mark(at, (State::Ready, State::Later), &early).await?;
        }
        Ok((rows, has_more))
    }

    /// Makes rows ready whose time has come.
    pub(super) async fn wake(&mut self) -> Answer<()> {
        let now = Instant::now();
        if now < self.next_wake {
            return Ok(());
        }
        let woken = self.shared.table.wake(self.at.name()).await;
        // After a failure, any row may have become ready.
        let woken = woken.inspect_err(|_| self.floor = super::Floor::default())?;
        if let Some(first) = woken.iter().min() {
            self.floor.lower(*first);
            self.next_read = now;
        }
        if woken.len() < IDS_MAX {
            self.next_wake = now + WAKE_EVERY;
        }
        Ok(())
    }
}
