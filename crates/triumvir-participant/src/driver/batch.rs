//! A batch: the records, resource writes and messages that gathered since the last submission.
//!
//! Messages are sent only by the writer's completion callback, so nothing is sent before the
//! records that it depends on are durable.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::{Notify, mpsc, oneshot};
use triumvir_protocol::{Answer, BranchState, Force, Message, Target, TxnId};
use triumvir_storage::{StorageError, Urgency};

use super::expired::Expired;
use crate::journal::JournalEntry;
use crate::journal::seen::Seen;
use crate::network::frames::Envelope;
use crate::network::router::Router;
use crate::{Write, Writes};

/// The records, resource writes and messages of one or more calls of the core.
#[derive(Default)]
pub(super) struct Batch {
    journal: Vec<JournalEntry>,
    writes: Vec<Write>,
    send: Vec<(Target, Envelope)>,
    /// Timers that are sent back to the driver when all earlier records are durable.
    confirm: Vec<Expired>,
    /// How soon the batch must be fsynced.
    urgency: Urgency,
    size_bytes: usize,
}

impl Batch {
    /// Whether it sends so many messages that others follow closely.
    pub(super) fn is_crowd(&self) -> bool {
        self.send.len() > 4
    }

    pub(super) fn record(&mut self, force: &Force) {
        let entry = match force {
            Force::Branch(txn, branch) => {
                let urgency = match branch.state {
                    // No message depends on a release. If the record is lost, this participant asks
                    // for the outcome again.
                    BranchState::Read { released: true, .. } => Urgency::Lazy,
                    // The outcome is already decided, and no client waits for this record.
                    BranchState::Committed | BranchState::Aborted => Urgency::Delayed,
                    // A vote, an acknowledgement or a refusal is sent once this is durable.
                    _ => Urgency::Immediate,
                };
                self.urgency = self.urgency.max(urgency);
                JournalEntry::Branch(*txn, branch.clone())
            }
            Force::Horizon(horizon) => JournalEntry::Horizon(*horizon),
            Force::Forget(txn) => JournalEntry::Forget(*txn),
        };
        self.size_bytes += entry.size_bytes();
        self.journal.push(entry);
    }

    /// Adds how far the log was when the records of this batch were made.
    pub(super) fn mark(&mut self, seen: &Seen) {
        if !self.journal.is_empty() {
            self.journal
                .extend(seen.take_unstored().map(JournalEntry::Seen));
        }
    }

    /// Lets a batch wait that only repeats COMMITTED. Otherwise do-commit would force the row of each commit at once,
    /// and the next vote would wait behind it.
    pub(super) fn delay_confirmations(&mut self) {
        let confirms = |(_, (.., message)): &(Target, Envelope)| {
            matches!(
                message,
                Message::Answer(Answer::Committed { results: None })
            )
        };
        if !self.send.is_empty() && self.send.iter().all(confirms) {
            self.urgency = self.urgency.max(Urgency::Delayed);
        }
    }

    pub(super) fn hurry(&mut self) {
        self.urgency = Urgency::Immediate;
    }

    pub(super) fn write(&mut self, write: Write) {
        if !write.can_wait() {
            self.urgency = self.urgency.max(Urgency::Delayed);
        }
        self.size_bytes += write.size_bytes();
        self.writes.push(write);
    }

    pub(super) fn send(&mut self, target: Target, envelope: Envelope) {
        self.send.push((target, envelope));
    }

    /// Sends `expired` back to the driver when all records that were added before are durable.
    pub(super) fn confirm(&mut self, expired: Expired) {
        self.confirm.push(expired);
    }
}

/// Submits batches to the writer.
pub(super) struct Submitter {
    writes: Writes,
    router: Arc<Router>,
    in_flight: Arc<InFlight>,
    in_flight_max: usize,
    /// The channel is unbounded but stays short: an expired timer starts again only after it was
    /// sent back.
    confirmed: mpsc::UnboundedSender<Expired>,
}

#[derive(Default)]
struct InFlight {
    count: AtomicUsize,
    landed: Notify,
}

impl Submitter {
    /// The returned receiver gets the expired timers whose earlier records are durable.
    pub(super) fn new(
        writes: Writes,
        router: Arc<Router>,
        in_flight_max: usize,
    ) -> (Self, mpsc::UnboundedReceiver<Expired>) {
        let (confirmed, confirmations) = mpsc::unbounded_channel();
        let submitter = Self {
            writes,
            router,
            in_flight: Arc::default(),
            in_flight_max,
            confirmed,
        };
        (submitter, confirmations)
    }

    /// Lets the resource write data that belongs to no branch.
    pub(super) fn writes(&self) -> Writes {
        self.writes.clone()
    }

    /// Sends a message that needs no record.
    pub(super) fn send_now(&self, target: Target, envelope: Envelope) {
        #[cfg_attr(not(feature = "failpoints"), expect(unused_mut))]
        let mut send = vec![(target, envelope)];
        #[cfg(feature = "failpoints")]
        crate::failpoint::sending(&mut send);
        self.router.deliver(send);
    }

