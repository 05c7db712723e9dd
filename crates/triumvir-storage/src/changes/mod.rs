//! What a batch has changed, as one small record, and the log of these records.
//!
//! A force of the database writes all pages that the batch has changed, and a small change touches many. So most batches
//! force only their record, and reach the database in memory later. From time to time, the database itself is
//! forced, and the log starts over. After a crash, recovery applies the records again.

mod log;
#[cfg(test)]
mod tests;

use std::collections::HashSet;

use redb::WriteTransaction;

pub(crate) use self::log::{ChangeLog, Start};
use crate::error::StorageError;
use crate::remote::{self, Row};
use crate::rows::{self, Rows};

/// The changes of one or more batches, in order.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    bytes: Vec<u8>,
}

/// What is done with a key of a table, and with a value or another key. Records contain the numbers.
#[derive(Clone, Copy)]
pub(crate) enum Action {
    Insert = 0,
    Remove = 1,
    RemoveRange = 2,
}

impl Action {
    fn from_number(number: u8) -> Option<Self> {
        let all = [Self::Insert, Self::Remove, Self::RemoveRange];
        all.into_iter().find(|action| *action as u8 == number)
    }

    pub(crate) fn run(
        self,
        rows: &mut dyn Rows,
        key: &[u8],
        value: &[u8],
    ) -> Result<(), StorageError> {
        match self {
            Self::Insert => rows.insert(key, value),
            Self::Remove => rows.remove(key),
            Self::RemoveRange => rows.remove_range(key, value),
        }
    }
}

impl Changes {
    pub(crate) fn size_bytes(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) fn extend(&mut self, later: &Self) {
        self.bytes.extend(&later.bytes);
    }

    pub(crate) fn apply(&self, transaction: &WriteTransaction) -> Result<(), StorageError> {
        apply(transaction, &self.bytes)
    }

    /// The changes, in order.
    pub(crate) fn rows<'r>(&'r self) -> Result<Vec<Row<'r>>, StorageError> {
        let mut rest = &self.bytes[..];
        let row = |change: Change<'r>| {
            let value = match change.action {
                Action::Insert => Some(change.value),
                Action::Remove => None,
                Action::RemoveRange => return Err(remote::unsupported()),
            };
            Ok(Row {
                table: change.table,
                kind: change.kind,
                key: change.key,
                value,
            })
        };
        std::iter::from_fn(|| take_change(&mut rest))
            .map(row)
            .collect()
    }

    /// The changes that lead to `rows`.
    pub(crate) fn of<'r>(rows: impl IntoIterator<Item = Row<'r>>) -> Self {
        let mut changes = Self::default();
        for row in rows {
            let action = row.value.map_or(Action::Remove, |_| Action::Insert);
            let value = row.value.unwrap_or_default();
            changes.push(action, row.kind, row.table, row.key, value);
        }
        changes
    }

    pub(crate) fn push(&mut self, action: Action, kind: u8, table: &str, key: &[u8], value: &[u8]) {
        self.bytes.extend([action as u8, kind]);
        for part in [table.as_bytes(), key, value] {
            // A part with 4 GiB would not fit into any record.
            let len = u32::try_from(part.len()).unwrap_or(u32::MAX);
            self.bytes.extend(len.to_le_bytes());
            self.bytes.extend(part);
        }
    }
}

/// One change in a record.
struct Change<'r> {
    action: Action,
    kind: u8,
    table: &'r str,
    key: &'r [u8],
    value: &'r [u8],
}

/// Applies the changes of a record.
fn apply(transaction: &WriteTransaction, mut record: &[u8]) -> Result<(), StorageError> {
    let unknown = || StorageError::Corrupted("its log of changes is malformed".to_owned());
    let mut changes = Vec::new();
    while !record.is_empty() {
        changes.push(take_change(&mut record).ok_or_else(unknown)?);
    }
    // A transaction changes the same keys in each of its steps. Only the last change counts.
    let mut keys = HashSet::with_capacity(changes.len());
    changes.reverse();
    changes.retain(|one| {
        matches!(one.action, Action::RemoveRange) || keys.insert((one.table, one.key))
    });
    changes.reverse();
    // To open a table takes as long as to change it.
    changes.sort_by_key(|one| one.table);
    for same in changes.chunk_by(|one, next| (one.table, one.kind) == (next.table, next.kind)) {
        let mut rows =
            rows::open_kind(transaction, same[0].kind, same[0].table).ok_or_else(unknown)??;
        for change in same {
            change.action.run(&mut *rows, change.key, change.value)?;
        }
    }
    Ok(())
}

fn take_change<'r>(record: &mut &'r [u8]) -> Option<Change<'r>> {
    let ([action, kind], rest) = record.split_first_chunk()?;
    *record = rest;
    Some(Change {
        action: Action::from_number(*action)?,
        kind: *kind,
        table: std::str::from_utf8(take_part(record)?).ok()?,
        key: take_part(record)?,
        value: take_part(record)?,
    })
}

fn take_part<'r>(record: &mut &'r [u8]) -> Option<&'r [u8]> {
    let (len, rest) = record.split_first_chunk()?;
    let len = usize::try_from(u32::from_le_bytes(*len)).ok()?;
    let (part, rest) = rest.split_at_checked(len)?;
    *record = rest;
    Some(part)
}
