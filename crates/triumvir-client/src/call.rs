//! Repeats a call, at the leader or at another replica, until it succeeds or its deadline passes.

use std::collections::BTreeSet;
use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBackoff, ExponentialBuilder};
use tokio::time::{Instant, sleep_until, timeout_at};
use tonic::{Request, Response, Status};
use triumvir_transport::Link;
use triumvir_wire::status::{CODE_METADATA, LEADER_METADATA};
use triumvir_wire::{ApiError, Applied, Code, Failure, Reason};

use crate::Client;
use crate::replicas::{Replica, Replicas};
use crate::silence::unless_replaced;
use crate::stub::timed;

/// The maximum time before the deadline that is reserved for the transport of the answer.
const ANSWER_TRANSPORT_MAX: Duration = Duration::from_millis(250);

/// A call that had no effect is repeated only if this much time is left, or a tenth of its timeout
/// if that is less. If the deadline interrupted the repetition, it would be unknown whether the
/// call had an effect.
const MIN_TIME: Duration = Duration::from_millis(100);

const TOO_LATE: &str = "the deadline had passed before the call";

/// The error of a call of which every attempt has failed.
#[derive(Debug)]
pub(crate) struct CallError {
    /// The last failure. If any replica has answered, failures to connect are ignored.
    pub(crate) last: Failure,
    /// The reason of that failure.
    pub(crate) reason: Reason,
    /// Whether one of the attempts may have had an effect.
    pub(crate) maybe_applied: bool,
    /// Whether that is so for an attempt before the last one.
    pub(crate) maybe_earlier: bool,
}

impl CallError {
    /// The failure of a call that asks for an outcome: the outcome is still unknown.
    pub(crate) fn into_open_question(self) -> Failure {
        self.last.with_applied(Applied::Unknown)
    }

    /// The failure of a call that only reads.
    pub(crate) fn into_read_failure(self) -> Failure {
        self.last.with_applied(Applied::NotApplied)
    }

    /// The failure of a call that changes something. The refusal of a retry says nothing about an attempt without an
    /// answer, and may even be the result of its success.
    pub(crate) fn into_change_failure(self) -> ApiError {
        let last = ApiError::from(self.last).because(self.reason);
        match self.maybe_applied {
            true => last.with_applied(Applied::Unknown),
            false => last,
        }
    }
}

impl Client {
    /// Makes a call that changes nothing, with retries.
    pub(crate) async fn read<M: Clone, T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        message: M,
        send: impl Fn(Link, Request<M>) -> F,
    ) -> Result<T, Failure> {
        let send = |link, time| send(link, timed(message.clone(), time));
        let answer = call(self.replicas(), self.deadline(), Code::NoAnswer, send).await;
        answer.map_err(CallError::into_read_failure)
    }

    /// Makes a call that changes something, with retries. Its failure says *unknown* if any attempt may have had an effect.
    pub(crate) async fn change<M: Clone, T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        message: M,
        send: impl Fn(Link, Request<M>) -> F,
    ) -> Result<T, Failure> {
        let send = |link, time| send(link, timed(message.clone(), time));
        let answer = call(self.replicas(), self.deadline(), Code::NoAnswer, send).await;
        Ok(answer.map_err(CallError::into_change_failure)?)
    }
}

/// Repeats a call until it succeeds, fails with an error that repeating cannot resolve, or reaches
/// the deadline.
///
/// `send` must send the same request in every attempt, so that the server recognizes repetitions.
/// The second argument of `send` is the timeout for the server. An attempt without an answer fails
/// with the code `on_timeout`.
pub(crate) async fn call<T, F>(
    replicas: &Replicas,
    deadline: Instant,
    on_timeout: Code,
    send: impl Fn(Link, Duration) -> F,
) -> Result<T, CallError>
where
    F: Future<Output = Result<Response<T>, Status>>,
{
    let send = |replica: &Replica, time| send(replica.channel.clone(), time);
    call_at(replicas, deadline, on_timeout, send).await
}

