//! Delivers to receivers that have nothing to do with each other. Each has its own [`Queue`], and none waits for another.
//!
//! The next message of a key is sent only when the journal no longer has the one before it. So after a crash, only the last
//! message of each key can be repeated.

use std::collections::HashMap;
use std::convert::Infallible;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, UNIX_EPOCH};

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::{Ended, Publisher, TICK};
use crate::journal::Waiting;
use crate::records::{Broker, Connection, Undelivered};

/// How many new messages are read at once.
const READ_MAX: usize = 1000;

/// A failure after which a message waits for less time is no alarm.
const ALARM_FROM: Duration = Duration::from_secs(2);

type Queue = crate::queue::Queue<u64>;

/// By the name of their receiver.
type Queues = HashMap<String, Queue>;

type Attempt = (Waiting, Result<(), Undelivered>);

impl<B: Broker> Publisher<B> {
    pub(super) async fn at_receivers(
        &self,
        connection: &Arc<B::Connection>,
    ) -> Result<Infallible, Ended> {
        let shared = &self.shared;
        self.announce(connection);
        shared.outage.end();
        let (mut queues, mut attempts, mut next) = (Queues::new(), JoinSet::new(), 0);
        let (hasher, max) = (RandomState::new(), shared.config.in_flight_max);
        loop {
            let mut wake = Instant::now() + TICK;
            let found = shared.journal.waiting(next, READ_MAX)?;
            shared.backlog.add(&found);
            for one in found {
                let key = one.message.key.as_ref();
                let key = key.map(|key| hasher.hash_one(key.as_bytes()));
                let since = UNIX_EPOCH + Duration::from_millis(one.txn().millis());
                // There may be more.
                (next, wake) = (one.number + 1, Instant::now());
                let queue = queues.entry(one.message.to).or_default();
                queue.add(one.number, key, since);
            }
            let has_dropped = shared.has_dropped.swap(false, Ordering::SeqCst);
            let retried = shared.refused.take_retried();
            for (to, queue) in &mut queues {
                if has_dropped {
                    queue.retain(|number| !matches!(shared.journal.message(number), Ok(None)));
                }
                for number in &retried {
                    if queue.contains(*number) {
                        shared.pauses.end(to);
                        queue.retry(*number);
                    }
                }
                self.begin(connection, queue, &mut attempts).await?;
                wake = queue.next_time(max).map_or(wake, |time| time.min(wake));
            }
            let failed: usize = queues.values().map(Queue::failed).sum();
            metrics::gauge!("triumvir_messages_refused").set(failed as f64);
            shared.refused.report();
            let first = tokio::select! {
                Some(first) = attempts.join_next() => first,
                () = shared.committed.notified() => continue,
                () = sleep_until(wake) => continue,
            };
            let others = std::iter::from_fn(|| attempts.try_join_next());
            let ended: Result<Vec<Attempt>, _> = std::iter::once(first).chain(others).collect();
            let ended = ended.map_err(|error| Ended::Lost(error.to_string()))?;
            self.record(&mut queues, ended, connection.retry_for())
                .await?;
        }
    }

    /// Sends the messages that a receiver can get now.
    async fn begin(
        &self,
        connection: &Arc<B::Connection>,
        queue: &mut Queue,
        attempts: &mut JoinSet<Attempt>,
    ) -> Result<(), Ended> {
        while let Some(number) = queue.take(self.shared.config.in_flight_max) {
            let Some(one) = self.shared.journal.message(number)? else {
                queue.remove(number);
                continue;
            };
            self.before_sending().await?;
            let (shared, connection) = (self.shared.clone(), connection.clone());
            attempts.spawn(async move {
                let answer = shared.attempt(&connection, &one.message).await;
                (one, answer)
            });
        }
        Ok(())
    }

    /// Removes the delivered messages from the outbox, and lets the others rest.
    async fn record(
        &self,
        queues: &mut Queues,
        attempts: Vec<Attempt>,
        retry_for: Option<Duration>,
    ) -> Result<(), Ended> {
        let shared = &self.shared;
        let _outbox = shared.outbox.lock().await;
        let mut delivered = Vec::new();
        for (one, answer) in attempts {
            let queue = queues.entry(one.message.to.clone()).or_default();
            match (shared.journal.message(one.number)?.is_some(), answer) {
                (false, _) => queue.remove(one.number),
                (true, Ok(())) => {
                    queue.confirm(one.number);
                    delivered.push(one);
                }
                (true, Err(failure)) => {
                    shared.refused.count_failure(one.number, &failure.why);
                    if queue.fail(one.number, &failure) >= ALARM_FROM {
                        let (to, why) = (&one.message.to, &failure.why);
                        let waits_for = format!("{to}, which does not take a message: {why}");
                        shared.refused.add(&one, waits_for.into());
                        shared.refused.blame(&one, !failure.is_away);
                    }
                    for number in queue.overdue(one.number, retry_for) {
                        queue.give_up(number);
                        if let Some(over) = shared.journal.message(number)? {
                            shared.refused.give_up(&over, &failure.why);
                        }
                    }
                }
            }
        }
        match delivered.is_empty() {
            true => Ok(()),
            false => shared.confirm(delivered, Vec::new(), None).await,
        }
    }
}
