//! Commits a writer with its marker, and settles a commit whose answer is lost.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::{timeout, timeout_at};
use triumvir_client::TxnId;

use super::{Commits, State};
use crate::branch::{Branch, Failed, Stage, has_met_standby};
use crate::markers::Table;
use crate::pauses::Pauses;
use crate::{Error, lock};

const STANDBY: &str = "the server now has a synchronous standby, and the drivers hide whether a commit has waited for it";
const EXPIRED: &str = "it has expired, because the clock of that database is more than an hour from its time. \
    Only your own rows can tell whether the work is committed";
const NO_TABLE: &str = "that database has no table triumvir_commit";

/// A marker or a tombstone.
pub(super) struct Row {
    key: String,
    at_millis: String,
    is_tombstone: bool,
}

enum Settled {
    Committed,
    Aborted,
    /// No retry can tell, for this reason.
    Never(&'static str),
}

impl Row {
    pub(super) fn new(key: TxnId, is_tombstone: bool) -> Self {
        Self {
            key: key.to_string(),
            at_millis: key.millis().to_string(),
            is_tombstone,
        }
    }

    pub(super) fn values(&self) -> [(&str, &str); 3] {
        [
            ("id", &self.key),
            ("at_millis", &self.at_millis),
            ("refused", if self.is_tombstone { "1" } else { "0" }),
        ]
    }
}

impl Commits {
    /// After any other error than [`Error::Unknown`], the branch is rolled back, and can never commit.
    pub(crate) async fn commit(
        &self,
        table: &Arc<Table>,
        branch: Branch,
        key: TxnId,
        patience: Duration,
    ) -> Result<(), Error> {
        let (name, marker) = (&self.markers.database, Row::new(key, false));
        self.written.fetch_add(1, Relaxed);
        let error = match timeout(patience, table.commit(branch, &marker.values())).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(Failed { stage, error })) => match stage {
                Stage::Unsent => return Err(error),
                Stage::Sent if self.is_rolled_back(&error) => return Err(self.refused(error)),
                Stage::Sent => error,
                Stage::Unconfirmed => Error::Conflict(format!("{error:#}")),
            },
            Err(_) => Error::Conflict(format!("{name} has not answered COMMIT")),
        };
        match self.settle(Some(table), key, patience).await? {
            true => Ok(()),
            false => Err(error),
        }
    }

    fn is_rolled_back(&self, error: &Error) -> bool {
        match self.pool().cause(error) {
            Some(cause) => self.sql().is_rolled_back(&cause),
            // These stand for the errors of the guard, which ends before the marker is inserted.
            None => matches!(error, Error::NotPrepared(_) | Error::Leaked(_)),
        }
    }

    /// The caller's error for a commit that the server has refused.
    fn refused(&self, error: Error) -> Error {
        if has_met_standby(&error) {
            return Error::Conflict(format!("{}: {STANDBY}", self.markers.database));
        }
        let cause = self.pool().cause(&error);
        if cause.is_some_and(|it| it.is_missing_table() || it.is_denied() || it.is_null()) {
            // Otherwise all later commits would fail in the same way.
            *lock(&self.state) = State::Untried;
        }
        error
    }

    /// Aborts the transaction unless it is committed, and returns whether it is. The only error is [`Error::Unknown`].
    pub(crate) async fn settle(
        &self,
        table: Option<&Arc<Table>>,
        key: TxnId,
        patience: Duration,
    ) -> Result<bool, Error> {
        let (name, mut pauses) = (&self.markers.database, Pauses::new(patience));
        let mut last = "the database has not answered".to_owned();
        while let Ok(tried) = timeout_at(pauses.until, self.try_to_settle(table, key)).await {
            last = match tried {
                Ok(Settled::Committed) => return Ok(true),
                Ok(Settled::Aborted) => return Ok(false),
                Ok(Settled::Never(why)) => return Err(unknown(name, key, why)),
                Err(error) if has_met_standby(&error) => STANDBY.to_owned(),
                Err(error) => format!("{error:#}"),
            };
            if !pauses.wait().await {
                break;
            }
        }
        Err(unsettled(name, key, &last))
    }

    async fn try_to_settle(
        &self,
        table: Option<&Arc<Table>>,
        key: TxnId,
    ) -> Result<Settled, Error> {
        let (sql, tombstone) = (&self.sql().markers, Row::new(key, true));
        let table = match table {
            Some(table) => table.clone(),
            // A new table would call every transaction aborted, so this creates none.
            None => match self.markers.look_up(sql).await.map_err(Error::Work)? {
                Some(name) => Table::new(self.markers.clone(), sql.clone(), name).into(),
                None => return Ok(Settled::Never(NO_TABLE)),
            },
        };
        let values = tombstone.values();
        let written =
            async { Ok::<_, Error>(table.commit(table.begin_empty().await?, &values).await?) };
        let Err(error) = written.await else {
            return Ok(Settled::Aborted);
        };
        match table.read(&values).await?.as_deref() {
            Some("aborted") => Ok(Settled::Aborted),
            Some("committed") => Ok(Settled::Committed),
            None if self.pool().cause(&error).is_some_and(|it| it.is_null()) => {
                Ok(Settled::Never(EXPIRED))
            }
            _ => Err(error),
        }
    }
}

/// The error for an outcome that a later call can still find out.
pub(crate) fn unsettled(database: &str, key: TxnId, why: &str) -> Error {
    let advice = "Do not repeat the work before `triumvir.settle(&database, txn)` has told you how it ended. \
        Call it for that database, within an hour";
    unknown(database, key, &format!("{why}. {advice}"))
}

fn unknown(database: &str, key: TxnId, why: &str) -> Error {
    let text = format!("the outcome of its commit in the database {database} is unknown: {why}");
    Error::unknown(key, text)
}