/// Like [`call`], but passes the whole [`Replica`] to `send`.
pub(crate) async fn call_at<T, F>(
    replicas: &Replicas,
    deadline: Instant,
    on_timeout: Code,
    send: impl Fn(&Replica, Duration) -> F,
) -> Result<T, CallError>
where
    F: Future<Output = Result<Response<T>, Status>>,
{
    replicas.probe(deadline).await;
    let mut pauses = pauses(Duration::from_millis(10), Duration::from_millis(200));
    let min_time = min_time(deadline);
    let (mut maybe_applied, mut maybe_earlier) = (false, false);
    // Addresses at which another service answers. If that is so at all addresses, the call fails.
    let mut others = BTreeSet::new();
    let mut last: Option<ApiError> = None;
    // If a replica names the leader, the client calls the leader without a pause. If this call
    // fails, too, there is a pause, so that outdated answers cannot cause a busy loop.
    let mut may_skip_pause = true;
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() || last.is_some() && !maybe_applied && left < min_time {
            break;
        }
        let replica = replicas.current();
        let attempt = unless_replaced(replicas, &replica, send(&replica, server_time(left)));
        let answer = timeout_at(deadline, attempt).await;
        let failure = match answer {
            Ok(Ok(response)) => {
                if let Some(leader) = leader(&response) {
                    replicas.prefer_leader(&replica, leader);
                }
                return Ok(response.into_inner());
            }
            Ok(Err(status)) => {
                if is_from_another_service(&status) {
                    others.insert(replica.address.clone());
                }
                if others.len() == replicas.count() {
                    ApiError::from_status(&status)
                } else {
                    failure_from(&replica, &status)
                }
            }
            Err(_) => {
                let what = format!("{} did not answer in time", replica.address);
                ApiError::new(on_timeout, what)
            }
        };
        tracing::debug!(address = replica.address, %failure, "an attempt failed");
        maybe_earlier = maybe_applied;
        maybe_applied |= failure.applied != Applied::NotApplied || failure.code == Code::NoAnswer;
        let leader_is_known = choose_next(replicas, &replica, &failure);
        // A participant may be away for long. The caller knows best whether to wait.
        let lasts = matches!(failure.code, Code::ParticipantAway | Code::CannotHold);
        let again = failure.is_retryable() && !lasts;
        // The answer of a replica is more useful than the failure to connect to another replica.
        let has_answer = last
            .as_ref()
            .is_some_and(|last| last.code != Code::Unreachable);
        if failure.code != Code::Unreachable || !has_answer {
            last = Some(failure);
        }
        if !again {
            break;
        }
        if leader_is_known && may_skip_pause {
            may_skip_pause = false;
            continue;
        }
        let pause = pauses.next().unwrap_or_default();
        sleep_until(deadline.min(Instant::now() + pause)).await;
        may_skip_pause = true;
    }
    let last = last.unwrap_or_else(|| ApiError::new(Code::BadDeadline, TOO_LATE));
    Err(CallError {
        last: last.failure,
        reason: last.reason,
        maybe_applied,
        maybe_earlier,
    })
}

/// Whether the status comes from another service, or from a proxy that has lost its route: the method
/// is unknown, and the error code is missing that replicas add to every refusal.
fn is_from_another_service(status: &Status) -> bool {
    let has_code = status.metadata().contains_key(CODE_METADATA);
    status.code() == tonic::Code::Unimplemented && !has_code
}

/// The failure in a status from `replica`.
pub(crate) fn failure_from(replica: &Replica, status: &Status) -> ApiError {
    if is_from_another_service(status) {
        let detail = format!("what answers at {} is no replica", replica.given);
        let failure = ApiError::new(Code::Unreachable, detail);
        // Without the headers of gRPC, this is the page of a gateway, which may have passed the request on.
        return match status.metadata().contains_key("content-type") {
            true => failure,
            false => failure.with_applied(Applied::Unknown),
        };
    }
    let mut error = ApiError::from_status(status);
    let failure = &mut error.failure;
    if failure.code == Code::NoLeader {
        failure.detail = match failure.detail.as_str() {
            detail if detail == failure.code.title() => {
                format!("{} answered, but cannot reach a leader", replica.given)
            }
            detail => format!("{}: {detail}", replica.given),
        };
    }
    error
}

/// Chooses the replica for the next attempt. Returns true if the failure names another replica as
/// the leader.
pub(crate) fn choose_next(replicas: &Replicas, replica: &Replica, failure: &Failure) -> bool {
    if let Some(leader) = &failure.leader
        && replicas.prefer_leader(replica, leader)
    {
        return true;
    }
    if !matches!(
        failure.code,
        Code::Busy | Code::TooManyOpen | Code::MemoryBudget | Code::IdContested
    ) {
        replicas.prefer_another(replica, failure);
    }
    false
}

/// The minimum time before `deadline` for another attempt: 100 ms, but at most a tenth of the time
/// from now until `deadline`. If an earlier attempt may have had an effect, there is no minimum: another
/// attempt can only make the outcome known.
pub(crate) fn min_time(deadline: Instant) -> Duration {
    MIN_TIME.min(deadline.saturating_duration_since(Instant::now()) / 10)
}

/// An endless sequence of growing pauses with jitter.
pub(crate) fn pauses(min: Duration, max: Duration) -> ExponentialBackoff {
    ExponentialBuilder::new()
        .with_min_delay(min)
        .with_max_delay(max)
        .with_jitter()
        .without_max_times()
        .build()
}

/// The timeout for the server. `left` is the time until the deadline. A part of it is reserved for
/// the transport of the answer.
fn server_time(left: Duration) -> Duration {
    left - (left / 10).min(ANSWER_TRANSPORT_MAX)
}

fn leader<T>(response: &Response<T>) -> Option<&str> {
    response
        .metadata()
        .get(LEADER_METADATA)
        .and_then(|leader| leader.to_str().ok())
}