    /// Blocks this thread until the messages of all submissions are sent.
    #[cfg(feature = "failpoints")]
    pub(super) fn block_until_sent(&self) {
        let (sent, wait) = std::sync::mpsc::channel::<()>();
        self.writes.writer.barrier(move |_| drop(sent));
        let _ = wait.recv();
    }

    /// Waits until all submitted records are durable.
    pub(super) async fn wait_until_durable(&self) -> Result<(), StorageError> {
        let (done, durable) = oneshot::channel();
        self.writes
            .writer
            .barrier(move |result| drop(done.send(result)));
        let durable = durable.await.is_ok_and(|result| result.is_ok());
        durable.then_some(()).ok_or(StorageError::Closed)
    }

    /// Stops the participant like a failed write.
    pub(super) fn fail(&self, error: StorageError) {
        self.writes.writer.submit(0, |_| Err(error), |_| {});
    }

    /// Whether the limit of submissions that wait for the disk is reached.
    pub(super) fn is_full(&self) -> bool {
        self.in_flight.count.load(Ordering::Acquire) >= self.in_flight_max
    }

    /// Waits until a submission is on disk.
    pub(super) async fn wait_for_submission(&self) {
        self.in_flight.landed.notified().await;
    }

    /// Submits a batch.
    ///
    /// Records of the horizon, of forgotten branches and of released READ votes are not fsynced at
    /// once. They become durable together with the next record that is fsynced. Messages of a batch
    /// without records are sent when all records that were submitted before are durable.
    pub(super) fn submit(&self, batch: Batch) {
        let Batch {
            journal,
            writes,
            send,
            confirm,
            urgency,
            size_bytes,
        } = batch;
        let has_writes = !journal.is_empty() || !writes.is_empty();
        let confirms_nothing = confirm.is_empty();
        let silent = send.is_empty() && confirms_nothing;
        if !has_writes && silent {
            return;
        }
        let (write, durables) = self.writes.join(journal, writes);
        if silent && urgency == Urgency::Lazy {
            return self.writes.writer.submit_lazy(size_bytes, write);
        }
        let queued = self.in_flight.count.fetch_add(1, Ordering::AcqRel) + 1;
        metrics::gauge!("triumvir_participant_submissions_in_flight").set(queued as f64);
        let (router, in_flight) = (self.router.clone(), self.in_flight.clone());
        let confirmed = self.confirmed.clone();
        let done = move |result: Result<(), _>| {
            // A failed fsync stops the process, so its messages are never sent.
            if result.is_ok() {
                for durable in durables {
                    durable();
                }
                #[cfg(feature = "failpoints")]
                let send = {
                    let mut send = send;
                    crate::failpoint::sending(&mut send);
                    send
                };
                router.deliver(send);
                for expired in confirm {
                    // The receiver is gone only when the process is about to stop.
                    let _ = confirmed.send(expired);
                }
            }
            let left = in_flight.count.fetch_sub(1, Ordering::AcqRel) - 1;
            metrics::gauge!("triumvir_participant_submissions_in_flight").set(left as f64);
            in_flight.landed.notify_one();
        };
        match urgency {
            Urgency::Delayed if confirms_nothing => {
                self.writes.writer.submit_delayed(size_bytes, write, done)
            }
            _ if !has_writes => self.writes.writer.barrier(done),
            _ => self.writes.writer.submit(size_bytes, write, done),
        }
    }
}

/// Whether `forces` contain a live branch of `txn`: one that has voted YES or READ and has not ended.
/// Only then is the resource's write needed.
pub(super) fn has_live_branch(forces: &[Force], txn: TxnId) -> bool {
    forces
        .iter()
        .any(|force| matches!(force, Force::Branch(of, branch) if *of == txn && branch.is_live()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use triumvir_storage::{Database, Options};

    #[test]
    fn nothing_is_confirmed_before_what_was_submitted_earlier_is_durable() {
        let directory = tempfile::tempdir().unwrap();
        let database = Database::open(directory.path(), &Options::default()).unwrap();
        let writes = Writes::in_redb(&database);
        let (peers, _commands) = mpsc::channel(1);
        let router = Arc::new(Router::new(peers));
        let (submitter, mut confirmations) = Submitter::new(writes.clone(), router, 9);
        let (go_on, held) = std::sync::mpsc::channel::<()>();
        let mut earlier = Batch::default();
        earlier.write(
            Write::new(0, move |_| {
                held.recv().unwrap();
                Ok(())
            })
            .on_durable(|| {}),
        );
        submitter.submit(earlier);
        let mut batch = Batch::default();
        let expired = Expired::Finish(TxnId::from_u128(1));
        batch.confirm(expired);
        submitter.submit(batch);
        assert!(confirmations.try_recv().is_err());
        go_on.send(()).unwrap();
        assert_eq!(confirmations.blocking_recv(), Some(expired));
        writes.writer.shutdown();
    }
}
