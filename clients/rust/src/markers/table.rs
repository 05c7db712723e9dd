//! Writes, reads and deletes the rows of a table of markers.

use std::sync::Arc;
use std::time::Duration;

use triumvir_client::draw_txn;
use triumvir_wire::v1;

use super::{Markers, template};
use crate::branch::{Branch, Failed, Stage, Terms, hex};
use crate::driver::{Cause, Server};
use crate::{Error, Isolation};

/// With a binary log of statements, InnoDB refuses writes at READ COMMITTED.
const NEEDS_ROW_LOG: Cause = Cause::Number(1665);

/// The placeholders of a statement, each with its value.
pub(crate) type Values<'a> = &'a [(&'a str, &'a str)];

/// A table that has been found.
#[derive(Clone)]
pub(crate) struct Table {
    pub(super) markers: Arc<Markers>,
    sql: v1::MarkerStatements,
    name: Arc<str>,
    /// The values that all statements share.
    pub(super) shared: Vec<(&'static str, String)>,
    pub(super) idle_max: Option<Duration>,
}

impl Table {
    pub(crate) fn new(markers: Arc<Markers>, sql: v1::MarkerStatements, name: Arc<str>) -> Self {
        Self {
            markers,
            sql,
            name,
            shared: Vec::new(),
            idle_max: None,
        }
    }

    /// Fills in the placeholder `{name}`.
    pub(crate) fn with_name(&self, statement: &str) -> anyhow::Result<String> {
        template::fill(
            statement,
            &self.name,
            &[("name", &hex(self.name.as_bytes()))],
        )
    }

    pub(super) async fn begin(&self, isolation: Option<Isolation>) -> Result<Branch, Error> {
        let terms = Terms {
            name: self.markers.database.clone(),
            // The steps of a run share their attempt's id. A replica with parallel appliers can fail if an XA id commits twice,
            // and in PostgreSQL the commit of an earlier step would look like one by the work.
            txn: draw_txn(),
            isolation,
            idle_max: self.idle_max,
        };
        self.markers.pool.begin(terms).await.map_err(Error::Work)
    }

    /// A branch without work. It reads only committed rows, locks none by that, and can write with any binary log.
    pub(crate) async fn begin_empty(&self) -> Result<Branch, Error> {
        let level = match self.markers.pool.server {
            Server::Postgres => Isolation::ReadCommitted,
            Server::MySql => Isolation::RepeatableRead,
        };
        self.begin(Some(level)).await
    }

    /// Commits the branch with a marker.
    pub(crate) async fn commit(&self, branch: Branch, values: Values<'_>) -> Result<(), Failed> {
        let insert = self.fill(&self.sql.insert, values);
        let insert = insert.map_err(|error| Stage::Unsent.failed(error))?;
        self.markers.pool.commit(branch, insert).await
    }

    /// Finds out whether the server accepts a marker and its confirmation, and leaves nothing.
    pub(crate) async fn rehearse(&self, values: Values<'_>) -> Result<(), Error> {
        let (insert, confirm) = (self.fill(&self.sql.insert, values)?, self.confirm()?);
        let mut branch = self.begin_empty().await?;
        if let Err(error) = branch.execute(&format!("{insert}; {confirm}")).await {
            // This closes the connection, which may lead to a former primary.
            branch.session = None;
            return Err(error);
        }
        branch.roll_back().await;
        Ok(())
    }

    /// A marker's row, whoever has committed it. It survives a failover.
    pub(crate) async fn read(&self, values: Values<'_>) -> Result<Option<String>, Error> {
        let (mut branch, pool) = (self.begin_empty().await?, &self.markers.pool);
        let row = branch.query(&self.fill(&self.sql.read, values)?).await;
        let row = row.inspect_err(|error| {
            if pool.cause(error).is_some_and(|it| it.is_missing_table()) {
                self.markers.forget();
            }
        });
        let Some(row) = row? else {
            branch.roll_back().await;
            return Ok(None);
        };
        pool.commit(branch, self.confirm()?).await?;
        Ok(Some(row))
    }

    fn confirm(&self) -> Result<String, Error> {
        let values = [("random_id", &*draw_txn().to_string())];
        self.fill(&self.sql.confirm.join("; "), &values)
    }

    /// Returns false if no marker has expired. `level` is what the last batch has left there, and `None` before the first.
    pub(crate) async fn delete_batch(
        &self,
        before_millis: u64,
        level: &mut Option<Isolation>,
    ) -> Result<bool, Error> {
        // At this level, InnoDB locks no gaps.
        let first = level.unwrap_or(Isolation::ReadCommitted);
        match self.delete(before_millis, first).await {
            Err(error) if self.markers.pool.cause(&error) == Some(NEEDS_ROW_LOG) => {
                self.delete(before_millis, *level.insert(Isolation::RepeatableRead))
                    .await
            }
            deleted => deleted,
        }
    }

    async fn delete(&self, before_millis: u64, level: Isolation) -> Result<bool, Error> {
        let values = [("before_millis", &*before_millis.to_string())];
        let mut branch = self.begin(Some(level)).await?;
        let look = self.fill(&self.sql.has_expired, &values)?;
        if branch.query(&look).await?.is_none() {
            branch.roll_back().await;
            return Ok(false);
        }
        let delete = self.fill(&self.sql.delete_expired, &values)?;
        self.markers.pool.commit(branch, delete).await?;
        Ok(true)
    }

    fn fill(&self, statement: &str, more: Values<'_>) -> Result<String, Error> {
        let shared = self.shared.iter().map(|(name, value)| (*name, &**value));
        let values = Vec::from_iter(shared.chain(more.iter().copied()));
        template::fill(statement, &self.name, &values).map_err(Error::Work)
    }
}
