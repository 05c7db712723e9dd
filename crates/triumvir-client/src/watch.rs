//! `Client::watch`: a stream of outcomes that continues at another replica if the connection
//! breaks.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use backon::ExponentialBackoff;
use futures::stream::{self, BoxStream, Stream, StreamExt as _};
use tokio::time::{Instant, sleep_until, timeout_at};
use tonic::Streaming;
use triumvir_protocol::TxnId;
use triumvir_wire::{Applied, Code, Failure, WireError, ids, v1};

use crate::Outcome;
use crate::call::{choose_next, failure_from, pauses};
use crate::replicas::{Replica, Replicas};
use crate::stub::{timed, transactions, unreadable};

/// An event in a [`Watch`] stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WatchEvent {
    /// A transaction ended.
    Ended {
        /// The transaction.
        txn: TxnId,
        /// The outcome.
        outcome: Outcome,
        /// When it ended, by the replica's clock, in microseconds since the Unix epoch.
        at_micros: u64,
        /// The number of outcomes that were dropped just before this one, because the reader was
        /// too slow.
        missed: u64,
    },
    /// The connection broke or the leader changed. Outcomes may be missing here, or be repeated.
    Gap,
}

/// A stream of all outcomes from now on, created by [`Client::watch`](crate::Client::watch). It
/// ends only with an error: one that repeating cannot resolve, or the last one if no replica could
/// continue the stream within the client's timeout.
#[must_use = "a stream does nothing before it is polled"]
pub struct Watch(BoxStream<'static, Result<WatchEvent, Failure>>);

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").finish_non_exhaustive()
    }
}

impl Stream for Watch {
    type Item = Result<WatchEvent, Failure>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(cx)
    }
}

impl Watch {
    pub(crate) fn new(replicas: Arc<Replicas>, answer_timeout: Duration) -> Self {
        let watcher = Watcher {
            replicas,
            answer_timeout,
            pauses: fresh_pauses(),
            stream: None,
            give_up: None,
            seen: false,
        };
        Self(stream::unfold(Some(watcher), advance).boxed())
    }
}

struct Watcher {
    replicas: Arc<Replicas>,
    /// How long the replicas may take to begin the stream.
    answer_timeout: Duration,
    pauses: ExponentialBackoff,
    stream: Option<(Replica, Streaming<v1::WatchEvent>)>,
    /// While no stream is open: when to stop trying.
    give_up: Option<Instant>,
    /// Whether a stream was open before. If so, the next stream begins with [`WatchEvent::Gap`].
    seen: bool,
}

async fn advance(
    watcher: Option<Watcher>,
) -> Option<(Result<WatchEvent, Failure>, Option<Watcher>)> {
    let mut watcher = watcher?;
    loop {
        let failed = match watcher.step().await {
            Ok(Some(watched)) => return Some((Ok(watched), Some(watcher))),
            Ok(None) => continue,
            Err(failed) => failed,
        };
        let (replica, failure) = *failed;
        tracing::debug!(address = replica.address, %failure, "the stream of outcomes broke");
        watcher.stream = None;
        choose_next(&watcher.replicas, &replica, &failure);
        let give_up = watcher.give_up();
        let again = Instant::now() + watcher.pauses.next().unwrap_or_default();
        if failure.is_retryable() {
            sleep_until(give_up.min(again)).await;
        }
        if !failure.is_retryable() || Instant::now() >= give_up {
            return Some((Err(failure), None));
        }
    }
}

impl Watcher {
    /// Opens the stream, or receives its next event.
    async fn step(&mut self) -> Result<Option<WatchEvent>, Box<(Replica, Failure)>> {
        let Some((replica, stream)) = &mut self.stream else {
            return self.open().await;
        };
        match stream.message().await {
            Ok(Some(event)) => {
                self.pauses = fresh_pauses();
                let replica = replica.clone();
                read(event)
                    .map(Some)
                    .map_err(|error| Box::new((replica, unreadable(&error))))
            }
            Ok(None) => Err(Box::new((replica.clone(), Code::Draining.into()))),
            Err(status) => Err(Box::new((replica.clone(), failure(replica, &status)))),
        }
    }

    /// When to stop trying to open a stream.
    fn give_up(&mut self) -> Instant {
        *self
            .give_up
            .get_or_insert_with(|| Instant::now() + self.answer_timeout)
    }

    async fn open(&mut self) -> Result<Option<WatchEvent>, Box<(Replica, Failure)>> {
        let give_up = self.give_up();
        self.replicas.probe(give_up).await;
        let replica = self.replicas.current();
        let mut client = transactions(replica.channel.clone());
        let request = timed(v1::WatchRequest {}, self.answer_timeout);
        match timeout_at(give_up, client.watch(request)).await {
            Ok(Ok(response)) => {
                self.give_up = None;
                self.stream = Some((replica, response.into_inner()));
                let gap = std::mem::replace(&mut self.seen, true);
                Ok(gap.then_some(WatchEvent::Gap))
            }
            Ok(Err(status)) => {
                let failure = failure(&replica, &status);
                Err(Box::new((replica, failure)))
            }
            Err(_) => Err(Box::new((replica, Code::NoAnswer.into()))),
        }
    }
}

fn fresh_pauses() -> ExponentialBackoff {
    pauses(Duration::from_millis(20), Duration::from_secs(2))
}

fn failure(replica: &Replica, status: &tonic::Status) -> Failure {
    failure_from(replica, status)
        .failure
        .with_applied(Applied::NotApplied)
}

fn read(event: v1::WatchEvent) -> Result<WatchEvent, WireError> {
    if event.gap {
        return Ok(WatchEvent::Gap);
    }
    let outcome = event.outcome.ok_or(WireError::Missing {
        field: "event.outcome",
    })?;
    Ok(WatchEvent::Ended {
        txn: ids::txn("event.txn", &event.txn)?,
        outcome: Outcome::from_wire(outcome)?,
        at_micros: event.at_micros,
        missed: event.missed,
    })
}
