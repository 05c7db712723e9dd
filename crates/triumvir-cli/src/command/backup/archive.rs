//! Makes sure that a restore point reaches the WAL archive of a PostgreSQL server.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use triumvir_postgres::Console;

/// Between two looks at the archiver.
const PAUSE: Duration = Duration::from_millis(100);
/// After so many failures in a row, the archiver rests.
const ATTEMPTS: u64 = 3;
/// The length of the name of a WAL segment. Names sort in the order of the log.
const SEGMENT_NAME: usize = 24;

/// The archiver of a server, as it was before the point.
pub(super) struct Archiver {
    failures: u64,
}

impl Archiver {
    /// Looks at the archiver.
    ///
    /// # Errors
    ///
    /// The server has none, or does not answer.
    pub(super) async fn of(console: &Console) -> Result<Self, String> {
        if console.run("SHOW archive_mode").await? == "off" {
            return Err("the server does not archive its log: archive_mode is off".to_owned());
        }
        let failures = statistic(console, "failed_count").await?;
        let failures = failures.parse().unwrap_or_default();
        Ok(Self { failures })
    }

    /// Waits until the segment with `position` is archived.
    ///
    /// # Errors
    ///
    /// The archiver fails, or takes longer than `time`.
    pub(super) async fn wait(
        &self,
        console: &Console,
        position: &str,
        time: Duration,
    ) -> Result<(), String> {
        let started = Instant::now();
        let name = format!("SELECT pg_walfile_name('{}')", position.replace('\'', "''"));
        let segment = console.run(&name).await?;
        loop {
            let failures = Self::of(console).await?.failures;
            if reaches(&statistic(console, "last_archived_wal").await?, &segment) {
                return Ok(());
            }
            if failures >= self.failures + ATTEMPTS {
                let file = statistic(console, "last_failed_wal").await?;
                return Err(format!("the server fails to archive {file}"));
            }
            if started.elapsed() >= time {
                return Err(format!("{segment} was not archived within {time:?}"));
            }
            sleep(PAUSE).await;
        }
    }
}

async fn statistic(console: &Console, column: &str) -> Result<String, String> {
    console
        .run(&format!("SELECT {column} FROM pg_stat_archiver"))
        .await
}

/// Whether the archiver, which takes the oldest file first, has passed `segment` when it has archived `file`. That can
/// also be the history of a timeline, which it takes out of turn.
fn reaches(file: &str, segment: &str) -> bool {
    file.get(..SEGMENT_NAME).is_some_and(|name| name >= segment)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_segment_or_a_later_file_of_the_log_counts() {
        for (file, counts) in [
            ("", false),
            ("000000010000000000000009", false),
            ("000000010000000000000009.00000028.backup", false),
            ("00000002.history", false),
            ("00000001000000000000000A", true),
            ("000000010000000100000000", true),
        ] {
            assert_eq!(reaches(file, "00000001000000000000000A"), counts, "{file}");
        }
    }
}
