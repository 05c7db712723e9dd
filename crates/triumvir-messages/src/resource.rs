//! The [`Resource`] of a message broker: journals messages, votes, and puts committed messages into the
//! outbox.

use std::cmp::Reverse;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::UNIX_EPOCH;

use parking_lot::Mutex;
use tokio::sync::{self, Notify, watch};
use tokio::task::JoinSet;
use triumvir_adapter::outbox::{BROKER, OTHERS};
use triumvir_participant::{
    BranchId, Config, DataFolder, Decision, Finding, Lease, ParticipantKind, Payload, Prepared,
    Recovered, Refusal, Registered, Resource, ResourceError, StorageError, TxnId, Unfinished,
    Write,
};
use triumvir_wire::batch_ids::says_batch;
use triumvir_wire::document::prepared::is_plain;
use triumvir_wire::limits::RESPONSE_BYTES_MAX;
use triumvir_wire::v1::deliveries_server::{Deliveries, DeliveriesServer};
use triumvir_wire::v1::outbox_server::{Outbox, OutboxServer};

use crate::backlog::Backlog;
use crate::deliveries::Sender;
use crate::findings::Outage;
use crate::inherited::{self, Inherited};
use crate::journal::{Journal, Waiting};
use crate::operators::Operators;
use crate::pauses::Pauses;
use crate::records::{Broker, Connection as _, Owner, Record};
use crate::refused::Refused;
use crate::routes::{NO_DESTINATION, Routes};
use crate::shared::{BoxError, Link, Shared};
use crate::usage::{Size, Usage};
use crate::{Marks, MessagesConfig, part, publisher};

/// Of so many messages in the outbox an operator sees what they wait for.
const LISTED_MAX: usize = 1000;

/// A message broker that takes part in transactions.
#[derive(Debug)]
pub struct Messages<B: Broker> {
    shared: Arc<Shared<B>>,
    /// They end together with this value.
    tasks: Mutex<JoinSet<()>>,
}

/// Why the adapter cannot start. It has not connected yet.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The participant's name cannot be part of a message's id.
    #[error(
        "the name of a message broker must have 1 to 40 lowercase letters, digits and hyphens; \
         {0:?} is not allowed"
    )]
    Name(String),
    /// The data folder cannot be read.
    #[error(transparent)]
    Folder(#[from] StorageError),
}

impl<B: Broker> Messages<B> {
    /// The adapter of `broker` for the participant that owns `folder`. It connects when the cluster has
    /// registered the participant.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub fn open(
        participant: &Config,
        folder: &DataFolder,
        config: MessagesConfig,
        broker: B,
    ) -> Result<Self, StartError> {
        let name = &participant.name;
        if !is_plain(name) {
            return Err(StartError::Name(name.clone()));
        }
        let journal = Journal::open(folder.database(), name)?;
        let (waiting, bytes) = journal.outbox_size()?;
        if waiting > 0 {
            tracing::info!(waiting, "committed messages are still to be published");
        }
        metrics::gauge!("triumvir_messages_broker_up").set(0.0);
        metrics::gauge!("triumvir_messages_refused").set(0.0);
        metrics::counter!("triumvir_messages_published_total").increment(0);
        let marks = (folder.journal().has_tables()).then(|| Marks::load(folder.database()));
        let shared = Shared {
            broker,
            settings: participant.clone(),
            cluster: OnceLock::new(),
            marks: marks.transpose()?,
            is_drained: AtomicBool::new(false),
            backlog: Backlog::default(),
            pauses: Pauses::default(),
            usage: Usage::new(config.outbox_bytes_max, waiting, bytes),
            config,
            participant: name.clone(),
            routes: Routes::restore(journal.routes()?),
            journal,
            lease: Lease::new(folder),
            inherited: Inherited::default(),
            outbox: sync::Mutex::default(),
            refused: Refused::default(),
            has_dropped: AtomicBool::new(false),
            outage: Outage::default(),
            link: watch::Sender::new(Link::Starting),
            committed: Notify::new(),
            writes: OnceLock::new(),
        };
        Ok(Self {
            shared: Arc::new(shared),
            tasks: Mutex::default(),
        })
    }

    /// The services for operators and for the relays of outboxes. Pass them to
    /// [`Builder::serve`](triumvir_participant::Builder::serve).
    #[doc(hidden)]
    #[must_use]
    pub fn services(
        &self,
    ) -> (
        OutboxServer<impl Outbox + use<B>>,
        DeliveriesServer<impl Deliveries + use<B>>,
    ) {
        let deliveries = DeliveriesServer::new(Sender::new(self.shared.clone()));
        (
            OutboxServer::new(Operators(self.shared.clone())),
            deliveries.max_decoding_message_size(RESPONSE_BYTES_MAX),
        )
    }

    /// Finds the undecided messages that belong to none of the `live` branches.
    fn find_inherited(&self, live: &[Recovered]) -> Result<(), BoxError> {
        let shared = &self.shared;
        let mut txns = shared.journal.undecided()?;
        for Recovered { branch, .. } in live {
            txns.remove(&branch.txn);
        }
        if !txns.is_empty() {
            shared.cluster()?;
        }
        for txn in txns {
            shared.usage.recover(txn, shared.journal.size(txn)?);
            shared.inherited.add(txn);
        }
        Ok(())
    }
}

