//! Commits a transaction: repeats one attempt until its outcome is known, and starts new attempts
//! after conflicts.

use std::time::Duration;

use futures::future::BoxFuture;
use tokio::time::{Instant, sleep};
use triumvir_protocol::TxnId;
use triumvir_wire::v1::cluster_client::ClusterClient;
use triumvir_wire::{Applied, Code, Failure, ids, limits, v1};

use crate::call::{CallError, call, call_at, min_time, pauses};
use crate::replicas::Replicas;
use crate::stub::{timed, unreadable};
use crate::{CommitError, Committed, EndedOtherwise, Outcome, Results};

/// The ids of one attempt.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempt {
    pub(crate) txn: TxnId,
    /// Whether the id is new, so that no earlier call can have used it.
    pub(crate) drawn: bool,
    /// Whether the caller does not know the id yet, so that another one may take its place.
    pub(crate) replaceable: bool,
    /// The id of the first attempt at the same work, if this is not the first.
    pub(crate) first_attempt: Option<TxnId>,
}

/// Commits `request`, after adding the ids of `attempt`. With `retry`, starts a new attempt after
/// each conflict.
pub(crate) fn commit(
    replicas: &Replicas,
    request: v1::CommitRequest,
    attempt: Attempt,
    retry: bool,
    deadline: Instant,
) -> BoxFuture<'_, Result<Committed, CommitError>> {
    // Boxed, so that it is compiled here and not in every program that commits.
    Box::pin(attempts(replicas, request, attempt, retry, deadline))
}

async fn attempts(
    replicas: &Replicas,
    mut request: v1::CommitRequest,
    mut attempt: Attempt,
    retry: bool,
    deadline: Instant,
) -> Result<Committed, CommitError> {
    let mut pauses = pauses(Duration::from_millis(2), Duration::from_millis(100));
    let min_time = min_time(deadline);
    for attempts in 1.. {
        let Attempt {
            txn, first_attempt, ..
        } = attempt;
        request.txn = ids::txn_bytes(txn);
        request.first_attempt = first_attempt.map(ids::txn_bytes).unwrap_or_default();
        request.own_id = attempt.replaceable;
        let ended = match until_known(replicas, &request, attempt, deadline).await {
            Err(CommitError::Refused(failure))
                if attempt.replaceable
                    && expired_unused(replicas, txn, &failure, deadline).await =>
            {
                attempt.txn = replicas.ids.draw();
                continue;
            }
            ended => ended?,
        };
        let cause = match ended.outcome {
            _ if !ended.otherwise.is_empty() => {
                let parts = ended.otherwise;
                return Err(CommitError::EndedOtherwise { txn, parts });
            }
            Outcome::Committed => {
                return Ok(Committed {
                    txn,
                    attempts,
                    results: ended.results,
                    applying: ended.applying,
                });
            }
            Outcome::Aborted(cause) => cause,
        };
        let pause = pauses.next().unwrap_or_default();
        let in_time = Instant::now() + pause + min_time < deadline;
        let again = retry && cause.is_retryable() && in_time && attempts < u32::MAX;
        if again {
            sleep(pause).await;
        }
        // The pause may have taken longer.
        if !again || Instant::now() + min_time >= deadline {
            return Err(CommitError::Aborted {
                txn,
                cause,
                attempts,
            });
        }
        tracing::debug!(%txn, %cause, attempts, "the transaction was aborted; trying again");
        let first_attempt = Some(first_attempt.unwrap_or(txn));
        attempt = Attempt {
            txn: replicas.ids.draw(),
            drawn: true,
            replaceable: true,
            first_attempt,
        };
    }
    unreachable!("the loop ends by returning")
}

/// Whether the new id `txn` was refused only because the cluster has forgotten outcomes of times that are still to
/// come: its clocks were ahead. The next ids lie above them.
pub(crate) async fn expired_unused(
    replicas: &Replicas,
    txn: TxnId,
    refused: &Failure,
    deadline: Instant,
) -> bool {
    refused.code == Code::IdExpired && pass_horizon(replicas, txn, deadline).await
}

