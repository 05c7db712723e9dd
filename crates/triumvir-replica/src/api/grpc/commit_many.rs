//! `CommitMany`: many commits on one stream. One task serves the stream, and answers that are ready at the
//! same time share a frame.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, Stream, StreamExt as _};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use triumvir_transport::Origin;
use triumvir_wire::v1::numbered_answer::Result as Answered;
use triumvir_wire::{ApiError, Code, limits, v1};

use crate::api::service::Service;
use crate::api::service::forward::{Call, refusal};
use crate::state::handle::Shared;

/// While this many commits of one stream are in progress, no further frame is read from the connection.
const IN_PROGRESS_MAX: usize = limits::FRAME_MESSAGES_MAX;
/// How many frames may wait for a slow client.
const FRAMES_MAX: usize = 4;

pub(super) type Answers = ReceiverStream<Result<v1::CommitAnswers, Status>>;

/// Serves `frames` until they end and every commit is answered, or until the client closes the stream.
///
/// A frame that is too large or has too many commits is refused, and no later frame is read. The commits in
/// the refused frame get no answer: when all earlier commits are answered, the stream ends with an error.
pub(super) fn serve(
    service: Service,
    shared: Arc<Shared>,
    origin: Origin,
    frames: Streaming<v1::CommitFrame>,
) -> Answers {
    let (sender, answers) = mpsc::channel(FRAMES_MAX);
    tokio::spawn(async move {
        tokio::select! {
            () = sender.closed() => {}
            () = answer(&service, &shared, &origin, frames, &sender) => {}
        }
    });
    ReceiverStream::new(answers)
}

async fn answer(
    service: &Service,
    shared: &Shared,
    origin: &Origin,
    mut frames: Streaming<v1::CommitFrame>,
    sender: &mpsc::Sender<Result<v1::CommitAnswers, Status>>,
) {
    let mut in_progress = FuturesUnordered::new();
    let mut open = true;
    let mut refused = None;
    let too_large = |detail| Status::from(ApiError::new(Code::RequestTooLarge, detail));
    while open || !in_progress.is_empty() {
        tokio::select! {
            frame = frames.next(), if open && in_progress.len() < IN_PROGRESS_MAX => match frame {
                Some(Ok(frame)) if frame.commits.len() > limits::FRAME_COMMITS_MAX => {
                    open = false;
                    let max = limits::FRAME_COMMITS_MAX;
                    refused = Some(too_large(format!("a frame has more than {max} commits")));
                }
                Some(Ok(frame)) => {
                    let commits = frame.commits.into_iter();
                    in_progress.extend(commits.map(|c| commit(service, shared, origin, c)));
                }
                Some(Err(status)) => {
                    open = false;
                    refused = match status.code() {
                        tonic::Code::OutOfRange => Some(too_large(status.message().to_owned())),
                        // The caller's token has ended, or it is revoked.
                        tonic::Code::Unauthenticated => Some(status),
                        _ => None,
                    };
                }
                None => open = false,
            },
            Some(first) = in_progress.next(), if !in_progress.is_empty() => {
                let frame = gather(shared, first, &mut in_progress);
                if sender.send(Ok(frame)).await.is_err() {
                    return;
                }
            }
        }
    }
    if let Some(status) = refused {
        // An error here means that the client has closed the stream.
        let _ = sender.send(Err(status)).await;
    }
}

/// Gathers the answers that are ready into one frame.
fn gather(
    shared: &Shared,
    first: v1::NumberedAnswer,
    in_progress: &mut (impl Stream<Item = v1::NumberedAnswer> + Unpin),
) -> v1::CommitAnswers {
    let mut bytes = size(&first);
    let mut answers = vec![first];
    while bytes < limits::FRAME_BYTES_TARGET
        && let Some(Some(answer)) = in_progress.next().now_or_never()
    {
        bytes += size(&answer);
        answers.push(answer);
    }
    let leader = shared.leader_address().unwrap_or_default();
    v1::CommitAnswers { answers, leader }
}

fn size(answer: &v1::NumberedAnswer) -> usize {
    match &answer.result {
        Some(Answered::Response(response)) => {
            response.results.iter().map(|part| part.results.len()).sum()
        }
        _ => 0,
    }
}

async fn commit(
    service: &Service,
    shared: &Shared,
    origin: &Origin,
    commit: v1::NumberedCommit,
) -> v1::NumberedAnswer {
    let v1::NumberedCommit {
        number,
        request,
        timeout_millis,
    } = commit;
    let time = match timeout_millis {
        0 => shared.config.call_timeout,
        millis => Duration::from_millis(millis),
    };
    let call = Call::within(time, Code::OutcomeUnknown, origin.clone());
    let result = match request {
        Some(request) => Service::commit(service, call, request).await,
        None => Err(ApiError::new(Code::Malformed, "a commit without a request")),
    };
    let result = match result {
        Ok(response) => Answered::Response(response),
        Err(failure) => Answered::Refusal(refusal(shared, failure).into()),
    };
    let result = Some(result);
    v1::NumberedAnswer { number, result }
}