impl<B: Broker> Shared<B> {
    /// Checks the messages of a part. Returns their JSON documents, their size, and the ids that [`part::split`] gives.
    async fn check(
        &self,
        txn: TxnId,
        payload: &[u8],
    ) -> Result<(Vec<String>, Size, Vec<String>), Refusal> {
        if self.inherited.contains(txn) {
            let detail = "a former journal has voted on this transaction";
            return Err(Refusal::new("interrupted", detail).retryable());
        }
        let (texts, ids) = part::split(payload, &self.participant)?;
        let is_batch = !ids.is_empty();
        let (mut messages, mut size) = (Vec::new(), Size::default());
        for (number, text) in (1..).zip(&texts) {
            let message = part::read(text, txn, &self.participant, number);
            let malformed = |why| part::blame(part::malformed(why), Some(number), is_batch);
            let message = message.map_err(malformed)?;
            self.broker.check(&message).map_err(malformed)?;
            messages.push(message);
            size.add(Size::of(text));
        }
        messages.sort_by_cached_key(|message| (message.to.clone(), Reverse(message.bytes())));
        let destinations: Vec<_> = messages.chunk_by(|one, next| one.to == next.to).collect();
        for messages in destinations {
            self.check_share(&messages[0])?;
            match self.check_route(messages).await {
                Err(refusal) if refusal.code == NO_DESTINATION && texts.len() > 1 => {
                    let named = self.first_refused(txn, &texts, &messages[0].to).await;
                    let (number, own) = named.unzip();
                    return Err(part::blame(own.unwrap_or(refusal), number, is_batch));
                }
                checked => checked.map_err(|refusal| part::blame(refusal, None, is_batch))?,
            }
        }
        Ok((texts.into_iter().map(str::to_owned).collect(), size, ids))
    }

    /// A receiver may use only as much room as is still free. So one that is down always leaves room for the others.
    fn check_share(&self, Record { to, .. }: &Record) -> Result<(), Refusal> {
        let is_shared = matches!(&*self.link.borrow(), Link::Up(one) if one.receivers() > 1);
        let free = (self.config.outbox_bytes_max).saturating_sub(self.usage.current().1);
        match self.backlog.bytes(to) {
            bytes if is_shared && bytes > free => {
                let detail = format!(
                    "the messages that wait for {to} occupy {bytes} bytes, and the other {free} are kept for other receivers"
                );
                Err(Refusal::new("outbox-full", detail).retryable())
            }
            _ => Ok(()),
        }
    }

    async fn mark(&self, key: &'static str) {
        if let (Some(marks), Some(writes)) = (&self.marks, self.writes.get()) {
            marks.set(key, true, writes).await;
        }
    }

    /// Names the first message that `to` refuses. Otherwise the relay of an outbox would need many aborts to find it.
    async fn first_refused(&self, txn: TxnId, texts: &[&str], to: &str) -> Option<(u32, Refusal)> {
        for (number, text) in (1..).zip(texts) {
            let message = part::read(text, txn, &self.participant, number).ok()?;
            if message.to == to
                && let Err(Refusal { code, detail, .. }) = self.check_route(&[message]).await
            {
                return (code == NO_DESTINATION)
                    .then(|| (number, Refusal::new(NO_DESTINATION, detail)));
            }
        }
        None
    }
}

impl<B: Broker> Resource for Messages<B> {
    fn undoes_unvoted(&self) -> bool {
        true
    }

    /// A client that waits for the applied commit waits for this participant, too. The messages of its next
    /// transaction then follow those of this one.
    fn kind(&self) -> ParticipantKind {
        ParticipantKind {
            name: B::KIND.into(),
            awaited: true,
            prepare: "".into(),
        }
    }

