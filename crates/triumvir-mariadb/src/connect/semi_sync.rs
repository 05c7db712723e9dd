//! Whether a semi-synchronous replica has what a connection has committed.
//!
//! When `KILL` ends the wait for the replica, MariaDB answers OK, also to the other commits of that group. Only a counter
//! of the whole server shows it. MySQL goes on waiting.

use std::time::{Duration, Instant};

use crate::connect::connection::{Connection, DatabaseError};

/// For so long, a server that did not wait for replicas is not asked again.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The versions of MySQL are lower.
const MARIADB_MIN: u16 = 10;
/// How often a confirming write is tried. The first one of a connection only learns the counter.
const WRITES_MAX: usize = 3;

/// What a connection has last seen of the server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SemiSync {
    Unknown,
    /// At this time, commits did not wait for a replica.
    Off(Instant),
    /// So many commits had returned without an acknowledgement.
    On(u64),
}

impl Connection {
    /// Whether this is MariaDB, and its commits wait for a replica.
    pub(crate) async fn is_semi_sync(&mut self) -> Result<bool, DatabaseError> {
        let is_off = matches!(self.semi_sync, SemiSync::Off(at) if at.elapsed() < LOOK_EVERY);
        if is_off || self.version().0 < MARIADB_MIN {
            return Ok(false);
        }
        let query = "SHOW STATUS LIKE 'Rpl_semi_sync_master_%'";
        let status = self.rows::<(String, String)>(query).await?;
        let value = |end| status.iter().find(|(name, _)| name.ends_with(end));
        let is_on = value("_status").is_some_and(|(_, value)| value == "ON");
        let missed = value("_no_tx").and_then(|(_, value)| value.parse().ok());
        let on = missed.filter(|_| is_on).map(SemiSync::On);
        self.semi_sync = on.unwrap_or(SemiSync::Off(Instant::now()));
        Ok(on.is_some())
    }

    /// Whether the last commit of this connection has certainly waited, if the server waits at all.
    pub(crate) async fn is_acknowledged(&mut self) -> Result<bool, DatabaseError> {
        let before = self.semi_sync;
        Ok(!self.is_semi_sync().await? || self.semi_sync == before)
    }

    /// Commits `statements`, which must change a row. The replica then has all that was visible before.
    pub(crate) async fn confirm(&mut self, statements: &str) -> Result<(), DatabaseError> {
        let write = format!("START TRANSACTION; {statements}; COMMIT");
        for _ in 0..WRITES_MAX {
            self.batch::<0>(&write).await?;
            if self.is_acknowledged().await? {
                return Ok(());
            }
        }
        let why = "the wait for a semi-synchronous replica was cancelled";
        Err(DatabaseError::Unreachable(why.to_owned()))
    }
}