/// Whether the cluster's horizon covers `txn`. The next ids then lie above it.
pub(crate) async fn pass_horizon(replicas: &Replicas, txn: TxnId, deadline: Instant) -> bool {
    let status = call(
        replicas,
        deadline,
        Code::NoAnswer,
        |channel, time| async move {
            let mut client =
                ClusterClient::new(channel).max_decoding_message_size(limits::RESPONSE_BYTES_MAX);
            client.status(timed(v1::StatusRequest {}, time)).await
        },
    );
    let horizon = status
        .await
        .map(|status| ids::txn("horizon", &status.horizon));
    let Some(horizon) = horizon
        .ok()
        .and_then(Result::ok)
        .filter(|horizon| txn <= *horizon)
    else {
        return false;
    };
    replicas.ids.stay_above(horizon);
    true
}

/// Repeats one attempt with the same request until its outcome is known.
async fn until_known(
    replicas: &Replicas,
    request: &v1::CommitRequest,
    attempt: Attempt,
    deadline: Instant,
) -> Result<Ended, CommitError> {
    let answer = send(replicas, request, deadline);
    let response = answer.await.map_err(|error| commit_error(error, attempt))?;
    read(response, attempt.txn).map_err(|failure| CommitError::Unknown {
        txn: attempt.txn,
        last: failure,
    })
}

/// Sends `request` until a replica gives an answer that a repetition cannot change.
pub(crate) async fn send(
    replicas: &Replicas,
    request: &v1::CommitRequest,
    deadline: Instant,
) -> Result<v1::CommitResponse, CallError> {
    let answer = call_at(replicas, deadline, Code::OutcomeUnknown, |replica, time| {
        let (replica, request) = (replica.clone(), request.clone());
        async move { replica.commits.commit(replica.channel, request, time).await }
    });
    answer.await
}

/// What `response` means for the caller.
pub(crate) fn conclude(
    response: v1::CommitResponse,
    txn: TxnId,
    attempts: u32,
) -> Result<Committed, CommitError> {
    let ended = read(response, txn).map_err(|last| CommitError::Unknown { txn, last })?;
    match ended.outcome {
        _ if !ended.otherwise.is_empty() => Err(CommitError::EndedOtherwise {
            txn,
            parts: ended.otherwise,
        }),
        Outcome::Committed => Ok(Committed {
            txn,
            attempts,
            results: ended.results,
            applying: ended.applying,
        }),
        Outcome::Aborted(cause) => Err(CommitError::Aborted {
            txn,
            cause,
            attempts,
        }),
    }
}

/// Converts the error of a call: the transaction was refused, or its outcome is unknown.
fn commit_error(error: CallError, attempt: Attempt) -> CommitError {
    let CallError {
        last,
        maybe_applied,
        maybe_earlier,
        ..
    } = error;
    if attempt.drawn && last.code == Code::IdExpired && !maybe_earlier {
        return CommitError::Refused(last.with_applied(Applied::NotApplied));
    }
    // A retryable refusal, such as `Busy`, is only about this call. An earlier call with the same id
    // may have been accepted.
    let maybe_earlier = !attempt.drawn && last.is_retryable();
    if maybe_applied || maybe_earlier {
        CommitError::unknown(attempt.txn, last)
    } else {
        CommitError::Refused(last)
    }
}

/// The content of a response.
struct Ended {
    outcome: Outcome,
    results: Results,
    applying: Vec<String>,
    otherwise: Vec<EndedOtherwise>,
}

fn read(response: v1::CommitResponse, txn: TxnId) -> Result<Ended, Failure> {
    if response.txn != ids::txn_bytes(txn) {
        return Err(Failure::new(
            Code::Internal,
            "the answer is about another transaction",
        ));
    }
    let Some(outcome) = response.outcome else {
        return Err(Failure::new(Code::Internal, "the answer has no outcome"));
    };
    Ok(Ended {
        outcome: Outcome::from_wire(outcome).map_err(|error| unreadable(&error))?,
        results: Results::from_wire(response.results),
        applying: response.applying,
        otherwise: EndedOtherwise::from_wire(response.ended_otherwise),
    })
}