    /// Starts to publish. Not earlier, because the data folder could be an old copy, whose messages are published
    /// already.
    fn registered(&self, registered: Registered) {
        if self.shared.writes.set(registered.writes).is_ok() {
            let mut tasks = self.tasks.lock();
            let participant = self.shared.participant.clone();
            let since = registered.name_since.duration_since(UNIX_EPOCH);
            let owner = Owner {
                id: format!(
                    "triumvir.{participant}.{}",
                    since.unwrap_or_default().as_millis()
                ),
                participant,
                routes: Vec::new(),
            };
            tasks.spawn(publisher::run(self.shared.clone(), owner));
            tasks.spawn(publisher::measure(self.shared.clone()));
            let shared = self.shared.clone();
            tasks.spawn(async move { shared.mark(BROKER).await });
            if let Some(cluster) = self
                .shared
                .cluster
                .get()
                .filter(|_| !self.shared.inherited.is_empty())
            {
                tasks.spawn(inherited::end_all(self.shared.clone(), cluster.clone()));
            }
        }
    }

    fn drained(&self, drained: bool) {
        self.shared.is_drained.store(drained, Ordering::Relaxed);
    }

    fn findings(&self) -> Vec<Finding> {
        self.shared.findings()
    }

    async fn unfinished(&self) -> Vec<Unfinished> {
        let refused = self.shared.refused.all();
        let mut waiting = match self.shared.journal.count(LISTED_MAX) {
            Ok(waiting) => waiting,
            Err(error) => {
                return vec![Unfinished {
                    txn: None,
                    waits_for: format!("the data directory: {error}"),
                    for_a_person: false,
                }];
            }
        };
        waiting.retain(|txn, _| !refused.contains_key(txn));
        let waiting = waiting.into_iter().map(|(txn, count)| Unfinished {
            txn: Some(txn),
            waits_for: format!("the broker: {count} committed messages are not published yet"),
            for_a_person: false,
        });
        let refused = refused.into_iter().map(|(txn, waits_for)| Unfinished {
            txn: Some(txn),
            waits_for,
            for_a_person: true,
        });
        let inherited = self.shared.inherited.unfinished();
        waiting.chain(refused).chain(inherited).collect()
    }

    async fn settle(&self, txn: TxnId, ended: Decision) -> bool {
        match self.shared.inherited.contains(txn) {
            true => self.shared.end_inherited(txn, ended).await,
            false => self.shared.settle(txn, ended).await,
        }
    }

    fn is_in_open_batch(&self, txn: TxnId) -> bool {
        let journal = &self.shared.journal;
        let left = journal.waiting_of(txn).unwrap_or_default();
        journal
            .last_batch()
            .is_ok_and(|open| left.iter().any(|one| open.contains(one)))
    }

    fn settles_in_parts(&self, txn: TxnId) -> bool {
        let left = self.shared.journal.waiting_of(txn).unwrap_or_default();
        left.iter().any(Waiting::is_merged)
    }

    async fn recover(&self, live: Vec<Recovered>) -> Result<Option<Write>, ResourceError> {
        if self.shared.marks.is_some() {
            self.find_inherited(&live).map_err(ResourceError::new)?;
        }
        for Recovered { branch, .. } in live {
            let size = self.shared.journal.size(branch.txn);
            let size = size.map_err(ResourceError::new)?;
            if size.messages == 0 {
                let lost = format!("the messages of {} are missing", branch.txn);
                return Err(ResourceError::new(lost));
            }
            self.shared.usage.recover(branch.txn, size);
        }
        Ok(None)
    }

    async fn prepare(&self, branch: BranchId, work: Payload) -> Result<Prepared, Refusal> {
        let (texts, size, ids) = self.shared.check(branch.txn, &work).await?;
        if ids.is_empty() && !says_batch(branch.txn) {
            self.shared.mark(OTHERS).await;
        }
        self.shared.usage.reserve(branch.txn, size)?;
        Ok(Prepared::Yes {
            results: Payload::from([]),
            write: Some(self.shared.journal.prepare(branch.txn, texts, size, ids)),
        })
    }

    async fn commit(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        let Some(size) = self.shared.usage.commit(txn) else {
            return Ok(None);
        };
        let shared = self.shared.clone();
        let write = self.shared.journal.commit(txn, size);
        Ok(Some(
            write.on_durable(move || shared.committed.notify_one()),
        ))
    }

    async fn abort(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        let size = self.shared.usage.abort(txn);
        Ok(size.map(|size| self.shared.journal.abort(txn, size)))
    }
}
