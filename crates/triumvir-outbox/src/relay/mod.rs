//! Delivers the rows of one destination: one batch after the other, or through a [courier](crate::courier).

mod finish;
mod floor;
mod held;
mod ids;
mod messages;
mod route;
mod sagas;
mod times;
mod webhooks;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::MutexGuard;
use tokio::time::{Instant, sleep};
use triumvir_client::{Code, CommitError, Transaction, TxnId, Wait, payload};
use triumvir_participant::Writes;
use triumvir_wire::document::publish::MESSAGES_MAX;
use triumvir_wire::limits::PAYLOAD_BYTES_MAX;

use self::floor::Floor;
use self::held::Held;
pub(crate) use self::held::compare_pause;
use self::messages::Refusals;
use crate::Destination;
use crate::batches::Batch;
use crate::courier::Courier;
use crate::resource::PART;
use crate::shared::{Progress, Shared, reach};
use crate::table::{Answer, Row, Table};

/// The pause after a batch, and what each of its rows adds. Under load, few large batches leave the database to the
/// application.
const PAUSE: Duration = Duration::from_millis(5);
const PAUSE_PER_ROW: Duration = Duration::from_millis(1);
/// The longest pause. Without rows, the pause is a tenth of the time since the last one.
const PAUSE_MAX: Duration = Duration::from_millis(200);
const RETRY_MIN: Duration = Duration::from_millis(20);
const RETRY_MAX: Duration = Duration::from_secs(1);
/// After so long without rows, the last batch leaves the journal by a write of its own.
const CLEAR_AFTER: Duration = Duration::from_secs(1);

struct Relay<T> {
    shared: Arc<Shared<T>>,
    at: Destination,
    writes: Writes,
    floor: Floor,
    held: Held,
    refusals: Refusals,
    /// How many rows the next batch may have.
    limit: usize,
    /// Whether the destination carries keys. `None` until the cluster has been asked.
    has_keys: Option<bool>,
    /// The last transaction that the destination is known to have applied.
    applied: Option<TxnId>,
    last_row: Instant,
    /// Set if the destination sends webhooks.
    courier: Option<Courier>,
    /// When the courier reads the table next, and when to look for rows whose time has come.
    next_read: Instant,
    next_wake: Instant,
    /// When the journal's number may next be raised for webhooks, and whether some were delivered since the last time.
    raise: (Instant, bool),
}

/// Relays for as long as the term lasts. If `at` is no longer a destination, only finishes its last batch, and its claim.
pub(crate) async fn run<T: Table>(shared: Arc<Shared<T>>, at: Destination, writes: Writes) {
    let mut relay = Relay {
        shared: shared.clone(),
        at: at.clone(),
        writes,
        floor: Floor::default(),
        held: Held::default(),
        refusals: Refusals::default(),
        limit: MESSAGES_MAX,
        has_keys: None,
        applied: None,
        last_row: Instant::now(),
        courier: None,
        next_read: Instant::now(),
        next_wake: Instant::now(),
        raise: (Instant::now(), false),
    };
    let Some(progress) = shared.progress.get(&at) else {
        while relay.finish().await.is_err() {
            sleep(RETRY_MAX).await;
        }
        relay.clear().await;
        // After an error, the term ends.
        return drop(shared.give_up(at.name(), &relay.writes).await);
    };
    relay.count(0);
    shared.note_renewal(&relay.writes).await;
    let mut retry = RETRY_MIN;
    loop {
        let turn = shared.turns[at.name()].lock().await;
        let round = relay.round().await;
        drop(turn);
        match round {
            Ok(pause) => {
                let had_trouble = progress.lock().trouble.take().is_some();
                if had_trouble {
                    tracing::info!(%at, "the outbox goes on");
                }
                (progress.lock().floor, retry) = (relay.floor.value(), RETRY_MIN);
                let is_drained = shared.is_drained.load(Ordering::Relaxed);
                match relay
                    .courier
                    .as_mut()
                    .filter(|_| relay.has_keys.is_some() && !is_drained)
                {
                    Some(courier) => courier.rest(pause).await,
                    None => sleep(pause).await,
                }
            }
            Err(cause) => {
                if progress.lock().fail(&cause) {
                    tracing::warn!(%at, cause, "the outbox cannot deliver now; retrying");
                }
                relay.has_keys = None;
                retry = (retry * 2).min(RETRY_MAX);
                sleep(retry).await;
            }
        }
    }
}

