//! Whether a semi-synchronous replica has what a connection has committed.
//!
//! When `KILL` ends the wait for the replica, MariaDB answers OK, also to the other commits of that group. So does
//! MySQL when it shuts down. Only the status of the whole server shows it.

use std::time::{Duration, Instant};

use crate::connect::connection::{Connection, DatabaseError};

/// For so long, a server that did not wait for replicas is not asked again.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// How often a confirming write is tried. The first one of a connection only learns the counter.
const WRITES_MAX: usize = 3;
/// How many statements of all sessions were cancelled.
const CANCELS: &str = "SELECT CAST(variable_value AS UNSIGNED) FROM information_schema.global_status \
    WHERE variable_name IN ('Com_kill', 'Max_statement_time_exceeded')";

/// These versions of MariaDB may count a cancelled wait as acknowledged. So there each cancelled statement counts as missed.
fn hides_cancelled_waits(version: (u16, u16, u16)) -> bool {
    matches!(version, (10, ..=10, _) | (10, 11, ..=7) | (11, ..=3, _))
}

/// What a connection has last seen of the server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SemiSync {
    Unknown,
    /// At this time, commits did not wait for a replica.
    Off(Instant),
    /// So many commits had returned with and without an acknowledgement.
    On {
        acknowledged: u64,
        missed: u64,
    },
}

impl Connection {
    /// Whether the server's commits wait for a replica.
    pub(crate) async fn is_semi_sync(&mut self) -> Result<bool, DatabaseError> {
        if matches!(self.semi_sync, SemiSync::Off(at) if at.elapsed() < LOOK_EVERY) {
            return Ok(false);
        }
        let query = "SHOW STATUS LIKE 'Rpl_semi_sync_%'";
        let status = self.rows::<(String, String)>(query).await?;
        let value = |end| status.iter().find(|(name, _)| name.ends_with(end));
        let count = |end| {
            value(end)
                .and_then(|(_, value)| value.parse().ok())
                .unwrap_or_default()
        };
        let state = value("master_status").or_else(|| value("source_status"));
        let is_on = state.is_some_and(|(_, value)| value == "ON");
        let cancels = match is_on && hides_cancelled_waits(self.version()) {
            true => self.rows::<u64>(CANCELS).await?.iter().sum(),
            false => 0,
        };
        self.semi_sync = match is_on {
            true => SemiSync::On {
                acknowledged: count("_yes_tx"),
                missed: count("_no_tx") + cancels,
            },
            false => SemiSync::Off(Instant::now()),
        };
        Ok(is_on)
    }

    /// Whether the last commit of this connection has certainly waited, if the server waits at all.
    pub(crate) async fn is_acknowledged(&mut self) -> Result<bool, DatabaseError> {
        let before = self.semi_sync;
        let is_on = self.is_semi_sync().await?;
        let SemiSync::On {
            acknowledged: least,
            missed: known,
        } = before
        else {
            return Ok(!is_on);
        };
        // FLUSH STATUS sets both counters to zero.
        Ok(
            matches!(self.semi_sync, SemiSync::On { acknowledged, missed } if missed == known && acknowledged >= least.max(1)),
        )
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
