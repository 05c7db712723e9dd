//! One connection: it fences the former ones, stores batches, and reads their receipts.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use redis::RedisError;
use redis::aio::MultiplexedConnection;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use triumvir_messages::records::{Batch, Blame, Connection, Failure, Found, Record, Route};
use triumvir_messages::{BrokerError, Mark};
use uuid::Uuid;

use crate::sentinel::Watched;
use crate::write::{Write, is_for_key};
use crate::{caution, lost, ping};

const STORE: &str = include_str!("store.lua");

/// It has the same first line as [`STORE`], so a server that cannot run that one is noticed at once.
const FENCE: &str =
    "#!lua flags=no-cluster\nreturn redis.call('HSET', KEYS[1], 'connection', ARGV[1])";

/// How often the connection is tested.
const PING_EVERY: Duration = Duration::from_secs(1);
/// After so many tests, the server is asked for its settings again.
const PINGS_PER_LOOK: u64 = 10;
/// How long the server may take for a test.
const SILENT_MAX: Duration = Duration::from_secs(5);

/// An open connection to a Redis or Valkey server.
#[derive(Debug)]
pub struct RedisConnection {
    server: MultiplexedConnection,
    /// Set if Sentinels have named the server.
    watched: Option<Arc<Watched>>,
    caution: watch::Receiver<Option<String>>,
    /// The name of the participant's hash.
    hash: String,
    /// Only the connection whose word is in the hash can store.
    word: String,
    unwritten: Arc<AtomicU64>,
    /// Ends when the connection does.
    pings: JoinHandle<()>,
}

/// The answer of [`STORE`].
enum Answer<'a> {
    Done,
    Fenced,
    Refused(&'a Record, String),
    /// The user may not use one of the keys. Redis says that before the script begins.
    Forbidden(String),
}

impl RedisConnection {
    pub(crate) async fn open(
        mut server: MultiplexedConnection,
        watched: Option<Watched>,
        hash: &str,
        unwritten: Arc<AtomicU64>,
    ) -> Result<Self, BrokerError> {
        let word = Uuid::new_v4().to_string();
        let mut fence = redis::cmd("EVAL");
        fence.arg(FENCE).arg(1).arg(hash).arg(&word);
        fence.exec_async(&mut server).await.map_err(unsuitable)?;
        if let Some(watched) = &watched {
            // This covers a batch of the former connection, whose receipt is read next.
            watched.confirm(&server).await?;
        }
        let (watched, (cautions, caution)) = (watched.map(Arc::new), watch::channel(None));
        let pings = tokio::spawn(keep_watch(server.clone(), watched.clone(), cautions));
        Ok(Self {
            server,
            watched,
            caution,
            hash: hash.to_owned(),
            word,
            unwritten,
            pings,
        })
    }

    /// Runs [`STORE`]. With an empty `receipt`, it only checks.
    async fn run<'a>(
        &self,
        receipt: &str,
        records: &[&'a Record],
    ) -> Result<Answer<'a>, BrokerError> {
        let mut script = redis::cmd("EVAL");
        script.arg(STORE).arg(1 + records.len()).arg(&self.hash);
        let mut writes = Vec::new();
        for &record in records {
            match Write::of(record) {
                Ok(write) => writes.push(write),
                Err(why) => return Ok(Answer::Refused(record, why)),
            }
        }
        for write in &writes {
            script.arg(&write.key[..]);
        }
        script.arg(&self.word).arg(receipt);
        for write in &writes {
            script.arg(write.command).arg(write.rest.len());
            for argument in &write.rest {
                script.arg(*argument);
            }
        }
        let answer: Result<(i64, String), RedisError> =
            script.query_async(&mut self.server.clone()).await;
        match answer {
            Ok((0, _)) => Ok(Answer::Done),
            Ok((number, why)) => {
                let refused = (1..).zip(records).find(|(at, _)| *at == number);
                Ok(refused.map_or(Answer::Fenced, |(_, &one)| Answer::Refused(one, why)))
            }
            Err(error) if error.code() == Some("NOPERM") => {
                Ok(Answer::Forbidden(error.to_string()))
            }
            Err(error) => Err(lost(error)),
        }
    }

    async fn receipt(&self) -> Result<Option<String>, BrokerError> {
        let mut read = redis::cmd("HGET");
        read.arg(&self.hash).arg("receipt");
        let found = read.query_async(&mut self.server.clone()).await;
        found.map_err(lost)
    }

    /// Finds the message that the user may not write.
    async fn forbidden(&self, records: &[&Record], why: String) -> Failure {
        for &record in records {
            if let Err(BrokerError::Refused(why)) = self.accepts(record).await {
                return refused(record, why);
            }
        }
        Failure::Unsure(Blame::Unknown, why)
    }
}

impl Connection for RedisConnection {
    fn is_open(&self) -> bool {
        !self.pings.is_finished()
    }

    async fn accepts(&self, record: &Record) -> Result<Route, BrokerError> {
        let to = &record.to;
        match self.run("", &[record]).await? {
            Answer::Refused(_, why) | Answer::Forbidden(why) => {
                Err(BrokerError::Refused(format!("{to:?}: {why}")))
            }
            Answer::Done | Answer::Fenced => Ok(Route {
                pattern: to.clone(),
                ..Route::default()
            }),
        }
    }

    fn has_receipts(&self) -> bool {
        true
    }

    fn place(&self) -> &str {
        "Redis"
    }

