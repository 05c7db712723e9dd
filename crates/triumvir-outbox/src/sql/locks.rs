//! Finds the rows that an open transaction has locked, without waiting for them.

use std::collections::BTreeSet;

use triumvir_adapter::database::{Dialect, Queries};

use super::{SqlTable, number};
use crate::table::{Answer, IDS_MAX, State};

impl<Q: Queries> SqlTable<Q> {
    pub(super) async fn locked_rows(
        &self,
        at: &str,
        state: State,
        ids: &[i64],
    ) -> Answer<BTreeSet<i64>> {
        let mut locked = BTreeSet::new();
        for some in ids.chunks(IDS_MAX) {
            locked.extend(match (self.skipped(at, state, some).await, Q::DIALECT) {
                (Err(_), Dialect::Mysql) => self.refused(at, state, some).await?,
                (skipped, _) => skipped?,
            });
        }
        Ok(locked)
    }

    /// The rows that SKIP LOCKED leaves out.
    async fn skipped(&self, at: &str, state: State, ids: &[i64]) -> Answer<BTreeSet<i64>> {
        let (table, these) = (Self::WORDS.by_id, Self::these(at, &[state], ids));
        let rows = format!("from {table} where {these}");
        let queries = format!("select id, 0 {rows}; select id, 1 {rows} for update skip locked");
        let mut locked = BTreeSet::new();
        for row in self.query(&queries).await? {
            match number::<u8>(&row, 1)? {
                0 => locked.insert(number(&row, 0)?),
                _ => locked.remove(&number(&row, 0)?),
            };
        }
        Ok(locked)
    }

    /// The rows that NOWAIT refuses, because MariaDB 10.5 has no SKIP LOCKED. A refusal names no row, so its rows are halved.
    async fn refused(&self, at: &str, state: State, ids: &[i64]) -> Answer<BTreeSet<i64>> {
        let table = Self::WORDS.by_id;
        let lock = |rows: &str| format!("select id from {table} where {rows} for update nowait");
        let (mut locked, mut open) = (BTreeSet::new(), vec![ids]);
        while let Some(some) = open.pop() {
            let these = Self::these(at, &[state], some);
            if self.query(&lock(&these)).await.is_ok() {
                continue;
            }
            // A lost server or a missing right also fails without any row, and is no lock.
            self.query(&lock("false")).await?;
            if let [id] = some {
                locked.insert(*id);
            } else {
                open.extend(some.chunks(some.len().div_ceil(2)));
            }
        }
        Ok(locked)
    }
}
