//! What the relay of an outbox asks of the simulated server, in place of SQL.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::sleep;
use triumvir_outbox::table::{Answer, Created, Entry, Range, Row, State, Table, Tally};

use super::server::{Server, Statement};
use crate::network::NodeId;
use crate::outbox::Rows;

/// The table, as the copy `node` reaches it in one term.
pub(super) struct Outbox {
    pub(super) rows: Rows,
    pub(super) server: Server,
    pub(super) node: NodeId,
    /// The session with the lock.
    pub(super) term: u64,
}

impl Outbox {
    /// `run` returns its answer, and how long that takes. A statement whose answer is late may still run.
    async fn call<T: Send + 'static>(
        &self,
        statement: Statement,
        run: impl FnOnce(&Rows) -> (T, Duration) + Send + 'static,
    ) -> Answer<T> {
        let (rows, term) = (self.rows.clone(), self.term);
        let fenced = move |server: Server, _| async move {
            if !server.lock().sessions.contains_key(&term) {
                return Err("the term has ended".to_owned());
            }
            let (answer, takes) = run(&rows);
            sleep(takes).await;
            Ok(answer)
        };
        self.server.connect(self.node).call(statement, fenced).await
    }

    async fn select(&self, range: Range<'_>, limit: usize) -> Answer<Vec<Row>> {
        let (at, state, after) = (range.at.to_owned(), range.state, range.after);
        let select = move |rows: &Rows| {
            rows.select(
                Range {
                    at: &at,
                    state,
                    after,
                },
                limit,
            )
        };
        self.call(Statement::Read, select).await
    }

    async fn change(
        &self,
        ids: Vec<i64>,
        change: impl Fn(&Rows, i64) + Send + 'static,
    ) -> Answer<()> {
        if ids.is_empty() {
            return Ok(());
        }
        let all = move |rows: &Rows| {
            ids.into_iter().for_each(|id| change(rows, id));
            ((), Duration::ZERO)
        };
        self.call(Statement::Change, all).await
    }
}

impl Table for Outbox {
    async fn read(&self, range: Range<'_>, limit: usize, _: usize) -> Answer<Vec<Row>> {
        self.select(range, limit).await
    }

    async fn list(&self, range: Range<'_>, limit: usize, _: usize) -> Answer<Vec<Entry>> {
        let entry = |Row { id, .. }| Entry {
            id,
            ..Entry::default()
        };
        Ok(self
            .select(range, limit)
            .await?
            .into_iter()
            .map(entry)
            .collect())
    }

    async fn tally(&self, range: Range<'_>, limit: u64) -> Answer<Tally> {
        let rows = self.select(range, limit as usize).await?;
        Ok(Tally {
            count: rows.len() as u64,
            sum: rows.iter().map(|row| i128::from(row.id)).sum(),
        })
    }

    async fn mark(
        &self,
        _: &str,
        states: (State, State),
        rows: &[(i64, Option<String>)],
    ) -> Answer<()> {
        let ids = rows.iter().map(|(id, _)| *id).collect();
        self.change(ids, move |rows, id| rows.mark(id, states))
            .await
    }

    async fn delete(&self, _: &str, states: &[State], ids: &[i64], _: Created<'_>) -> Answer<()> {
        let states = states.to_vec();
        self.change(ids.to_vec(), move |rows, id| rows.delete(id, &states))
            .await
    }

    async fn writers(&self, _: Range<'_>, up_to: i64) -> Answer<Option<BTreeSet<i64>>> {
        let writers = move |rows: &Rows| (Some(rows.uncommitted(up_to)), Duration::ZERO);
        self.call(Statement::Other, writers).await
    }

    /// The database has no other participant.
    async fn claimants(&self, _: &str) -> Answer<Vec<String>> {
        Ok(Vec::new())
    }

    /// The application writes to no other destination.
    async fn others(&self, _: &[&str]) -> Answer<Vec<String>> {
        Ok(Vec::new())
    }
}