    async fn store(&self, batch: &Batch<'_>) -> Result<Vec<Mark>, Failure> {
        // A server that was restarted or flushed may have no receipt to show that it lacks this batch. So this process
        // remembers whether the batch can have arrived.
        let note_unwritten = |receipt| self.unwritten.store(receipt, Ordering::SeqCst);
        note_unwritten(batch.receipt);
        ping(&self.server).await.map_err(lost)?;
        if let Some(watched) = &self.watched {
            watched.check().await?;
        }
        note_unwritten(0);
        match self.run(&batch.receipt.to_string(), &batch.records).await? {
            Answer::Done => {
                if let Some(watched) = &self.watched {
                    watched.confirm(&self.server).await?;
                }
                Ok(Vec::new())
            }
            Answer::Refused(record, why) => Err(refused(record, why)),
            Answer::Forbidden(why) => Err(self.forbidden(&batch.records, why).await),
            Answer::Fenced => {
                note_unwritten(batch.receipt);
                let why = format!(
                    "another connection has taken the place of this one, or the key {} was deleted",
                    self.hash
                );
                Err(Failure::Unsure(Blame::Unknown, why))
            }
        }
    }

    /// A server that gets only keys is taken for a cache.
    fn caution(&self, routes: &[String]) -> Option<String> {
        let is_cache = !routes.is_empty() && routes.iter().all(|to| to.starts_with("key:"));
        self.caution.borrow().clone().filter(|_| !is_cache)
    }

    async fn loss(&self, confirmed: u64) -> Result<Option<String>, BrokerError> {
        let found = self.receipt().await?;
        let number = |text: &str| text.trim_end_matches(" begun").parse::<u64>().ok();
        Ok(match found.as_deref().and_then(number) {
            Some(kept) if kept >= confirmed => None,
            // A receipt is a time in microseconds.
            Some(kept) => Some(format!(
                "Redis has lost the messages that it confirmed in its last {} seconds before a failover or a restart",
                (confirmed - kept).div_ceil(1_000_000)
            )),
            None => Some(
                "Redis has lost messages that it had confirmed, by a restart without persistence, FLUSHALL or eviction, or \
                 the URL leads to another server"
                    .to_owned(),
            ),
        })
    }

    async fn find(&self, batch: &Batch<'_>, _: &[Mark]) -> Result<Found, BrokerError> {
        if self.unwritten.load(Ordering::SeqCst) == batch.receipt {
            return Ok(Found::Absent);
        }
        Ok(
            match judge(self.receipt().await?.as_deref(), batch.receipt) {
                // No later message is published yet, so the keys end as if they were written once.
                Found::Unknown(_) if batch.records.iter().all(|one| is_for_key(one)) => {
                    Found::Absent
                }
                found => found,
            },
        )
    }
}

impl Drop for RedisConnection {
    fn drop(&mut self) {
        self.pings.abort();
    }
}

/// Ends when the server is gone or silent, or is no longer the primary. An idle connection would not notice the last two.
async fn keep_watch(
    server: MultiplexedConnection,
    watched: Option<Arc<Watched>>,
    cautions: watch::Sender<Option<String>>,
) {
    for round in 0_u64.. {
        let look = async {
            if round % PINGS_PER_LOOK == 0 {
                cautions.send_replace(caution::ask(&server).await);
            }
            ping(&server).await.map_err(lost)?;
            match &watched {
                Some(watched) => watched.check().await.map(drop),
                None => Ok(()),
            }
        };
        if !matches!(timeout(SILENT_MAX, look).await, Ok(Ok(()))) {
            return;
        }
        sleep(PING_EVERY).await;
    }
}

/// The keys of a prefix do not depend on each other.
fn refused(record: &Record, why: String) -> Failure {
    match is_for_key(record) {
        true => Failure::Refused(Blame::Message(record.id.clone()), why),
        false => Failure::Refused(Blame::Destination(record.to.clone()), why),
    }
}

/// What the receipt that Redis has says about the batch with the receipt `wanted`.
fn judge(found: Option<&str>, wanted: u64) -> Found {
    let unknown = |why: &str| Found::Unknown(why.to_owned());
    let Some(found) = found else {
        return unknown("Redis has no receipt: it has lost its data, or has evicted the key");
    };
    let (number, is_begun) = match found.strip_suffix(" begun") {
        Some(number) => (number, true),
        None => (found, false),
    };
    match number.parse::<u64>() {
        Ok(number) if number < wanted => Found::Absent,
        Ok(number) if number == wanted && is_begun => {
            unknown("a write has failed in its middle, so Redis has only the messages before that")
        }
        Ok(number) if number == wanted => Found::Stored,
        _ => unknown("Redis has a receipt that this journal does not know"),
    }
}

/// Explains why a server does not run scripts such as ours.
fn unsuitable(error: RedisError) -> BrokerError {
    let words = error.to_string();
    if words.contains("no-cluster") || error.is_cluster_error() {
        BrokerError::Lost(format!("cluster mode is not supported: {words}"))
    } else if words.contains("compiling script") {
        BrokerError::Lost(format!("Redis 7.0 or later is needed: {words}"))
    } else {
        lost(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_earlier_receipt_shows_that_a_batch_is_absent() {
        assert_eq!(judge(Some("10"), 10), Found::Stored);
        assert_eq!(judge(Some("9"), 10), Found::Absent);
        assert_eq!(judge(Some("9 begun"), 10), Found::Absent);
        for found in [None, Some("10 begun"), Some("11"), Some("")] {
            assert!(matches!(judge(found, 10), Found::Unknown(_)), "{found:?}");
        }
    }
}
