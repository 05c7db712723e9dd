//! Exactly once with ActiveMQ Classic. One transaction stores a batch, adds its receipt to a queue of ours, and consumes
//! earlier receipts. So the last receipt always stays.
//!
//! **The fence.** Each connection is an exclusive consumer of that queue, and gets nothing from it while a former one
//! exists. The broker removes a connection only when its running commit has ended. So after a new connection has received
//! a mark of its own, no former one can store anything. A second mark then comes behind all receipts.
//!
//! The fixed container id adds to this. It lets a broker with `allowLinkStealing` end the former connection at once.

use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use fe2o3_amqp::link::delivery::{DeliveryFut, DeliveryInfo};
use fe2o3_amqp::transaction::{
    Controller, PostError, Transaction, TransactionDischarge as _, TransactionPosting as _,
    TransactionRetirement as _,
};
use fe2o3_amqp::types::definitions::Error;
use fe2o3_amqp::types::messaging::{AmqpValue, Body, Outcome};
use fe2o3_amqp::types::primitives::Value as AmqpAny;
use fe2o3_amqp::{Delivery, Receiver, Sendable};
use futures::FutureExt as _;
use tokio::time::{Instant, timeout, timeout_at};
use triumvir_messages::records::{Batch, Blame, Failure, Found, Record, Value};

use crate::failure::{lost, reason, rejection};
use crate::message::{Amqp, encode, persistent};
use crate::peer::{NoLink, Peer};
use crate::wire::describe;

/// How long messages wait for room in their queue. Other queues must go on.
const ROOM_MAX: Duration = Duration::from_secs(2);

type Answer = DeliveryFut<Result<Outcome, PostError>>;

/// The name of the queue of receipts.
pub(crate) fn queue(owner: &str) -> String {
    format!("{owner}.receipts")
}

/// A number that is not used twice.
pub(crate) fn nonce() -> u128 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.unwrap_or_default().as_nanos()
}

/// The receipts that were there when the connection was opened.
#[derive(Debug)]
pub(crate) struct History {
    numbers: BTreeSet<u64>,
    /// Each receipt hands it on to the next one. So it is the same for all brokers that share the store, and for no other.
    pub(crate) place: String,
}

impl History {
    pub(crate) fn find(&self, receipt: u64) -> Found {
        match self.numbers.last() {
            _ if self.numbers.contains(&receipt) => Found::Stored,
            Some(last) if *last < receipt => Found::Absent,
            Some(_) => {
                Found::Unknown("the broker has receipts that are newer than the journal".to_owned())
            }
            None => Found::Unknown("the queue of receipts is empty".to_owned()),
        }
    }
}

/// The queue of receipts.
pub(crate) struct Receipts {
    queue: String,
    controller: Controller,
    consumer: Receiver,
    /// The receipts that the next batch consumes.
    earlier: Vec<DeliveryInfo>,
    /// For each full queue, a message that the broker keeps in memory, although its transaction is rolled back. It is
    /// rejected when there is room. Until then, more of them would only pile up.
    parked: HashMap<String, Answer>,
}

impl std::fmt::Debug for Receipts {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(&self.queue)
    }
}

impl Receipts {
    /// Shuts out all former connections, and reads the receipts.
    pub(crate) async fn open(peer: &mut Peer, owner: &str) -> Result<(Self, History), String> {
        let queue = queue(owner);
        peer.link(&queue).await.map_err(no_queue)?;
        let source = format!("queue://{queue}?consumer.exclusive=true");
        let consumer = Receiver::attach(&mut peer.session, "receipts", source).await;
        let mut receipts = Self {
            consumer: consumer.map_err(|error| peer.heard().explain(error))?,
            controller: peer.controller().await?,
            queue,
            earlier: Vec::new(),
            parked: HashMap::new(),
        };
        let mut history = History {
            numbers: BTreeSet::new(),
            place: format!("the queue of receipts no. {}", nonce()),
        };
        receipts.read_to_mark(peer, &mut history).await?;
        let mark = receipts.read_to_mark(peer, &mut history).await?;
        if mark.message_annotations.is_none() {
            tracing::warn!(
                "OpenWire consumers get text as a BytesMessage. For a TextMessage, add \
                 `transport.transformer=jms` to the URI of the broker's AMQP connector"
            );
        }
        Ok((receipts, history))
    }

    /// Sends a mark, and reads until it is back. Consumes only what is no receipt.
    async fn read_to_mark(
        &mut self,
        peer: &mut Peer,
        history: &mut History,
    ) -> Result<Amqp, String> {
        let (heard, mark) = (peer.heard().clone(), format!("mark {}", nonce()));
        let link = peer.link(&self.queue).await.map_err(no_queue)?;
        // One that is not persistent could overtake the receipts.
        let sent = link.send(persistent(Value::Text(mark.clone()))).await;
        if let Outcome::Rejected(rejected) = sent.map_err(|error| heard.explain(error))? {
            return Err(reason(rejected.error.as_ref()));
        }
        loop {
            let delivery = self.consumer.recv().await;
            let delivery: Delivery<Body<AmqpAny>> =
                delivery.map_err(|error| heard.explain(error))?;
            let text = match delivery.body() {
                Body::Value(AmqpValue(AmqpAny::String(text))) => text,
                _ => "",
            };
            let receipt = text.split_once(" at ");
            if let Some((Ok(number), place)) =
                receipt.map(|(number, place)| (number.parse(), place))
            {
                history.numbers.insert(number);
                place.clone_into(&mut history.place);
                self.earlier.push((&delivery).into());
                continue;
            }
            let consumed = self.consumer.accept(&delivery).await;
            consumed.map_err(|error| heard.explain(error))?;
            if text == mark {
                return Ok(delivery.into_message());
            }
        }
    }

