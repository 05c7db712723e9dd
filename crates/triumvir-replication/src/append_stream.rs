//! Pipelines appends to one follower over a bidirectional gRPC stream, and converts the messages
//! for both ends.
//!
//! Both directions make progress only while openraft polls the stream. Do not move the sending of
//! requests to a separate task: such a task could outlive the stream and consume a request after
//! openraft has opened a new stream. That request would be lost.

use std::collections::VecDeque;
use std::time::Duration;

use futures::{Stream, StreamExt as _};
use openraft::base::BoxStream;
use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use openraft::{OptionalSend, RPCTypes};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use triumvir_wire::v1;

use crate::codec::{self, DecodeError};
use crate::peer_client::{CallError, PeerClient};
use crate::types::{LogId, TypeConfig, Vote};

/// Maximum number of requests that wait for the transport.
const QUEUED_REQUESTS_MAX: usize = 16;

/// The deadline while no request waits for an answer. When it expires, nothing happens.
const IDLE: Duration = Duration::from_secs(3600);

/// How long a request without entries waits for the next request.
const NOTICE_DELAY: Duration = Duration::from_millis(10);

type Item = Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>;

/// Opens a stream with the request `first`, and sends `input` through it.
///
/// The follower accepts the stream only when it has received all of `first`. So opening may take as long as any append.
/// openraft's own deadline, that of a heartbeat, would never let a backlog pass a slow link.
pub(crate) async fn open<'s, S>(
    peer: &'s PeerClient,
    first: AppendEntriesRequest<TypeConfig>,
    input: S,
) -> Result<BoxStream<'s, Item>, RPCError<TypeConfig>>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
{
    let limit = peer.append_timeout;
    let failed = |error| peer.rpc_error(RPCTypes::AppendEntries, limit, error);
    let mut client = peer.client().map_err(failed)?;
    let (requests, queue) = mpsc::channel(QUEUED_REQUESTS_MAX);
    let sent_at = Instant::now();
    let first = request(first, peer.envelope());
    // The channel is new, so it has room.
    let _ = requests.try_send(first);
    let opening = client.stream_append(ReceiverStream::new(queue));
    let responses = match tokio::time::timeout(limit, opening).await {
        Ok(Ok(responses)) => responses.into_inner(),
        Ok(Err(status)) => return Err(failed(status.into())),
        Err(_) => return Err(failed(CallError::Timeout)),
    };
    let pipe = AppendPipeline {
        peer,
        input: Some(Box::pin(with_fewer_notices(input))),
        requests: Some(requests),
        responses,
        unanswered: VecDeque::from([sent_at]),
    };
    Ok(futures::stream::unfold(Some(pipe), AppendPipeline::next).boxed())
}

/// After each commit, openraft sends a request without entries, only to say what is committed. No client waits for that,
/// and the next request says it, too. So such a notice is left out if another request follows soon. openraft takes the
/// answer to a request for all earlier ones. A notice waits only if the last entries came soon, too: in a quiet cluster,
/// followers learn of each commit at once.
fn with_fewer_notices(
    input: impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
) -> impl Stream<Item = AppendEntriesRequest<TypeConfig>> {
    let start = (input.fuse(), Instant::now(), false);
    futures::stream::unfold(start, |(mut input, last, is_busy)| async move {
        let mut request = input.next().await?;
        let until = Instant::now() + NOTICE_DELAY;
        let mut follows_soon = last.elapsed() < NOTICE_DELAY;
        while is_busy
            && request.entries.is_empty()
            && let Ok(Some(next)) = tokio::time::timeout_at(until, input.next()).await
        {
            (request, follows_soon) = (next, true);
        }
        let is_busy = follows_soon && !request.entries.is_empty();
        Some((request, (input, Instant::now(), is_busy)))
    })
}

/// Both directions of an open stream.
struct AppendPipeline<'s, S> {
    peer: &'s PeerClient,
    /// Further requests from openraft. `None` after the end of the input.
    input: Option<S>,
    requests: Option<mpsc::Sender<v1::AppendRequest>>,
    responses: Streaming<v1::AppendResponse>,
    /// Send times of the unanswered requests, oldest first.
    unanswered: VecDeque<Instant>,
}

impl<S> AppendPipeline<'_, S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
{
    /// Sends requests until there is a response. The stream ends after an error and after any
    /// answer other than a match.
    async fn next(pipe: Option<Self>) -> Option<(Item, Option<Self>)> {
        let mut pipe = pipe?;
        match pipe.next_response().await {
            Ok(Some(Ok(matched))) => Some((Ok(Ok(matched)), Some(pipe))),
            Ok(Some(refused)) => Some((Ok(refused), None)),
            Ok(None) => None,
            Err(error) => {
                let timeout = pipe.peer.append_timeout;
                let error = pipe.peer.rpc_error(RPCTypes::AppendEntries, timeout, error);
                Some((Err(error), None))
            }
        }
    }

