//! Publishes to a broker that confirms each message.
//!
//! Until a destination has accepted a message, only one is on its way there. So none overtakes a refused one
//! when that is repeated. The same holds for a key after one of its messages was refused.

use std::collections::HashSet;
use std::convert::Infallible;
use std::sync::Arc;

use super::cursor::key;
use super::{Cursor, Ended, PAUSE_MIN, Publisher, reach};
use crate::journal::Waiting;
use crate::records::{Blame, Broker, Connection, Failure, Record, Value};
use crate::{BrokerError, Mark};

/// How many destinations are known to accept messages.
const ACCEPTING_MAX: usize = 10_000;

/// What one connection knows.
#[derive(Default)]
struct Known {
    /// Ids of messages that the broker has stored, but that are still in the outbox.
    stored: HashSet<String>,
    /// Destinations that have accepted a message, and refused none since then.
    accepting: HashSet<String>,
    /// Destinations with a key whose last message was refused.
    refused_keys: HashSet<(String, Vec<u8>)>,
}

/// What became of some messages.
#[derive(Default)]
struct Published {
    confirmed: Vec<Waiting>,
    marks: Vec<Mark>,
    /// Why the connection is lost. Everything after the last confirmed message is then uncertain.
    lost: Option<String>,
}

impl<B: Broker> Publisher<B> {
    pub(super) async fn singly(
        &mut self,
        connection: &Arc<B::Connection>,
    ) -> Result<Infallible, Ended> {
        let (shared, mut known) = (self.shared.clone(), Known::default());
        self.announce(connection);
        self.cursor = Cursor::default();
        if !shared.inherited.is_empty() || shared.journal.oldest()?.is_some() {
            // The broker may have stored messages whose confirmations were lost.
            let marks = shared.journal.marks()?;
            known.stored = self.search(connection.stored_after(marks)).await?;
        }
        loop {
            let outbox = shared.outbox.lock().await;
            let Some(mut messages) = self.cursor.advance(&shared, shared.config.in_flight_max)?
            else {
                drop(outbox);
                self.wait(connection).await?;
                continue;
            };
            if let Some(first) = known.first_to_wait(&messages) {
                self.cursor.rewind(messages[first].number);
                messages.truncate(first);
            }
            let published = self.publish(connection, &mut known, messages).await;
            if !published.confirmed.is_empty() {
                shared
                    .confirm(published.confirmed, published.marks, None)
                    .await?;
            }
            if let Some(why) = published.lost {
                return Err(Ended::Lost(why));
            }
            self.pause = PAUSE_MIN;
        }
    }

    /// Sends messages, and waits for all confirmations.
    async fn publish(
        &mut self,
        connection: &B::Connection,
        known: &mut Known,
        messages: Vec<Waiting>,
    ) -> Published {
        let mut published = Published::default();
        let (stored, mut messages): (Vec<_>, Vec<_>) = messages
            .into_iter()
            .partition(|one| known.stored.remove(&one.message.id));
        stored
            .iter()
            .for_each(|one| known.accept(&self.cursor, &one.message.to));
        published.confirmed = stored;
        if let Some(name) = connection.duplicate_header() {
            for one in &mut messages {
                let id = Value::Text(one.id_in_txn(&self.shared.participant));
                one.message.headers.insert(name.to_owned(), id);
            }
        }
        let (answers, lost) = match connection.has_transactions() {
            true => (self.commit_all(connection, &messages).await, None),
            false => self.send_all(connection, &messages).await,
        };
        published.lost = lost;
        for (one, answer) in messages.into_iter().zip(answers) {
            match answer {
                Ok(mark) => {
                    published.marks.extend(mark);
                    if let Some(key) = key(&one).filter(|_| !self.cursor.waits(&one)) {
                        known.refused_keys.remove(&key);
                    }
                    known.accept(&self.cursor, &one.message.to);
                    published.confirmed.push(one);
                }
                Err(Failure::Refused(blame, why)) => {
                    known.accepting.remove(&one.message.to);
                    known.refused_keys.extend(key(&one));
                    match blame {
                        Blame::Message(_) => self.cursor.refuse_message(&self.shared, &one, &why),
                        _ => self.cursor.refuse_destination(&self.shared, &one, &why),
                    }
                }
                Err(Failure::Unsure(_, why)) => published.lost = Some(why),
            }
        }
        published
    }