impl<T: Table> Relay<T> {
    /// Does the work that is due. Returns the pause before the next round.
    async fn round(&mut self) -> Answer<Duration> {
        self.finish().await?;
        self.record_answers().await?;
        if self.shared.is_drained.load(Ordering::Relaxed) {
            return Ok(PAUSE_MAX);
        }
        self.shared.claim(self.at.name(), &self.writes).await?;
        self.shared.check_repaired(&self.writes).await?;
        let changed = self.progress().changed.take();
        if let Some(retried) = changed {
            (self.floor, self.held) = Default::default();
            (self.courier.iter_mut()).for_each(|courier| courier.begin_anew(&retried));
        }
        if !self.has_route().await? {
            return Ok(PAUSE_MAX);
        }
        self.wake().await?;
        if self.last_row.elapsed() >= CLEAR_AFTER {
            self.clear().await;
        }
        let pause = match self.courier.is_some() {
            true => self.send_webhooks().await?,
            false => self.batch().await?,
        };
        Ok(pause.min(self.next_wake.saturating_duration_since(Instant::now())))
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.shared.progress[&self.at].lock()
    }

    /// The pause after a read that has found so many rows, and has left none.
    fn pause(&self, rows: usize) -> Duration {
        match rows {
            0 => (self.last_row.elapsed() / 10).clamp(PAUSE, PAUSE_MAX),
            _ => (PAUSE + PAUSE_PER_ROW * rows as u32).min(PAUSE_MAX),
        }
    }

    /// Delivers one batch, if there are rows. Returns the pause before the next one.
    async fn batch(&mut self) -> Answer<Duration> {
        if self
            .held
            .refresh(&self.shared.table, self.at.name())
            .await?
        {
            (self.floor, self.refusals) = Default::default();
        }
        let (rows, has_more) = self.read_due(self.limit).await?;
        if rows.is_empty() {
            return Ok(if has_more {
                Duration::ZERO
            } else {
                self.pause(0)
            });
        }
        // The adapter would take the rows, but the table holds more, and operators look for the backlog there.
        if let Some(cause) = self.progress().outage.clone() {
            return Err(format!("its broker takes no messages: {cause}"));
        }
        self.shared.table.check_journal().await?;
        let bytes: usize = rows.iter().map(|row| row.bytes).sum();
        self.limit = match bytes > PAYLOAD_BYTES_MAX / 2 {
            // The server would measure many more large rows than fit.
            true => 2 * rows.len(),
            false => 2 * self.limit,
        }
        .min(MESSAGES_MAX);
        let has_keys = match self.has_keys {
            Some(has_keys) => has_keys,
            None => self.ask_cluster().await?,
        };
        let is_complete = match self.at.clone().saga() {
            Some(kind) => self.call_sagas(kind, &rows).await?,
            None => self.publish(&rows, has_keys).await?,
        };
        self.finish().await?;
        self.last_row = Instant::now();
        Ok(match has_more || !is_complete {
            true => Duration::ZERO,
            false => self.pause(rows.len()),
        })
    }

    /// Commits `transaction` under the id `txn`, together with the deletion of `rows`. Whatever this returns, only the
    /// database's own branch says whether they are delivered.
    async fn commit<'a>(
        &mut self,
        txn: TxnId,
        transaction: Transaction,
        rows: impl Iterator<Item = &'a Row> + Clone,
    ) -> Result<(), CommitError> {
        let Shared { name, batches, .. } = &*self.shared;
        batches.propose(txn, Batch::of(self.at.name(), rows));
        reach("outbox::before-request");
        let transaction = transaction.at(name, payload(PART)).fresh_id(txn);
        let committed = transaction.wait(Wait::Applied).commit().await;
        batches.withdraw(txn);
        if matches!(&committed, Err(CommitError::Refused(failure)) if failure.code == Code::IdExpired)
        {
            self.shared.client.skip_expired(txn).await;
        }
        if committed?.applying.is_empty() {
            self.applied = Some(txn);
        }
        Ok(())
    }

    fn count(&self, rows: usize) {
        let at = self.at.to_string();
        metrics::counter!("triumvir_outbox_delivered_total", "destination" => at)
            .increment(rows as u64);
    }
}
