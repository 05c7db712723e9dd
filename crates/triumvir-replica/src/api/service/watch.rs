//! Watch: a stream of all outcomes, available at any replica.
//!
//! A follower forwards the leader's stream, because an abort by NO is not in the log. A slow watcher
//! delays no one: it misses events, and its next event contains the number of missed ones.

use std::future::Future;
use std::sync::Arc;

use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _, future};
use tokio::time::sleep;
use tokio_stream::wrappers::BroadcastStream;
use tokio_stream::wrappers::errors::BroadcastStreamRecvError;
use tonic::Status;
use triumvir_transport::Origin;
use triumvir_wire::v1::transactions_client::TransactionsClient;
use triumvir_wire::{ApiError, Code, ids, v1};

use super::forward::{Call, Leader};
use crate::observe::causes;
use crate::state::handle::Shared;
use crate::state::input::OutcomeEvent;
use crate::state::view::View;

type Event = Result<v1::WatchEvent, Status>;

/// A stream of outcomes.
pub(crate) type Events = BoxStream<'static, Event>;

/// This replica, and who watches.
type Watcher = (Arc<Shared>, Origin);

/// Streams the outcomes from now on, until the replica drains.
///
/// When the leader changes, the stream continues at the next leader. Outcomes in between may be missing, so
/// an event with `gap` set comes first. If another replica has forwarded the call, the stream ends instead,
/// and that replica finds the next leader.
///
/// # Errors
///
/// If no leader is found before the deadline of `call`, or the replica is draining.
pub(crate) async fn watch(shared: Arc<Shared>, call: Call) -> Result<Events, ApiError> {
    let first = tokio::select! {
        biased;
        () = shared.shutdown.draining() => return Err(ApiError::from(Code::Draining)),
        first = at_leader(&shared, &call) => first?,
    };
    if call.is_forwarded() {
        return Ok(until_drained(&shared, first));
    }
    let rest = watch_next(shared.clone(), call.origin);
    Ok(until_drained(&shared, first.chain(rest)))
}

/// Streams the outcomes from the next leader on, until the replica drains.
pub(crate) fn watch_next(shared: Arc<Shared>, origin: Origin) -> Events {
    let rest = stream::unfold((shared.clone(), origin), next).flatten();
    until_drained(&shared, rest)
}

fn until_drained(shared: &Shared, events: impl Stream<Item = Event> + Send + 'static) -> Events {
    let shutdown = shared.shutdown.clone();
    let draining = async move { shutdown.draining().await };
    events.take_until(draining).boxed()
}

/// The stream of the next leader. Waits for it as long as it takes.
async fn next((shared, origin): Watcher) -> Option<(Events, Watcher)> {
    let gap = v1::WatchEvent {
        gap: true,
        ..v1::WatchEvent::default()
    };
    while !shared.inbox.is_closed() {
        let time = shared.config.call_timeout;
        let call = Call::within(time, Code::NoAnswer, origin.clone());
        if let Ok(events) = at_leader(&shared, &call).await {
            let gap = stream::once(future::ready(Ok(gap)));
            return Some((gap.chain(events).boxed(), (shared, origin)));
        }
        sleep(Shared::RETRY_PAUSE).await;
    }
    None
}

/// The outcomes at the current leader, for as long as it leads and is reachable.
async fn at_leader(shared: &Arc<Shared>, call: &Call) -> Result<Events, ApiError> {
    let local = || async {
        let (moved, outcomes) = (leader_changed(shared), shared.outcomes.subscribe());
        shared.view.borrow().leading?;
        let events = local_events(shared.clone(), outcomes).map(Ok);
        Some(Ok(events.take_until(moved).boxed()))
    };
    let remote = |leader: Leader| async move {
        let moved = leader_changed(shared);
        let mut client = TransactionsClient::new(leader.channel.clone());
        let events = client.watch(leader.request(v1::WatchRequest {})).await?;
        let heard = events
            .into_inner()
            .take_while(|event| future::ready(event.is_ok()));
        Ok(heard.take_until(moved).boxed())
    };
    call.at_leader(shared, local, remote).await
}

/// Waits until this replica sees another leader or another epoch than now.
fn leader_changed(shared: &Shared) -> impl Future<Output = ()> + Send + 'static {
    let mut view = shared.view.clone();
    let led = |view: &View| (view.leading, view.leader);
    let before = led(&view.borrow());
    async move {
        // A closed channel means that the process ends.
        let _ = view.wait_for(|now| led(now) != before).await;
    }
}

/// The outcomes that this replica's owner broadcasts.
fn local_events(
    shared: Arc<Shared>,
    outcomes: tokio::sync::broadcast::Receiver<OutcomeEvent>,
) -> impl Stream<Item = v1::WatchEvent> + Send + 'static {
    BroadcastStream::new(outcomes)
        .scan(0, |missed, outcome| {
            future::ready(Some(match outcome {
                Ok(outcome) => Some((outcome, std::mem::take(missed))),
                Err(BroadcastStreamRecvError::Lagged(count)) => {
                    *missed += count;
                    None
                }
            }))
        })
        .filter_map(future::ready)
        .map(move |(outcome, missed)| watch_event(&shared, &outcome, missed))
}

fn watch_event(shared: &Shared, event: &OutcomeEvent, missed: u64) -> v1::WatchEvent {
    let names = shared.view().directory;
    v1::WatchEvent {
        txn: ids::txn_bytes(event.txn),
        outcome: Some(causes::outcome(
            &names,
            event.decision,
            event.cause.as_ref(),
        )),
        at_micros: event.at_micros,
        missed,
        gap: false,
    }
}