    async fn next_response(&mut self) -> Result<Option<AppendResult<TypeConfig>>, CallError> {
        loop {
            let deadline = match (self.unanswered.front(), &self.input) {
                (Some(sent), _) => *sent + self.peer.append_timeout,
                (None, Some(_)) => Instant::now() + IDLE,
                // openraft polls a stream to its end, and a paused follower would never close it.
                (None, None) => Instant::now() + self.peer.append_timeout,
            };
            tokio::select! {
                biased;
                response = self.responses.message() => {
                    let Some(response) = response? else {
                        return match self.unanswered.is_empty() {
                            true => Ok(None),
                            false => Err(CallError::Other("the stream was closed".to_owned())),
                        };
                    };
                    self.unanswered.pop_front();
                    return Ok(Some(result_from(response)?));
                }
                sent = send_next(&mut self.input, &self.requests) => match sent {
                    Some(()) => self.unanswered.push_back(Instant::now()),
                    None => {
                        // Close our direction. Responses still arrive.
                        self.input = None;
                        self.requests = None;
                    }
                },
                () = tokio::time::sleep_until(deadline) => {
                    if !self.unanswered.is_empty() {
                        return Err(CallError::Timeout);
                    }
                    if self.input.is_none() {
                        return Ok(None);
                    }
                }
            }
        }
    }
}

/// Sends the next request when there is one and the channel has room. Returns `None` at the end of
/// the input; never resolves after that.
async fn send_next<S>(
    input: &mut Option<S>,
    requests: &Option<mpsc::Sender<v1::AppendRequest>>,
) -> Option<()>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
{
    let (Some(input), Some(requests)) = (input, requests) else {
        return std::future::pending().await;
    };
    // Reserve room first, so that no request is lost if this future is dropped.
    let Ok(permit) = requests.reserve().await else {
        // The transport has closed the stream. The responses will contain the reason.
        return std::future::pending().await;
    };
    let next = input.next().await?;
    permit.send(request(next, None));
    Some(())
}

/// Leaves out a commit that a later leadership than `vote` has made. Before openraft 0.10.2, the stream of a former term
/// can pick one up, and the follower would apply entries that have been overwritten since. Both ends do this, because the
/// other one may be an earlier release.
fn own_commit(vote: &Vote, committed: Option<LogId>) -> Option<LogId> {
    committed.filter(|committed| committed.leader_id <= vote.leader_id)
}

pub(crate) fn request(
    append: AppendEntriesRequest<TypeConfig>,
    envelope: Option<v1::ReplicaEnvelope>,
) -> v1::AppendRequest {
    let committed = own_commit(&append.vote, append.leader_commit);
    v1::AppendRequest {
        envelope,
        vote: Some(codec::vote(&append.vote)),
        previous: append.prev_log_id.as_ref().map(codec::log_id),
        entries: append.entries.into_iter().map(codec::entry).collect(),
        committed: committed.as_ref().map(codec::log_id),
    }
}

pub(crate) fn request_from(
    append: v1::AppendRequest,
) -> Result<AppendEntriesRequest<TypeConfig>, DecodeError> {
    let prev_log_id = append.previous.map(codec::log_id_from);
    let vote = codec::vote_from(append.vote)?;
    let committed = append.committed.map(codec::log_id_from);
    Ok(AppendEntriesRequest {
        vote,
        prev_log_id,
        entries: codec::entries_from(prev_log_id.as_ref(), append.entries)?,
        leader_commit: own_commit(&vote, committed),
    })
}

pub(crate) fn result(result: AppendResult<TypeConfig>) -> v1::AppendResponse {
    use v1::append_response::{Matched, Result};
    let result = match result {
        Ok(last) => Result::Matched(Matched {
            last: last.as_ref().map(codec::log_id),
        }),
        // Without the hint, the leader finds the last matching entry by a binary search.
        Err(AppendError::Conflict { log_id, hint: _ }) => Result::Conflict(codec::log_id(&log_id)),
        Err(AppendError::HigherVote(vote)) => Result::HigherVote(codec::vote(&vote)),
    };
    v1::AppendResponse {
        result: Some(result),
    }
}

pub(crate) fn result_from(
    response: v1::AppendResponse,
) -> Result<AppendResult<TypeConfig>, DecodeError> {
    use v1::append_response::Result;
    Ok(
        match response.result.ok_or(DecodeError::Missing("result"))? {
            Result::Matched(matched) => Ok(matched.last.map(codec::log_id_from)),
            Result::Conflict(at) => Err(AppendError::Conflict {
                log_id: codec::log_id_from(at),
                hint: None,
            }),
            Result::HigherVote(vote) => Err(AppendError::HigherVote(codec::vote_from(Some(vote))?)),
        },
    )
}