    /// Returns the answers up to the first one that is unsure, and why the others could not be sent.
    async fn send_all(
        &self,
        connection: &B::Connection,
        messages: &[Waiting],
    ) -> (Vec<Result<Option<Mark>, Failure>>, Option<String>) {
        let (mut sent, mut answers, mut lost) = (Vec::new(), Vec::new(), None);
        for one in messages {
            match self.send(connection, &one.message).await {
                Ok(answer) => sent.push(answer),
                Err(error) => {
                    lost = Some(error.to_string());
                    break;
                }
            }
        }
        for answer in sent {
            answers.push(self.patiently(connection, answer).await);
            if let Some(Err(Failure::Unsure(..))) = answers.last() {
                break;
            }
        }
        (answers, lost)
    }

    /// Sends a message, unless another copy has taken over. Returns the future confirmation.
    async fn send(
        &self,
        connection: &B::Connection,
        message: &Record,
    ) -> Result<impl Future<Output = Result<Option<Mark>, Failure>>, BrokerError> {
        self.before_sending().await?;
        let send = async { Ok(connection.send(message).await) };
        self.patiently(connection, send).await
    }

    /// Sends the messages in one transaction of the broker, and each in its own if that is refused. Returns the answers up
    /// to the first one that is unsure.
    async fn commit_all(
        &self,
        connection: &B::Connection,
        messages: &[Waiting],
    ) -> Vec<Result<Option<Mark>, Failure>> {
        let records: Vec<_> = messages.iter().map(|one| &one.message).collect();
        if records.len() > 1 {
            match self.commit(connection, &records).await {
                Ok(()) => return vec![Ok(None); records.len()],
                Err(unsure @ Failure::Unsure(..)) => return vec![Err(unsure)],
                Err(Failure::Refused(..)) => {}
            }
        }
        let (mut answers, mut refused) = (Vec::new(), Vec::<(&Record, Failure)>::new());
        for record in records {
            let behind = refused
                .iter()
                .find(|(first, why)| holds_back(first, why, record));
            if let Some((_, why)) = behind {
                answers.push(Err(why.clone()));
                continue;
            }
            let answer = self.commit(connection, &[record]).await;
            answers.push(answer.clone().map(|()| None));
            match answer {
                Ok(()) => {}
                Err(Failure::Unsure(..)) => break,
                Err(why) => refused.push((record, why)),
            }
        }
        answers
    }

    async fn commit(&self, connection: &B::Connection, records: &[&Record]) -> Result<(), Failure> {
        self.before_sending().await?;
        let stored = connection.send_atomically(records, self.check_lease());
        self.patiently(connection, stored).await
    }

    pub(super) async fn before_sending(&self) -> Result<(), BrokerError> {
        reach("messages::before-lease-checked");
        self.check_lease().await?;
        reach("messages::before-sent");
        Ok(())
    }

    async fn check_lease(&self) -> Result<(), BrokerError> {
        let held = self.shared.lease.check().await;
        held.map_err(|_| BrokerError::Lost("this copy is no longer the holder".to_owned()))
    }
}

/// Whether `later` must not overtake `first`, which the broker has refused.
fn holds_back(first: &Record, why: &Failure, later: &Record) -> bool {
    let is_alone = matches!(why, Failure::Refused(Blame::Message(_), _));
    first.to == later.to && (!is_alone || first.key.is_some() && first.key == later.key)
}

impl Known {
    /// The first of `messages` that must wait for the answer to an earlier one. All later ones wait with it, because
    /// different destinations can lead to one stream or queue.
    fn first_to_wait(&self, messages: &[Waiting]) -> Option<usize> {
        let (mut tried, mut tried_keys) = (HashSet::new(), HashSet::new());
        messages.iter().position(|one| {
            let to = &one.message.to;
            let refused = key(one).filter(|key| self.refused_keys.contains(key));
            (!self.accepting.contains(to) && !tried.insert(to))
                || refused.is_some_and(|key| !tried_keys.insert(key))
        })
    }

    /// Lets later messages for this destination go out together.
    fn accept(&mut self, cursor: &Cursor, to: &str) {
        if !self.accepting.contains(to) && !cursor.is_refused(to) {
            if self.accepting.len() == ACCEPTING_MAX {
                self.accepting.clear();
            }
            self.accepting.insert(to.to_owned());
        }
    }
}
