//! Publishes to a broker that stores batches with a receipt. [`crate::records`] has the rules.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::time::{Instant, timeout};

use super::{Ended, PAUSE_MIN, Publisher, TICK, reach};
use crate::Mark;
use crate::journal::{LastBatch, Waiting};
use crate::records::{Batch, Blame, Broker, Connection, Failure, Found};
use crate::shared::Doubt;

/// How often a connection stores an empty batch, because the receipt of a quiet destination can expire.
const RENEW_AFTER: Duration = Duration::from_secs(3600);

/// How often the broker is asked about a batch that waits for an operator.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(10);

/// How long the cause of an unsure failure waits. Each attempt delays all other messages.
const UNSURE_PAUSE: Duration = Duration::from_secs(15);

/// A message that is alone in so many batches, which all fail without an answer, counts as refused.
const STRIKES_MAX: u32 = 3;

/// The search for the message that lets batches fail.
#[derive(Default)]
pub(super) struct Narrowing {
    /// The size of batches, and the number of the last suspect.
    limit: Option<(usize, u64)>,
    /// How often a single message has failed without an answer.
    strikes: u32,
    /// How the batch in doubt has failed.
    unsure: Option<Failure>,
}

impl<B: Broker> Publisher<B> {
    pub(super) async fn in_batches(
        &mut self,
        connection: &Arc<B::Connection>,
    ) -> Result<Infallible, Ended> {
        let shared = self.shared.clone();
        let mut last = shared.journal.last_batch()?;
        // The last batch, if it is stored. It is confirmed together with the beginning of the next one.
        let (mut stored, mut marks) = (Vec::new(), Vec::new());
        self.renew(connection, &mut last).await?;
        let mut renewed = Instant::now();
        self.announce(connection);
        self.cursor.rewind(0);
        loop {
            let outbox = shared.outbox.lock().await;
            let size = self
                .narrowing
                .limit
                .map_or(shared.config.in_flight_max, |(size, _)| size);
            let found = self.cursor.advance(&shared, size)?;
            let is_at_end = found.is_none();
            let mut members = found.unwrap_or_default();
            // A batch on a closed connection would be in doubt for nothing.
            let is_open = connection.is_open();
            members.retain(|one| is_open && !last.contains(one));
            if !members.is_empty() || !stored.is_empty() {
                last = self.after(&last, connection, &members);
                if !members.is_empty() {
                    reach("messages::before-batch-forced");
                }
                let (stored, marks) = (std::mem::take(&mut stored), std::mem::take(&mut marks));
                shared.confirm(stored, marks, Some(&last)).await?;
            }
            if !members.is_empty() {
                match self.store(connection, &last, &members).await? {
                    Some(reached) => {
                        (stored, marks, last.confirmed) = (members, reached, last.receipt);
                    }
                    None => last = last.closed(),
                }
            } else if !is_open {
                return Err(Ended::Lost("the connection was closed".to_owned()));
            } else if is_at_end {
                drop(outbox);
                self.narrowing = Narrowing::default();
                self.wait(connection).await?;
                if renewed.elapsed() > RENEW_AFTER {
                    self.renew(connection, &mut last).await?;
                    renewed = Instant::now();
                }
            }
        }
    }

    /// The batch that follows `last`.
    fn after(
        &self,
        last: &LastBatch,
        connection: &B::Connection,
        members: &[Waiting],
    ) -> LastBatch {
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        let receipt = u64::try_from(now.as_micros())
            .unwrap_or(0)
            .max(last.receipt + 1);
        last.next(receipt, self.place(connection), members)
    }

    fn place(&self, connection: &B::Connection) -> String {
        format!("{} at {}", self.owner.id, connection.place())
    }

    /// Stores an empty batch.
    async fn renew(&self, connection: &B::Connection, last: &mut LastBatch) -> Result<(), Ended> {
        *last = self.after(last, connection, &[]);
        self.shared
            .confirm(Vec::new(), Vec::new(), Some(last))
            .await?;
        match self
            .patiently(connection, connection.store(&batch(last, &[])))
            .await
        {
            Ok(_) => Ok(()),
            Err(Failure::Refused(_, why) | Failure::Unsure(_, why)) => Err(Ended::Lost(why)),
        }
    }

    /// Stores a batch that is in the journal. `None` if it is refused, and no longer in doubt.
    async fn store(
        &mut self,
        connection: &B::Connection,
        open: &LastBatch,
        members: &[Waiting],
    ) -> Result<Option<Vec<Mark>>, Ended> {
        reach("messages::before-sent");
        let txns: Vec<_> = members.iter().map(|one| one.txn().to_string()).collect();
        match self
            .patiently(
                connection,
                connection.store_of(&batch(open, members), &txns),
            )
            .await
        {
            Ok(marks) => {
                reach("messages::after-stored");
                let reached = members.last().map_or(0, |one| one.number);
                self.narrowing
                    .limit
                    .take_if(|(_, suspect)| *suspect <= reached);
                (self.narrowing.strikes, self.pause) = (0, PAUSE_MIN);
                Ok(Some(marks))
            }
            Err(Failure::Unsure(blame, why)) => {
                self.narrowing.unsure = Some(Failure::Unsure(blame, why.clone()));
                Err(Ended::Lost(why))
            }
            Err(refused) => {
                self.shared
                    .confirm(Vec::new(), Vec::new(), Some(&open.closed()))
                    .await?;
                self.blame(members, refused);
                Ok(None)
            }
        }
    }

