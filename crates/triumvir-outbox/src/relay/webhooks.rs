//! The round of a destination whose rows go through a [courier](crate::courier).

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;
use triumvir_wire::document::publish::MESSAGES_MAX;

use super::{Floor, Relay};
use crate::table::{Answer, Table};

/// The shortest time between two writes of the journal for webhooks.
const RAISE_EVERY: Duration = Duration::from_secs(1);

impl<T: Table> Relay<T> {
    /// Writes the answers that have come. Fails if the adapter has failed.
    pub(super) async fn record_answers(&mut self) -> Answer<()> {
        let Some(courier) = &mut self.courier else {
            return Ok(());
        };
        let (delivered, failure) = courier.record(&self.shared.table).await?;
        self.count(delivered);
        self.raise_number(delivered > 0).await?;
        failure.map_or(Ok(()), Err)
    }

    /// Webhooks leave no trace in the journal. Without this, nobody would notice that a database has lost their confirmations.
    async fn raise_number(&mut self, has_delivered: bool) -> Answer<()> {
        let (next, is_due) = &mut self.raise;
        *is_due |= has_delivered;
        // The dump of a drained database must stay its latest state.
        if *is_due && *next <= Instant::now() && !self.shared.is_drained.load(Ordering::Relaxed) {
            self.writes
                .raise_number()
                .await
                .map_err(|error| error.to_string())?;
            self.raise = (Instant::now() + RAISE_EVERY, false);
        }
        Ok(())
    }

    /// Returns the time until the table is to be read again.
    pub(super) async fn send_webhooks(&mut self) -> Answer<Duration> {
        let (shared, now) = (self.shared.clone(), Instant::now());
        if let Some(courier) = &mut self.courier
            && courier.refresh(&shared.table).await?
        {
            (self.floor, self.next_read) = (Floor::default(), now);
        }
        let read = match self.next_read <= now {
            true => Some(self.read_due(MESSAGES_MAX).await?),
            false => None,
        };
        if let Some((rows, false)) = &read {
            self.next_read = Instant::now() + self.pause(rows.len());
        }
        let Some(courier) = &mut self.courier else {
            return Ok(Duration::ZERO);
        };
        if let Some((rows, has_more)) = read {
            courier.park(&shared.table, &rows, !has_more).await?;
            self.last_row = if rows.is_empty() { self.last_row } else { now };
        }
        courier.send(&shared.table).await?;
        let news = (courier.failures(), courier.partly_bad);
        let mut progress = self.progress();
        (progress.failures, progress.partly_bad) = news;
        Ok(self.next_read.saturating_duration_since(Instant::now()))
    }
}
