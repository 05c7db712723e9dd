//! The tables in the data folder's database. Messages are written together with the vote. The decision
//! gives them numbers, and they are published in the order of these numbers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use redb::{ReadableTable, TableDefinition, TableHandle as _};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use triumvir_adapter::outbox::ALONE;
use triumvir_participant::{Database, StorageError, TxnId, Write};
use triumvir_storage::existing;
use triumvir_wire::batch_ids::says_batch;

use crate::records::{Limits, Record, Route};
use crate::usage::Size;
use crate::{Mark, part};

/// The messages, as JSON, by transaction and by their number in it.
const CONTENT: TableDefinition<'_, (u128, u32), &str> = TableDefinition::new("messages_content");
/// For those whose part had the field `batch`: the id that follows from the row. Without one, the value is empty, or there is
/// no entry if the id of the transaction says that it is a batch.
const MERGED: TableDefinition<'_, (u128, u32), &str> = TableDefinition::new("messages_merged");
/// The outbox: the keys of the committed messages that the broker has not confirmed.
const OUTBOX: TableDefinition<'_, u64, (u128, u32)> = TableDefinition::new("messages_outbox");
/// The position of the last confirmed message in each store of the broker. No message of the outbox is
/// before it.
const MARKS: TableDefinition<'_, &str, u64> = TableDefinition::new("messages_marks");
/// The known routes: the pattern of each, and the broker's store to which it leads.
const ROUTES: TableDefinition<'_, &str, &str> = TableDefinition::new("messages_routes");
/// The [`Limits`] of the routes that have any, by pattern, as JSON.
const LIMITS: TableDefinition<'_, &str, &str> = TableDefinition::new("messages_limits");
/// The [`LastBatch`], as JSON, under the key [`LAST`].
const BATCH: TableDefinition<'_, &str, &str> = TableDefinition::new("messages_batch");
const LAST: &str = "last";

/// Whether `table` stays when a journal in a database is given up. Those of the messages do: nobody else has them.
#[must_use]
pub fn survives(table: &str) -> bool {
    let messages = [CONTENT.name(), MERGED.name(), OUTBOX.name(), BATCH.name()];
    let others = [MARKS.name(), ROUTES.name(), LIMITS.name(), ALONE];
    messages.contains(&table) || others.contains(&table)
}

/// Maximum size of the messages that are on their way at the same time.
const BATCH_BYTES_MAX: u64 = 4 << 20;

#[derive(Debug)]
pub(crate) struct Journal {
    database: Database,
    participant: String,
    /// The number of the next message in the outbox. Only the writer's thread changes it, so that the
    /// order of the numbers is the order on disk.
    next: Arc<AtomicU64>,
}

/// A message of the outbox.
#[derive(Debug)]
pub(crate) struct Waiting {
    pub(crate) number: u64,
    pub(crate) message: Record,
    pub(crate) size: Size,
    key: (u128, u32),
    /// Whether it has a row in [`MERGED`].
    is_listed: bool,
}

/// The batch that was last given to a broker with receipts.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LastBatch {
    pub(crate) receipt: u64,
    /// The owner, and the place of its receipts.
    pub(crate) place: String,
    /// The first and the last number of each run of members in the outbox. Empty when the batch is no longer in doubt.
    runs: Vec<(u64, u64)>,
    /// The receipt of the last batch with messages that the broker has confirmed. 0 if none is known.
    #[serde(default)]
    pub(crate) confirmed: u64,
}

impl LastBatch {
    /// The batch that follows this one.
    pub(crate) fn next(&self, receipt: u64, place: String, members: &[Waiting]) -> Self {
        let runs = members.chunk_by(|one, next| one.number + 1 == next.number);
        Self {
            receipt,
            confirmed: if place == self.place {
                self.confirmed
            } else {
                0
            },
            place,
            runs: runs
                .map(|run| (run[0].number, run[run.len() - 1].number))
                .collect(),
        }
    }

    pub(crate) fn contains(&self, one: &Waiting) -> bool {
        let mut runs = self.runs.iter();
        runs.any(|(first, last)| (*first..=*last).contains(&one.number))
    }

    /// The same batch, no longer in doubt.
    pub(crate) fn closed(&self) -> Self {
        self.next(self.receipt, self.place.clone(), &[])
    }
}

