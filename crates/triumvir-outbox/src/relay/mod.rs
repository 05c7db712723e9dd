//! Delivers the rows of one destination, one batch after the other.

mod finish;
mod floor;
mod held;
mod messages;
mod sagas;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use triumvir_client::{Code, CommitError, Transaction, TxnId, Wait, payload};
use triumvir_participant::Writes;
use triumvir_wire::document::publish::MESSAGES_MAX;
use triumvir_wire::limits::PAYLOAD_BYTES_MAX;
use triumvir_wire::versions::PLAN_LEVEL;

use self::floor::Floor;
use self::held::Held;
use self::messages::Refusals;
use crate::Destination;
use crate::batches::Batch;
use crate::resource::PART;
use crate::shared::{Shared, lock, reach};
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

/// The kinds of participants that are no brokers.
const NO_BROKERS: [&str; 4] = ["postgres", "mariadb", "kv", "service"];
/// The kinds of brokers whose messages have no keys.
const WITHOUT_KEYS: [&str; 2] = ["nats", "rabbitmq"];

struct Relay<T> {
    shared: Arc<Shared<T>>,
    at: Destination,
    writes: Writes,
    floor: Floor,
    held: Held,
    refusals: Refusals,
    /// The broker's adapter has refused the field `batch`, as those up to ebf3a2f2 do.
    has_released_adapter: bool,
    /// How many rows the next batch may have.
    limit: usize,
    /// Whether the destination carries keys. `None` until the cluster has been asked.
    has_keys: Option<bool>,
    /// The last transaction that the destination is known to have applied.
    applied: Option<TxnId>,
    last_row: Instant,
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
        has_released_adapter: false,
        limit: MESSAGES_MAX,
        has_keys: None,
        applied: None,
        last_row: Instant::now(),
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
    let mut retry = RETRY_MIN;
    loop {
        let pause = match relay.round().await {
            Ok(pause) => {
                let mut progress = lock(progress);
                if progress.trouble.take().is_some() {
                    tracing::info!(%at, "the outbox goes on");
                }
                (progress.floor, retry) = (relay.floor.value(), RETRY_MIN);
                pause
            }
            Err(cause) => {
                if lock(progress).fail(&cause) {
                    tracing::warn!(%at, cause, "the outbox cannot deliver now; retrying");
                }
                relay.has_keys = None;
                retry = (retry * 2).min(RETRY_MAX);
                retry
            }
        };
        sleep(pause).await;
    }
}

impl<T: Table> Relay<T> {
    /// Delivers one batch, if there are rows. Returns the pause before the next one.
    async fn round(&mut self) -> Answer<Duration> {
        self.finish().await?;
        if self.shared.is_drained.load(Ordering::Relaxed) {
            return Ok(PAUSE_MAX);
        }
        let (table, at) = (&self.shared.table, self.at.name());
        self.shared.claim(at, &self.writes).await?;
        if self.held.refresh(table, at).await? {
            (self.floor, self.refusals) = Default::default();
        }
        let rows = self.floor.read(table, at, self.limit).await?;
        if rows.is_empty() {
            let idle = self.last_row.elapsed();
            if idle >= CLEAR_AFTER {
                self.clear().await;
            }
            return Ok((idle / 10).clamp(PAUSE, PAUSE_MAX));
        }
        // The adapter would take the rows, but the table holds more, and operators look for the backlog there.
        if let Some(cause) = lock(&self.shared.progress[&self.at]).outage.clone() {
            return Err(format!("its broker takes no messages: {cause}"));
        }
        let bytes: usize = rows.iter().map(|row| row.bytes).sum();
        let is_full = rows.len() == self.limit || bytes > PAYLOAD_BYTES_MAX / 4;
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
        Ok(match is_full || !is_complete {
            true => Duration::ZERO,
            false => (PAUSE + PAUSE_PER_ROW * rows.len() as u32).min(PAUSE_MAX),
        })
    }

    /// Checks that the cluster and the destination can take a batch. Returns whether the destination carries keys.
    async fn ask_cluster(&mut self) -> Answer<bool> {
        let status = self.shared.client.newest_status().await;
        let status = status.map_err(|failure| failure.to_string())?;
        // The copy in a replica of an earlier release could not finish a batch.
        if status.feature_level < PLAN_LEVEL {
            return Err("not all replicas have a version that knows outboxes".to_owned());
        }
        let (at, mut all) = (self.at.name(), status.participants.iter());
        let own = all.find(|one| one.name == at && !one.removed && !one.replaced);
        let has_keys = match own.map(|one| &*one.kind) {
            _ if self.at.saga().is_some() => true,
            None => return Err(format!("the cluster has no participant {at}")),
            Some(kind) if NO_BROKERS.contains(&kind) => {
                return Err(format!("{at} is of the kind {kind}, and takes no messages"));
            }
            Some(kind) => !WITHOUT_KEYS.contains(&kind),
        };
        Ok(*self.has_keys.insert(has_keys))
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
