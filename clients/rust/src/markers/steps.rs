//! The markers of local steps, in the table `triumvir_step`.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use triumvir_client::StepAttempt;
use triumvir_wire::v1;

use super::{Marker, Markers, Table};
use crate::branch::{Branch, Failed, hex};
use crate::{Error, Isolation, lock};

const SWEEP_EVERY: Duration = Duration::from_secs(300);
const BATCH_MAX: Duration = Duration::from_secs(60);
/// Between two batches of a sweep, steps get the connection.
const SWEEP_PAUSE: Duration = Duration::from_millis(20);
const TOO_OLD: &str = "the attempt is more than a day old by the clock of the database";

/// The table, as one attempt uses it.
#[derive(Clone)]
pub(crate) struct StepTable {
    table: Table,
    kind: String,
}

impl StepTable {
    pub(crate) async fn open(
        markers: Arc<Markers>,
        statements: &v1::MarkersResponse,
        attempt: &StepAttempt,
    ) -> anyhow::Result<Self> {
        let sql = markers.statements(statements)?;
        let name = markers.locate(&sql).await?;
        let kind = attempt.saga.split('/').next().unwrap_or_default();
        let mut table = Table::new(markers, sql, name);
        table.idle_max = Some(attempt.timeout);
        table.shared = vec![
            ("id", attempt.key.clone()),
            ("kind", kind.to_owned()),
            ("saga", hex(attempt.saga.as_bytes())),
            ("step", attempt.step.clone()),
        ];
        let kind = kind.to_owned();
        Ok(Self { table, kind })
    }

    pub(crate) async fn begin(&self, isolation: Option<Isolation>) -> Result<Branch, Error> {
        self.table.begin(isolation).await
    }

    /// Commits the branch with the marker. After an error, only [`Self::read`] can tell the outcome.
    pub(crate) async fn commit(&self, branch: Branch, marker: &Marker) -> Result<(), Error> {
        let values = [
            ("at_millis", &*marker.at_millis.to_string()),
            ("refused", if marker.is_refusal { "1" } else { "0" }),
            ("value", &*hex(marker.value.as_bytes())),
        ];
        let committed = self.table.commit(branch, &values).await;
        committed.map_err(
            |Failed { error, .. }| match self.table.markers.pool.cause(&error) {
                Some(cause) if cause.is_null() => {
                    Error::Work(anyhow::Error::new(error).context(TOO_OLD))
                }
                _ => error,
            },
        )
    }

    /// The same without any work.
    pub(crate) async fn write(&self, marker: &Marker) -> Result<(), Error> {
        self.commit(self.table.begin_empty().await?, marker).await
    }

    /// The marker of the attempt's step, whichever attempt has committed it. It survives a failover.
    pub(crate) async fn read(&self) -> Result<Option<Marker>, Error> {
        let row = self.table.read(&[]).await?;
        let marker = row.as_deref().map(Marker::of_row);
        marker.transpose().map_err(Error::Work)
    }

    /// Deletes the expired markers of the saga's kind in the background, if that is due.
    pub(crate) fn sweep(&self, before_millis: u64) {
        {
            let mut swept = lock(&self.table.markers.swept);
            if swept
                .get(&self.kind)
                .is_some_and(|last| last.elapsed() < SWEEP_EVERY)
            {
                return;
            }
            swept.insert(self.kind.clone(), Instant::now());
        }
        let steps = self.clone();
        tokio::spawn(async move {
            if let Err(error) = steps.delete_all(before_millis).await {
                let database = &*steps.table.markers.database;
                tracing::warn!(database, %error, "expired markers cannot be deleted");
            }
        });
    }

    async fn delete_all(&self, before_millis: u64) -> anyhow::Result<()> {
        let (table, mut level) = (&self.table, None);
        while timeout(BATCH_MAX, table.delete_batch(before_millis, &mut level)).await?? {
            sleep(SWEEP_PAUSE).await;
            lock(&table.markers.swept).insert(self.kind.clone(), Instant::now());
        }
        Ok(())
    }
}
