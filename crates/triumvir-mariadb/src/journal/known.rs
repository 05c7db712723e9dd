//! Which rows of the journal's header are known to exist, so that a write updates them and never inserts them.
//!
//! A dump creates each table before it locks and fills it. The holder writes its header every few seconds, and an insert
//! in between would stop the load with a duplicate key. An update then finds no row, which leaves the same state as a
//! write just before the table was dropped. The holder's next probe notices that the journal was replaced.

use std::collections::HashSet;

use triumvir_participant::tables::{Header, StateRow};

/// The parts and keys of the rows that one connection with the lock has read or written.
#[derive(Debug, Default)]
pub(super) struct KnownRows(HashSet<(String, Vec<u8>)>);

impl KnownRows {
    /// Notes rows that are in the table now. Other parts than those of the header can be large, and are left out.
    pub(super) fn add(&mut self, rows: &[StateRow]) {
        let of_header = rows.iter().filter(|row| is_of_header(row));
        self.0.extend(of_header.map(key));
    }

    /// Call it before the rows are deleted: a write that fails may have taken effect.
    pub(super) fn remove(&mut self, keys: &[(String, Vec<u8>)]) {
        for key in keys {
            self.0.remove(key);
        }
    }

    pub(super) fn contains(&self, row: &StateRow) -> bool {
        is_of_header(row) && self.0.contains(&key(row))
    }
}

fn is_of_header(row: &StateRow) -> bool {
    Header::PARTS.contains(&row.part.as_str())
}

fn key(row: &StateRow) -> (String, Vec<u8>) {
    (row.part.clone(), row.key.clone())
}