impl Waiting {
    /// Whether it came in the batch of an application's outbox, whose messages have nothing to do with each other.
    pub(crate) fn is_merged(&self) -> bool {
        self.is_listed || says_batch(self.txn())
    }

    pub(crate) fn txn(&self) -> TxnId {
        TxnId::from_u128(self.key.0)
    }

    /// The id that follows from its transaction, even if the message has that of its row.
    pub(crate) fn id_in_txn(&self, participant: &str) -> String {
        part::id(self.txn(), participant, self.key.1)
    }
}

impl Journal {
    pub(crate) fn open(database: &Database, participant: &str) -> Result<Self, StorageError> {
        let read = database.read()?;
        let last = match existing(&read, OUTBOX)? {
            Some(outbox) => outbox.last()?.map(|(number, _)| number.value()),
            None => None,
        };
        Ok(Self {
            database: database.clone(),
            participant: participant.to_owned(),
            next: Arc::new(AtomicU64::new(last.map_or(0, |last| last + 1))),
        })
    }

    /// The number that the next message in the outbox gets.
    pub(crate) fn end(&self) -> u64 {
        self.next.load(Ordering::Relaxed)
    }

    /// The number of messages in the outbox, and their size in bytes.
    pub(crate) fn outbox_size(&self) -> Result<(u64, u64), StorageError> {
        let read = self.database.read()?;
        let (mut count, mut bytes) = (0, 0);
        if let (Some(outbox), Some(content)) = (existing(&read, OUTBOX)?, existing(&read, CONTENT)?)
        {
            for entry in outbox.iter()? {
                let text = content.get(entry?.1.value())?;
                count += 1;
                bytes += text.map_or(0, |text| Size::of(text.value()).bytes);
            }
        }
        Ok((count, bytes))
    }

    /// The size of the messages of one transaction.
    pub(crate) fn size(&self, txn: TxnId) -> Result<Size, StorageError> {
        let (read, txn) = (self.database.read()?, txn.as_u128());
        let mut size = Size::default();
        if let Some(content) = existing(&read, CONTENT)? {
            for entry in content.range((txn, 0)..=(txn, u32::MAX))? {
                size.add(Size::of(entry?.1.value()));
            }
        }
        Ok(size)
    }

    /// The transactions whose messages are stored, but not in the outbox.
    pub(crate) fn undecided(&self) -> Result<BTreeSet<TxnId>, StorageError> {
        let (committed, mut undecided) = (self.count(usize::MAX)?, BTreeSet::new());
        if let Some(content) = existing(&self.database.read()?, CONTENT)? {
            for entry in content.iter()? {
                let txn = TxnId::from_u128(entry?.0.value().0);
                if !committed.contains_key(&txn) {
                    undecided.insert(txn);
                }
            }
        }
        Ok(undecided)
    }

    /// Stores the messages of a transaction, together with the vote. Only a batch has `ids`.
    pub(crate) fn prepare(
        &self,
        txn: TxnId,
        texts: Vec<String>,
        size: Size,
        ids: Vec<String>,
    ) -> Write {
        let more: usize = ids.iter().map(String::len).sum();
        Write::new(bytes(size).saturating_add(more), move |write| {
            for (number, text) in (1..).zip(&texts) {
                write.insert(CONTENT, (txn.as_u128(), number), text.as_str())?;
            }
            for (number, id) in (1..).zip(&ids) {
                if !id.is_empty() || !says_batch(txn) {
                    write.insert(MERGED, (txn.as_u128(), number), id.as_str())?;
                }
            }
            Ok(())
        })
    }

    /// Puts the messages of a transaction into the outbox.
    pub(crate) fn commit(&self, txn: TxnId, size: Size) -> Write {
        let next = self.next.clone();
        Write::new(64 * size.messages as usize, move |write| {
            for number in 1..=size.messages {
                let place = next.fetch_add(1, Ordering::Relaxed);
                write.insert(OUTBOX, place, (txn.as_u128(), number))?;
            }
            Ok(())
        })
    }

    /// Forgets the messages of an aborted transaction.
    pub(crate) fn abort(&self, txn: TxnId, size: Size) -> Write {
        Write::new(64 * size.messages as usize, move |write| {
            let has_merged = existing(&write.read_earlier()?, MERGED)?.is_some();
            for number in 1..=size.messages {
                write.remove(CONTENT, (txn.as_u128(), number))?;
                if has_merged {
                    write.remove(MERGED, (txn.as_u128(), number))?;
                }
            }
            Ok(())
        })
    }

