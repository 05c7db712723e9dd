//! Tells whether a commit in MariaDB or MySQL has waited for the standby server. See docs/internals/durability.md.
//!
//! When KILL QUERY ends that wait, MariaDB answers OK. So does MySQL when it shuts down. Only the status of the whole server
//! shows it. Old versions of MariaDB count such a wait as acknowledged, so there each cancelled statement counts as a missed one.

use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

use super::Branch;
use crate::{Error, lock};

const STATUS: &str = "SELECT CONCAT_WS(',', @@server_id, \
    /*M! IF(@@version REGEXP '^(10[.]([5-9]|10|11[.][0-7]-)|11[.][0-3][.])', \
    (SELECT SUM(variable_value) FROM information_schema.global_status \
    WHERE variable_name IN ('Com_kill', 'Max_statement_time_exceeded')), NULL), */ \
    GROUP_CONCAT(variable_value ORDER BY variable_name)) \
    FROM /*M! information_schema. */ /*!50700 performance_schema. */ session_status \
    WHERE variable_name REGEXP '^Rpl_semi_sync_(master|source)_(no_tx|status|yes_tx)'";
/// For so long, a server that has said OFF is not asked again.
const OFF_FOR: Duration = Duration::from_secs(1);

/// When the server of a pool has last said OFF.
#[derive(Default)]
pub(super) struct SemiSync(Mutex<Option<Instant>>);

pub(super) enum Status {
    Off,
    On {
        /// The server, and the number of its commits without an acknowledgement.
        missed: String,
        acknowledged: u64,
    },
}

impl SemiSync {
    pub(super) async fn ask(&self, branch: &mut Branch) -> Result<Status, Error> {
        if lock(&self.0).is_some_and(|said| said.elapsed() < OFF_FOR) {
            return Ok(Status::Off);
        }
        let asked = Instant::now();
        let status = Status::read(&branch.query(STATUS).await?.unwrap_or_default());
        *lock(&self.0) = matches!(status, Status::Off).then_some(asked);
        Ok(status)
    }
}

impl Status {
    fn read(row: &str) -> Self {
        row.split_once(",ON,")
            .map_or(Self::Off, |(missed, count)| Self::On {
                missed: missed.to_owned(),
                acknowledged: count.parse().unwrap_or_default(),
            })
    }

    /// Whether each commit since `before` has waited, if the server waits at all.
    pub(super) fn follows(&self, before: &Self) -> bool {
        match (before, self) {
            (Self::Off, Self::Off) => true,
            // FLUSH STATUS sets both counters to zero.
            (
                Self::On {
                    missed: missed_before,
                    acknowledged: least,
                },
                Self::On {
                    missed,
                    acknowledged,
                },
            ) => missed == missed_before && acknowledged >= least.max(&1),
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_is_clean_only_if_no_acknowledgement_was_missed() {
        for (before, after, is_clean) in [
            ("1", "1", true),
            ("1,0,OFF,0", "1,9,OFF,0", true),
            ("1,2,ON,7", "1,2,ON,8", true),
            ("1,2,ON,7", "1,3,ON,8", false),
            ("1,2,ON,7", "2,2,ON,8", false),
            ("1,2,ON,7", "1,3,OFF,7", false),
            ("1,2,OFF,7", "1,2,ON,8", false),
            ("1,0,ON,7", "1,0,ON,1", false),
            ("1,0,ON,0", "1,0,ON,0", false),
        ] {
            let follows = Status::read(after).follows(&Status::read(before));
            assert_eq!(follows, is_clean, "{before} {after}");
        }
    }
}