    pub(crate) async fn store(
        &mut self,
        peer: &mut Peer,
        batch: &Batch<'_>,
        place: &str,
    ) -> Result<(), Failure> {
        let heard = peer.heard().clone();
        self.wait_for_room(batch).await?;
        let transaction = peer.begin(&self.controller).await.map_err(lost)?;
        heard.notes().rejection = None;
        let receipt = persistent(Value::Text(format!("{} at {place}", batch.receipt)));
        let posting = Posting {
            transaction: &transaction,
            peer,
            parked: &mut self.parked,
        };
        let posted = posting.post_all(&batch.records, &self.queue, receipt).await;
        if let Err(Failure::Refused(..)) = posted {
            // The broker would commit the other messages.
            let ended = transaction.rollback().await;
            ended.map_err(|error| lost(heard.explain(error)))?;
            return posted;
        }
        posted?;
        while let Some(delivery) = self.consumer.recv::<Body<AmqpAny>>().now_or_never() {
            let delivery = delivery.map_err(|error| lost(heard.explain(error)))?;
            self.earlier.push(delivery.into());
        }
        for earlier in self.earlier.drain(..) {
            let consumed = transaction.accept(&mut self.consumer, earlier).await;
            consumed.map_err(|error| lost(heard.explain(error)))?;
        }
        #[cfg(feature = "failpoints")]
        if !batch.records.is_empty() {
            triumvir_messages::failpoint::reach("activemq::before-commit");
        }
        let committed = transaction.commit().await;
        committed.map_err(|error| lost(heard.explain(error)))
    }

    /// Refuses a batch for a queue that is still full.
    async fn wait_for_room(&mut self, batch: &Batch<'_>) -> Result<(), Failure> {
        for Record { to, .. } in &batch.records {
            if let Some(answer) = self.parked.get_mut(to) {
                let answer = timeout(ROOM_MAX, answer).await;
                drop(answer.map_err(|_| full(to))?);
                self.parked.remove(to);
            }
        }
        Ok(())
    }
}

/// Adds messages to a transaction.
struct Posting<'a> {
    transaction: &'a Transaction<'a>,
    peer: &'a mut Peer,
    parked: &'a mut HashMap<String, Answer>,
}

impl Posting<'_> {
    /// Sends all messages and the receipt, and then checks each answer.
    async fn post_all(
        mut self,
        records: &[&Record],
        queue: &str,
        receipt: Amqp,
    ) -> Result<(), Failure> {
        let mut answers = Vec::new();
        for record in records {
            answers.push(self.post(&record.to, encode(record, &[])).await?);
        }
        let receipt = self.post(queue, receipt).await?.await;
        // The broker answers in order. What has no answer by now is waiting for room.
        let until = Instant::now() + ROOM_MAX;
        for (index, (record, mut answer)) in records.iter().zip(answers).enumerate() {
            let failure = match timeout_at(until, &mut answer).await {
                Ok(answer) => match self.rejected(answer)? {
                    Some(error) => rejection(record, error),
                    None => continue,
                },
                Err(_) => {
                    self.parked.insert(record.to.clone(), answer);
                    full(&record.to)
                }
            };
            return Err(match failure {
                // The batch itself may have filled the queue.
                Failure::Refused(Blame::Destination(to), why)
                    if records[..index].iter().any(|one| one.to == to) =>
                {
                    Failure::Refused(Blame::Unknown, why)
                }
                failure => failure,
            });
        }
        match self.rejected(receipt)? {
            Some(error) => Err(Failure::Refused(Blame::Unknown, reason(error.as_ref()))),
            None => Ok(()),
        }
    }

    async fn post(&mut self, to: &str, message: Amqp) -> Result<Answer, Failure> {
        let link = self.peer.link(to).await.map_err(|why| why.failure(to))?;
        let message = Sendable::from(message);
        let posted = self.transaction.post_batchable_ref(link, &message).await;
        posted.map_err(|error| lost(self.peer.heard().explain(error)))
    }

    /// `None` if the message is accepted.
    fn rejected(
        &self,
        answer: Result<Outcome, PostError>,
    ) -> Result<Option<Option<Error>>, Failure> {
        let heard = self.peer.heard();
        match answer {
            Ok(Outcome::Accepted(_)) => Ok(None),
            // Classic does not say that a rejection belongs to the transaction.
            Ok(_) | Err(PostError::IllegalDeliveryState) => {
                Ok(Some(heard.notes().rejection.take()))
            }
            Err(error) => Err(lost(heard.explain(error))),
        }
    }
}

fn full(to: &str) -> Failure {
    let why = "the queue has reached its memory limit".to_owned();
    Failure::Refused(Blame::Destination(to.to_owned()), why)
}

pub(crate) fn no_queue(why: NoLink) -> String {
    match why {
        NoLink::Refused(error) => format!(
            "the adapter needs a queue for its receipts: {}",
            describe(&error)
        ),
        NoLink::Lost(why) => why,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_earlier_receipt_shows_that_a_batch_is_absent() {
        let find = |numbers: &[u64]| {
            let numbers = numbers.iter().copied().collect();
            History {
                numbers,
                place: String::new(),
            }
            .find(5)
        };
        assert_eq!(find(&[4, 5]), Found::Stored);
        assert_eq!(find(&[3, 4]), Found::Absent);
        assert!(matches!(find(&[]), Found::Unknown(_)));
        assert!(matches!(find(&[4, 6]), Found::Unknown(_)));
    }
}
