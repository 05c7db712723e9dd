//! Open tables of any type, whose keys and values are in the bytes that redb stores.

use std::any::TypeId;

use redb::{Key, Table, TableDefinition, Value, WriteTransaction};

use crate::error::StorageError;

/// An open table.
pub(crate) trait Rows {
    fn insert(&mut self, key: &[u8], value: &[u8]) -> Result<(), StorageError>;
    fn remove(&mut self, key: &[u8]) -> Result<(), StorageError>;
    /// Removes the keys from `first` to `last`, both included.
    fn remove_range(&mut self, first: &[u8], last: &[u8]) -> Result<(), StorageError>;
}

impl<K: Key, V: Value> Rows for Table<'_, K, V> {
    fn insert(&mut self, key: &[u8], value: &[u8]) -> Result<(), StorageError> {
        Table::insert(self, K::from_bytes(key), V::from_bytes(value))?;
        Ok(())
    }

    fn remove(&mut self, key: &[u8]) -> Result<(), StorageError> {
        Table::remove(self, K::from_bytes(key))?;
        Ok(())
    }

    fn remove_range(&mut self, first: &[u8], last: &[u8]) -> Result<(), StorageError> {
        let range = K::from_bytes(first)..=K::from_bytes(last);
        self.retain_in(range, |_, _| false)?;
        Ok(())
    }
}

/// Opens the table with this name, and creates it if it is missing.
fn open<'t, K: Key + 'static, V: Value + 'static>(
    transaction: &'t WriteTransaction,
    name: &str,
) -> Result<Box<dyn Rows + 't>, StorageError> {
    let table = TableDefinition::<K, V>::new(name);
    Ok(Box::new(transaction.open_table(table)?))
}

type Open = for<'t> fn(&'t WriteTransaction, &str) -> Result<Box<dyn Rows + 't>, StorageError>;

/// The types of keys and values whose changes can be recorded. Records contain the places in this list, so only append
/// to it.
macro_rules! kinds {
    ($(($key:ty, $value:ty),)*) => {
        const KINDS: &[(fn() -> TypeId, Open)] = &[
            $((TypeId::of::<($key, $value)>, open::<$key, $value>),)*
        ];
    };
}

kinds![
    ((), &'static str),
    ((), &'static [u8]),
    ((), (u64, u32, u64)),
    (u32, &'static [u8]),
    (u64, u64),
    (u64, (u128, u32)),
    (u128, ()),
    (u128, &'static [u8]),
    (&'static str, u64),
    (&'static str, u128),
    (&'static str, &'static str),
    (&'static str, &'static [u8]),
    (&'static [u8], &'static [u8]),
    ((u32, u64), &'static [u8]),
    ((u32, &'static str), &'static [u8]),
    ((u128, u32), &'static str),
];

/// The place of these types in the list. `None` if their changes cannot be recorded.
pub(crate) fn kind<K: Key + 'static, V: Value + 'static>() -> Option<u8> {
    let types = TypeId::of::<(K, V)>();
    let place = KINDS.iter().position(|(known, _)| known() == types)?;
    u8::try_from(place).ok()
}

/// Opens a table of this kind. `None` if a later version has added the kind.
pub(crate) fn open_kind<'t>(
    transaction: &'t WriteTransaction,
    kind: u8,
    name: &str,
) -> Option<Result<Box<dyn Rows + 't>, StorageError>> {
    let (_, open) = KINDS.get(usize::from(kind))?;
    Some(open(transaction, name))
}
