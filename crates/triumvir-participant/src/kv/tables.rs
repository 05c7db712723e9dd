//! The tables of the embedded key-value resource: the committed values, and the *intents* of
//! branches that have voted and have not ended. An intent contains the changes and the locks of a
//! branch. The functions here neither take nor check locks.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use redb::{ReadableTable, TableDefinition};
use triumvir_kv::{Changes, Intent, Key, Value};
use triumvir_protocol::TxnId;
use triumvir_storage::{Database, ReadTransaction, StorageError, WriteBatch, existing};

use super::messages::{decode_intent, decode_value, encode_value};

const VALUES: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("kv_values");
const INTENTS: TableDefinition<'_, u128, &[u8]> = TableDefinition::new("kv_intents");

/// Whether a key-value store has ever written into this database.
pub(super) fn exist(read: &ReadTransaction) -> Result<bool, StorageError> {
    Ok(existing(read, VALUES)?.is_some() || existing(read, INTENTS)?.is_some())
}

/// The committed value of `key`.
pub(super) fn value(read: &ReadTransaction, key: &Key) -> Result<Option<Value>, StorageError> {
    let Some(table) = existing(read, VALUES)? else {
        return Ok(None);
    };
    let stored = table.get(key.as_bytes())?;
    stored
        .map(|bytes| decode(key.as_bytes(), bytes.value()))
        .transpose()
}

/// Calls `visit` for every committed entry whose key starts with `prefix`, in key order, until
/// it returns `Break`.
pub(super) fn scan(
    read: &ReadTransaction,
    prefix: &[u8],
    mut visit: impl FnMut(Key, Value) -> ControlFlow<()>,
) -> Result<(), StorageError> {
    let Some(table) = existing(read, VALUES)? else {
        return Ok(());
    };
    for entry in table.range(prefix..)? {
        let (key, bytes) = entry?;
        if !key.value().starts_with(prefix) {
            break;
        }
        let value = decode(key.value(), bytes.value())?;
        if visit(Key::from(key.value()), value).is_break() {
            break;
        }
    }
    Ok(())
}

/// All stored intents.
pub(super) fn intents(database: &Database) -> Result<BTreeMap<TxnId, Intent>, StorageError> {
    let read = database.read()?;
    let Some(table) = existing(&read, INTENTS)? else {
        return Ok(BTreeMap::new());
    };
    let mut intents = BTreeMap::new();
    for entry in table.iter()? {
        let (txn, bytes) = entry?;
        let txn = TxnId::from_u128(txn.value());
        let intent = decode_intent(bytes.value())
            .map_err(|error| StorageError::Corrupted(format!("the intent of {txn}: {error}")))?;
        intents.insert(txn, intent);
    }
    Ok(intents)
}

/// Stores the encoded intent of a branch that votes.
pub(super) fn put_intent(
    write: &mut WriteBatch<'_>,
    txn: TxnId,
    intent: &[u8],
) -> Result<(), StorageError> {
    write.insert(INTENTS, txn.as_u128(), intent)
}

/// Deletes the intent of a branch that has ended, if there is one.
pub(super) fn remove_intent(write: &mut WriteBatch<'_>, txn: TxnId) -> Result<(), StorageError> {
    write.remove(INTENTS, txn.as_u128())
}

/// Stores the changes of a committed branch.
pub(super) fn apply(write: &mut WriteBatch<'_>, changes: &Changes) -> Result<(), StorageError> {
    for (key, value) in changes.iter() {
        match value {
            Some(value) => write.insert(VALUES, key.as_bytes(), &*encode_value(value))?,
            None => write.remove(VALUES, key.as_bytes())?,
        }
    }
    Ok(())
}

fn decode(key: &[u8], bytes: &[u8]) -> Result<Value, StorageError> {
    decode_value(bytes).map_err(|error| {
        StorageError::Corrupted(format!("the value of {}: {error}", Key::from(key)))
    })
}

#[cfg(test)]
mod tests {
    use triumvir_storage::{Limits, Options, Writer};

    use super::*;

    #[test]
    fn changes_are_read_back_in_key_order() {
        let directory = tempfile::tempdir().unwrap();
        let database = Database::open(directory.path(), &Options::default()).unwrap();
        let writer = Writer::start(&database, Limits::default());
        let change = |key: &str, value: Option<i64>| (Key::from(key), value.map(Value::from));
        let changes = [
            change("b/2", Some(2)),
            change("b/1", Some(1)),
            change("c", Some(3)),
        ];
        let (changes, removal) = (
            changes.into_iter().collect(),
            [change("c", None)].into_iter().collect(),
        );
        writer.submit_lazy(0, move |write| {
            apply(write, &changes)?;
            apply(write, &removal)?;
            remove_intent(write, TxnId::from_u128(1))
        });
        writer.shutdown();

        let read = database.read().unwrap();
        assert_eq!(value(&read, &"b/2".into()).unwrap(), Some(Value::from(2)));
        assert_eq!(value(&read, &"c".into()).unwrap(), None);
        let mut found = Vec::new();
        scan(&read, b"b/", |key, value| {
            found.push((key, value));
            ControlFlow::Continue(())
        })
        .unwrap();
        let expected =
            [("b/1", 1), ("b/2", 2)].map(|(key, value)| (Key::from(key), Value::from(value)));
        assert_eq!(found, expected);
        assert!(intents(&database).unwrap().is_empty());
    }
}
