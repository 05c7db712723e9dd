//! The batches that have not been cleared away. From its vote on, a batch is in the journal, too.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use redb::{ReadableTable as _, TableDefinition, TableHandle as _};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use triumvir_adapter::outbox::{ALONE, CLAIMS};
use triumvir_participant::{Database, StorageError, TxnId, Write};
use triumvir_storage::existing;

use crate::table::{Created, Row};

/// Each [`Batch`] as JSON, by transaction.
const BATCHES: TableDefinition<'_, u128, &[u8]> = TableDefinition::new("outbox_batches");

/// Whether `table` stays when a journal is given up. Without batches and claims, rows would be delivered again.
#[must_use]
pub fn survives(table: &str) -> bool {
    [BATCHES.name(), CLAIMS, ALONE].contains(&table)
}

/// Rows that one transaction delivers.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Batch {
    pub(crate) at: String,
    pub(crate) ids: Vec<i64>,
    /// When each of them was created. Empty in a batch of revision ebf3a2f2.
    #[serde(default)]
    created: Vec<i64>,
    /// The latest of these times, which is all that revision ebf3a2f2 knows.
    newest: i64,
    pub(crate) stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Stage {
    /// The relay of this term asks for its commit. Only in memory.
    Proposed,
    /// It has the vote YES.
    Voted,
    /// It had that vote in a journal that was given up, so no decision comes. Only in memory.
    Inherited,
    /// Its rows are to be deleted.
    Committed,
    /// They are deleted, and the destination has applied it. It leaves the journal with the next write. Only in memory.
    Spent,
}

impl Batch {
    pub(crate) fn of<'a>(at: &str, rows: impl Iterator<Item = &'a Row> + Clone) -> Self {
        Self {
            at: at.to_owned(),
            ids: rows.clone().map(|row| row.id).collect(),
            created: rows.clone().map(|row| row.created).collect(),
            newest: rows.map(|row| row.created).max().unwrap_or_default(),
            stage: Stage::Proposed,
        }
    }

    pub(crate) fn created(&self) -> Created<'_> {
        match self.created.len() == self.ids.len() {
            true => Created::Exactly(&self.created),
            false => Created::Until(self.newest),
        }
    }

    fn json(&self, stage: Stage) -> Vec<u8> {
        let batch = Self {
            stage,
            ..self.clone()
        };
        serde_json::json!(batch).to_string().into_bytes()
    }
}

#[derive(Debug)]
pub(crate) struct Batches {
    known: Mutex<BTreeMap<TxnId, Batch>>,
    /// A batch with a vote has ended.
    pub(crate) ended: Notify,
}

impl Batches {
    pub(crate) fn load(database: &Database) -> Result<Self, StorageError> {
        let (read, mut known) = (database.read()?, BTreeMap::new());
        if let Some(table) = existing(&read, BATCHES)? {
            for entry in table.iter()? {
                let (txn, json) = entry?;
                let batch = serde_json::from_slice(json.value()).map_err(|error| {
                    StorageError::Corrupted(format!("a batch of the outbox: {error}"))
                })?;
                known.insert(TxnId::from_u128(txn.value()), batch);
            }
        }
        Ok(Self {
            known: Mutex::new(known),
            ended: Notify::new(),
        })
    }

    /// Notes which batches have no branch any more.
    pub(crate) fn recover(&self, is_live: impl Fn(TxnId) -> bool) {
        for (txn, batch) in self.lock().iter_mut() {
            if batch.stage == Stage::Voted && !is_live(*txn) {
                batch.stage = Stage::Inherited;
            }
        }
    }

    pub(crate) fn has_vote(&self, txn: TxnId) -> bool {
        self.lock().get(&txn).map(|batch| batch.stage) == Some(Stage::Voted)
    }

    /// The destinations that have a batch.
    pub(crate) fn destinations(&self) -> Vec<String> {
        self.lock().values().map(|one| one.at.clone()).collect()
    }

    /// A batch for `at` that is not spent.
    pub(crate) fn unfinished(&self, at: &str) -> Option<(TxnId, Batch)> {
        let known = self.lock();
        let mut own = known.iter();
        let own = own.find(|(_, batch)| batch.at == at && batch.stage != Stage::Spent);
        own.map(|(txn, batch)| (*txn, batch.clone()))
    }

    pub(crate) fn propose(&self, txn: TxnId, batch: Batch) {
        self.lock().insert(txn, batch);
    }

    /// From now on, `txn` cannot get the vote YES.
    pub(crate) fn withdraw(&self, txn: TxnId) {
        let mut known = self.lock();
        known.retain(|own, batch| *own != txn || batch.stage != Stage::Proposed);
    }

    pub(crate) fn set(&self, txn: TxnId, stage: Stage) {
        if let Some(batch) = self.lock().get_mut(&txn) {
            batch.stage = stage;
        }
    }

    /// The write that belongs to the vote YES. `None` unless `txn` is proposed.
    pub(crate) fn vote(&self, txn: TxnId) -> Option<Write> {
        let mut known = self.lock();
        let batch = known.get_mut(&txn);
        let batch = batch.filter(|batch| batch.stage == Stage::Proposed)?;
        batch.stage = Stage::Voted;
        let (json, spent) = (batch.json(Stage::Voted), take_spent(&mut known));
        Some(Write::new(json.len() + 64, move |write| {
            for txn in spent {
                write.remove(BATCHES, txn.as_u128())?;
            }
            write.insert(BATCHES, txn.as_u128(), &*json)
        }))
    }

    /// The write that belongs to the commit. The relay learns of it when it is durable.
    pub(crate) fn commit(self: &Arc<Self>, txn: TxnId) -> Option<Write> {
        let (json, this) = (self.lock().get(&txn)?.json(Stage::Committed), self.clone());
        let write = Write::new(json.len() + 32, move |write| {
            write.insert(BATCHES, txn.as_u128(), &*json)
        });
        Some(write.on_durable(move || {
            this.set(txn, Stage::Committed);
            this.ended.notify_waiters();
        }))
    }

    /// The write that belongs to the abort. It precedes that of any later vote.
    pub(crate) fn abort(&self, txn: TxnId) -> Write {
        self.lock().remove(&txn);
        self.ended.notify_waiters();
        Write::new(32, move |write| write.remove(BATCHES, txn.as_u128()))
    }

    /// The write that removes the spent batches, if there are any.
    pub(crate) fn clear(&self) -> Option<Write> {
        let spent = Some(take_spent(&mut self.lock())).filter(|spent| !spent.is_empty())?;
        Some(Write::new(32 * spent.len(), move |write| {
            let mut spent = spent.into_iter();
            spent.try_for_each(|txn| write.remove(BATCHES, txn.as_u128()))
        }))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<TxnId, Batch>> {
        self.known.lock()
    }
}

fn take_spent(known: &mut BTreeMap<TxnId, Batch>) -> Vec<TxnId> {
    let spent = known
        .iter()
        .filter(|(_, batch)| batch.stage == Stage::Spent);
    let spent = spent.map(|(txn, _)| *txn).collect();
    known.retain(|_, batch| batch.stage != Stage::Spent);
    spent
}