    /// Lets the cause of a batch that is not stored wait, or narrows it down.
    fn blame(&mut self, members: &[Waiting], failure: Failure) {
        let (blame, why, is_sure) = match failure {
            Failure::Refused(blame, why) => (blame, why, true),
            Failure::Unsure(blame, why) => (blame, why, false),
        };
        let (shared, cursor) = (&self.shared, &mut self.cursor);
        cursor.rewind(members[0].number);
        let culprit = members.iter().find(|one| match &blame {
            Blame::Destination(to) => one.message.to == *to,
            Blame::Message(id) => one.message.id == *id,
            Blame::Unknown => false,
        });
        match (culprit, members) {
            (Some(one), _) if matches!(blame, Blame::Destination(_)) => {
                cursor.refuse_destination(shared, one, &why)
            }
            (Some(one), _) => cursor.refuse_message(shared, one, &why),
            (None, [_]) if !is_sure && self.narrowing.strikes + 1 < STRIKES_MAX => {
                self.narrowing.limit = Some((1, members[0].number));
                return self.narrowing.strikes += 1;
            }
            (None, [one]) => cursor.refuse_message(shared, one, &why),
            (None, _) => {
                let suspect = members[members.len() - 1].number;
                return self.narrowing.limit = Some((members.len() / 2, suspect));
            }
        }
        if !is_sure {
            cursor.retry.rest_at_least(UNSURE_PAUSE);
        }
        self.narrowing = Narrowing::default();
    }

    /// Has the cluster record it if the broker has lost a batch that it had confirmed. The next batch would hide that.
    pub(super) async fn report_loss(&self, connection: &B::Connection) -> Result<(), Ended> {
        let (shared, last) = (&self.shared, self.shared.journal.last_batch()?);
        let confirmed = last.confirmed;
        if confirmed == 0 || last.place != self.place(connection) {
            return Ok(());
        }
        let loss = self.patiently(connection, connection.loss(confirmed));
        let Some(why) = loss.await? else {
            return Ok(());
        };
        tracing::error!(why, "ALARM: the broker has lost confirmed messages");
        let cluster = shared.cluster();
        let cluster = cluster.map_err(|error| Ended::Lost(error.to_string()))?;
        cluster.report_loss(&why, []).await;
        let _outbox = shared.outbox.lock().await;
        let mut last = shared.journal.last_batch()?;
        last.confirmed = 0;
        shared.confirm(Vec::new(), Vec::new(), Some(&last)).await
    }

    /// Returns when no batch is in doubt: the broker has said what became of it, or an operator has decided.
    pub(super) async fn end_doubt(&mut self, connection: &Arc<B::Connection>) -> Result<(), Ended> {
        let (shared, mut asked) = (self.shared.clone(), None::<Instant>);
        loop {
            let mut doubt = shared.outbox.lock().await;
            let open = shared.journal.last_batch()?;
            let members = shared.journal.members(&open)?;
            if members.is_empty() {
                return Ok(());
            }
            if asked.is_none_or(|asked| asked.elapsed() > ASK_AGAIN_AFTER) {
                let found = self.find(connection, &open, &members).await?;
                let Found::Unknown(why) = found else {
                    *doubt = Doubt::Broker;
                    return self.close(&open, members, &found).await;
                };
                let waits_for: Arc<str> = format!(
                    "an operator: it is unknown whether the broker has a batch of {} messages: {why}. \
                     `settle` decides the whole batch: `--as undelivered` publishes it again, and `--as delivered` does not",
                    members.len()
                )
                .into();
                members
                    .iter()
                    .for_each(|one| shared.refused.add(one, waits_for.clone()));
                (*doubt, asked) = (Doubt::Operator, Some(Instant::now()));
                self.announce(connection);
            }
            drop(doubt);
            shared.outage.end();
            shared.refused.report();
            metrics::gauge!("triumvir_messages_refused").set(1.0);
            // A timeout is no error here.
            let _ = timeout(TICK, shared.committed.notified()).await;
            if !connection.is_open() {
                return Err(Ended::Lost("the connection was closed".to_owned()));
            }
        }
    }

    async fn find(
        &mut self,
        connection: &B::Connection,
        open: &LastBatch,
        members: &[Waiting],
    ) -> Result<Found, Ended> {
        let place = self.place(connection);
        if open.place != place {
            let former = &open.place;
            return Ok(Found::Unknown(format!(
                "it was sent as {former}, and this is {place}"
            )));
        }
        let marks = self.shared.journal.marks()?;
        Ok(self
            .search(connection.find(&batch(open, members), &marks))
            .await?)
    }

    async fn close(
        &mut self,
        open: &LastBatch,
        mut members: Vec<Waiting>,
        found: &Found,
    ) -> Result<(), Ended> {
        tracing::info!(
            messages = members.len(),
            ?found,
            "asked the broker about the batch in doubt"
        );
        let (failure, mut closed) = (self.narrowing.unsure.take(), open.closed());
        if *found == Found::Stored {
            closed.confirmed = open.receipt;
        }
        if *found == Found::Absent {
            self.shared.refused.remove(&members);
            if let Some(failure) = failure {
                self.blame(&members, failure);
            }
            members.clear();
        }
        self.shared
            .confirm(members, Vec::new(), Some(&closed))
            .await
    }
}

fn batch<'a>(open: &LastBatch, members: &'a [Waiting]) -> Batch<'a> {
    Batch {
        receipt: open.receipt,
        records: members.iter().map(|one| &one.message).collect(),
    }
}