    /// Removes confirmed messages from the outbox, and replaces the last batch.
    pub(crate) fn confirm(
        &self,
        confirmed: &[Waiting],
        marks: Vec<Mark>,
        batch: Option<&LastBatch>,
    ) -> Write {
        let batch = batch.map(encode);
        let mut highest = BTreeMap::new();
        for Mark { store, position } in marks {
            let last: &mut u64 = highest.entry(store).or_default();
            *last = position.max(*last);
        }
        let keys: Vec<_> = confirmed
            .iter()
            .map(|one| (one.number, one.key, one.is_listed))
            .collect();
        Write::new(64 * keys.len(), move |write| {
            for (number, key, is_listed) in keys {
                write.remove(OUTBOX, number)?;
                write.remove(CONTENT, key)?;
                if is_listed {
                    write.remove(MERGED, key)?;
                }
            }
            for (store, position) in &highest {
                write.insert(MARKS, store.as_str(), *position)?;
            }
            if let Some(batch) = &batch {
                write.insert(BATCH, LAST, batch.as_str())?;
            }
            Ok(())
        })
    }

    /// Remembers a route. The first message that takes it must wait until this is durable. Otherwise, a crash
    /// could leave a published message without a mark before it.
    pub(crate) fn learn(&self, route: Route) -> Write {
        Write::new(route.pattern.len() + 64, move |write| {
            write.insert(ROUTES, route.pattern.as_str(), route.store())?;
            if route.limits == Limits::default() {
                if existing(&write.read_earlier()?, LIMITS)?.is_some() {
                    write.remove(LIMITS, route.pattern.as_str())?;
                }
            } else {
                write.insert(
                    LIMITS,
                    route.pattern.as_str(),
                    encode(&route.limits).as_str(),
                )?;
            }
            for Mark { store, position } in &route.last {
                let is_known = match existing(&write.read_earlier()?, MARKS)? {
                    Some(marks) => marks.get(store.as_str())?.is_some(),
                    None => false,
                };
                if !is_known {
                    write.insert(MARKS, store.as_str(), *position)?;
                }
            }
            Ok(())
        })
    }

    /// The known routes: the pattern of each, the broker's store to which it leads, and its limits.
    pub(crate) fn routes(&self) -> Result<Vec<(String, String, Limits)>, StorageError> {
        let read = self.database.read()?;
        let mut known = Vec::new();
        if let Some(routes) = existing(&read, ROUTES)? {
            for entry in routes.iter()? {
                let (pattern, store) = entry?;
                let limits = decode(&read, LIMITS, pattern.value())?;
                known.push((pattern.value().to_owned(), store.value().to_owned(), limits));
            }
        }
        Ok(known)
    }

    pub(crate) fn last_batch(&self) -> Result<LastBatch, StorageError> {
        decode(&self.database.read()?, BATCH, LAST)
    }

    /// The messages of a batch in doubt.
    pub(crate) fn members(&self, batch: &LastBatch) -> Result<Vec<Waiting>, StorageError> {
        let (read, mut members) = (self.database.read()?, Vec::new());
        let merged = existing(&read, MERGED)?;
        if let (Some(outbox), Some(content)) = (existing(&read, OUTBOX)?, existing(&read, CONTENT)?)
        {
            for (first, last) in &batch.runs {
                for entry in outbox.range(*first..=*last)? {
                    let (place, key) = entry?;
                    members.push(self.read(
                        &content,
                        merged.as_ref(),
                        place.value(),
                        key.value(),
                    )?);
                }
            }
        }
        Ok(members)
    }

    /// The last confirmed message in each store of the broker.
    pub(crate) fn marks(&self) -> Result<Vec<Mark>, StorageError> {
        let read = self.database.read()?;
        let mut marks = Vec::new();
        if let Some(stored) = existing(&read, MARKS)? {
            for entry in stored.iter()? {
                let (store, position) = entry?;
                marks.push(Mark {
                    store: store.value().to_owned(),
                    position: position.value(),
                });
            }
        }
        Ok(marks)
    }

    /// The transaction of the first message in the outbox.
    pub(crate) fn oldest(&self) -> Result<Option<TxnId>, StorageError> {
        let read = self.database.read()?;
        let Some(outbox) = existing(&read, OUTBOX)? else {
            return Ok(None);
        };
        let first = outbox.first()?;
        Ok(first.map(|(_, key)| TxnId::from_u128(key.value().0)))
    }

