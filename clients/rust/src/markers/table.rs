//! Writes, reads and deletes markers.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use triumvir_client::{StepAttempt, TxnId, draw_txn};
use triumvir_wire::v1;

use super::{Marker, Markers, template};
use crate::branch::{Branch, Terms, hex};
use crate::driver::{Cause, Server};
use crate::{Error, Isolation, lock};

const SWEEP_EVERY: Duration = Duration::from_secs(300);
const BATCH_MAX: Duration = Duration::from_secs(60);
/// Between two batches of a sweep, steps get the connection.
const SWEEP_PAUSE: Duration = Duration::from_millis(20);
/// With a binary log of statements, InnoDB refuses writes at READ COMMITTED.
const NEEDS_ROW_LOG: Cause = Cause::Number(1665);
const TOO_OLD: &str = "the attempt is more than a day old by the clock of the database";

/// The table, as one attempt uses it.
#[derive(Clone)]
pub(crate) struct Table {
    markers: Arc<Markers>,
    sql: v1::MarkerStatements,
    name: Arc<str>,
    attempt: StepAttempt,
}

impl Table {
    pub(crate) async fn open(
        markers: Arc<Markers>,
        statements: &v1::MarkersResponse,
        attempt: StepAttempt,
    ) -> anyhow::Result<Self> {
        let sql = markers.statements(statements)?;
        let name = markers.locate(&sql).await?;
        Ok(Self {
            markers,
            sql,
            name,
            attempt,
        })
    }

    pub(crate) async fn begin(
        &self,
        txn: TxnId,
        isolation: Option<Isolation>,
    ) -> Result<Branch, Error> {
        let terms = Terms {
            name: self.markers.database.clone(),
            txn,
            isolation,
            idle_max: Some(self.attempt.timeout),
        };
        self.markers.pool.begin(terms).await.map_err(Error::Work)
    }

    /// A branch without work. It reads only committed rows, locks none by that, and can write with any binary log.
    async fn begin_empty(&self) -> Result<Branch, Error> {
        let level = match self.markers.pool.server {
            Server::Postgres => Isolation::ReadCommitted,
            Server::MySql => Isolation::RepeatableRead,
        };
        self.begin(draw_txn(), Some(level)).await
    }

    /// Commits the branch with the marker. After an error, only [`Self::read`] can tell the outcome.
    pub(crate) async fn commit(&self, branch: Branch, marker: &Marker) -> Result<(), Error> {
        let values = [
            ("at_millis", &*marker.at_millis.to_string()),
            ("refused", if marker.is_refusal { "1" } else { "0" }),
            ("value", &*hex(marker.value.as_bytes())),
        ];
        let (insert, pool) = (self.fill(&self.sql.insert, &values)?, &self.markers.pool);
        pool.commit(branch, insert)
            .await
            .map_err(|error| match pool.cause(&error) {
                Some(cause) if cause.is("23502", &[1048]) => {
                    Error::Work(anyhow::Error::new(error).context(TOO_OLD))
                }
                _ => error,
            })
    }

    /// The same without any work.
    pub(crate) async fn write(&self, marker: &Marker) -> Result<(), Error> {
        self.commit(self.begin_empty().await?, marker).await
    }

    /// The marker of the attempt's step, whichever attempt has committed it. It survives a failover.
    pub(crate) async fn read(&self) -> Result<Option<Marker>, Error> {
        let (mut branch, pool) = (self.begin_empty().await?, &self.markers.pool);
        let row = branch.query(&self.fill(&self.sql.read, &[])?).await;
        let row = row.inspect_err(|error| {
            if pool.cause(error).is_some_and(|it| it.is_missing_table()) {
                *lock(&self.markers.table) = None;
            }
        });
        let Some(row) = row? else {
            branch.roll_back().await;
            return Ok(None);
        };
        let values = [("random_id", &*draw_txn().to_string())];
        let confirm = self.fill(&self.sql.confirm.join("; "), &values)?;
        pool.commit(branch, confirm).await?;
        Marker::of_row(&row).map(Some).map_err(Error::Work)
    }

    /// Deletes the expired markers of the saga's kind in the background, if that is due.
    pub(crate) fn sweep(&self, before_millis: u64) {
        {
            let mut swept = lock(&self.markers.swept);
            if swept
                .get(self.kind())
                .is_some_and(|last| last.elapsed() < SWEEP_EVERY)
            {
                return;
            }
            swept.insert(self.kind().to_owned(), Instant::now());
        }
        let table = self.clone();
        tokio::spawn(async move {
            if let Err(error) = table.delete_all(before_millis).await {
                let database = &*table.markers.database;
                tracing::warn!(database, %error, "expired markers cannot be deleted");
            }
        });
    }

    async fn delete_all(&self, before_millis: u64) -> anyhow::Result<()> {
        // At this level, InnoDB locks no gaps.
        let mut level = Isolation::ReadCommitted;
        loop {
            match timeout(BATCH_MAX, self.delete_batch(before_millis, level)).await? {
                Ok(true) => sleep(SWEEP_PAUSE).await,
                Ok(false) => return Ok(()),
                Err(error)
                    if level == Isolation::ReadCommitted
                        && self.markers.pool.cause(&error) == Some(NEEDS_ROW_LOG) =>
                {
                    level = Isolation::RepeatableRead;
                }
                Err(error) => return Err(error.into()),
            }
            lock(&self.markers.swept).insert(self.kind().to_owned(), Instant::now());
        }
    }

    /// Returns false if no marker has expired.
    async fn delete_batch(&self, before_millis: u64, level: Isolation) -> Result<bool, Error> {
        let values = [("before_millis", &*before_millis.to_string())];
        let mut branch = self.begin(draw_txn(), Some(level)).await?;
        let look = self.fill(&self.sql.has_expired, &values)?;
        if branch.query(&look).await?.is_none() {
            branch.roll_back().await;
            return Ok(false);
        }
        let delete = self.fill(&self.sql.delete_expired, &values)?;
        self.markers.pool.commit(branch, delete).await?;
        Ok(true)
    }

    fn kind(&self) -> &str {
        self.attempt.saga.split('/').next().unwrap_or_default()
    }

    fn fill(&self, statement: &str, more: &[(&str, &str)]) -> Result<String, Error> {
        let own = [
            ("id", &*self.attempt.key),
            ("kind", self.kind()),
            ("saga", &*hex(self.attempt.saga.as_bytes())),
            ("step", &*self.attempt.step),
        ];
        template::fill(statement, &self.name, &[&own, more].concat()).map_err(Error::Work)
    }
}