    /// Up to `max` messages of the outbox, from the number `from` on.
    pub(crate) fn waiting(&self, from: u64, max: usize) -> Result<Vec<Waiting>, StorageError> {
        let read = self.database.read()?;
        let (Some(outbox), Some(content)) = (existing(&read, OUTBOX)?, existing(&read, CONTENT)?)
        else {
            return Ok(Vec::new());
        };
        let merged = existing(&read, MERGED)?;
        let (mut waiting, mut sum) = (Vec::new(), 0);
        for entry in outbox.range(from..)?.take(max) {
            let (place, key) = entry?;
            let one = self.read(&content, merged.as_ref(), place.value(), key.value())?;
            sum += one.size.bytes;
            waiting.push(one);
            if sum > BATCH_BYTES_MAX {
                break;
            }
        }
        Ok(waiting)
    }

    /// The message with this number. `None` if it has left the outbox.
    pub(crate) fn message(&self, number: u64) -> Result<Option<Waiting>, StorageError> {
        let found = self.waiting(number, 1)?.pop();
        Ok(found.filter(|one| one.number == number))
    }

    /// The messages of one transaction in the outbox.
    pub(crate) fn waiting_of(&self, txn: TxnId) -> Result<Vec<Waiting>, StorageError> {
        let read = self.database.read()?;
        let (Some(outbox), Some(content)) = (existing(&read, OUTBOX)?, existing(&read, CONTENT)?)
        else {
            return Ok(Vec::new());
        };
        let (merged, mut waiting) = (existing(&read, MERGED)?, Vec::new());
        for entry in outbox.iter()? {
            let (place, key) = entry?;
            if key.value().0 == txn.as_u128() {
                waiting.push(self.read(&content, merged.as_ref(), place.value(), key.value())?);
            }
        }
        Ok(waiting)
    }

    /// How many messages each transaction has among the first `max` of the outbox.
    pub(crate) fn count(&self, max: usize) -> Result<BTreeMap<TxnId, u32>, StorageError> {
        let (read, mut count) = (self.database.read()?, BTreeMap::new());
        if let Some(outbox) = existing(&read, OUTBOX)? {
            for entry in outbox.iter()?.take(max) {
                *count
                    .entry(TxnId::from_u128(entry?.1.value().0))
                    .or_default() += 1;
            }
        }
        Ok(count)
    }

    /// Reads a message of the outbox.
    fn read(
        &self,
        content: &impl ReadableTable<(u128, u32), &'static str>,
        merged: Option<&impl ReadableTable<(u128, u32), &'static str>>,
        place: u64,
        key: (u128, u32),
    ) -> Result<Waiting, StorageError> {
        let (txn, number) = (TxnId::from_u128(key.0), key.1);
        let corrupted =
            |why: &str| StorageError::Corrupted(format!("message {number} of {txn}: {why}"));
        let text = content.get(key)?;
        let text = text.ok_or_else(|| corrupted("it is missing"))?;
        let message = part::read(text.value(), txn, &self.participant, number);
        let mut message = message.map_err(|why| corrupted(&why))?;
        let listed = merged.map(|table| table.get(key)).transpose()?.flatten();
        if let Some(id) = listed.as_ref().filter(|id| !id.value().is_empty()) {
            id.value().clone_into(&mut message.id);
        }
        Ok(Waiting {
            number: place,
            message,
            size: Size::of(text.value()),
            key,
            is_listed: listed.is_some(),
        })
    }
}

fn bytes(size: Size) -> usize {
    usize::try_from(size.bytes).unwrap_or(usize::MAX)
}

fn encode(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("numbers and text are JSON")
}

/// The value of `key`, or the default.
fn decode<T: DeserializeOwned + Default>(
    read: &redb::ReadTransaction,
    table: TableDefinition<'static, &'static str, &'static str>,
    key: &str,
) -> Result<T, StorageError> {
    let found = existing(read, table)?
        .map(|table| table.get_owned(key))
        .transpose()?;
    let Some(text) = found.flatten() else {
        return Ok(T::default());
    };
    let corrupted = |error| StorageError::Corrupted(format!("{key} in {}: {error}", table.name()));
    serde_json::from_str(text.value()).map_err(corrupted)
}
