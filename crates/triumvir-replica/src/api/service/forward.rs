//! Forwards calls to the leader, so that clients may call any replica.
//!
//! A call is repeated while the leader changes and the caller's deadline has not passed. This is safe,
//! because all calls are idempotent: a commit has its transaction id, a registration its nonce, and a
//! membership change that is already made changes nothing.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::transport::Channel;
use tonic::{Request, Status};
use triumvir_transport::Origin;
use triumvir_wire::{ApiError, Applied, Code};

use super::deadline;
use crate::observe::metrics;
use crate::state::handle::Shared;
use crate::state::input::Input;
use crate::state::view::View;

/// Marks a forwarded call, so that it is not forwarded again.
const FORWARDED_METADATA: &str = "triumvir-forwarded";

/// How long a leader that is replaced may still answer.
const LAST_WORD: Duration = Duration::from_millis(50);

/// One call that the leader must answer.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    deadline: Instant,
    /// Whether another replica has forwarded this call.
    forwarded: bool,
    /// The error code for the caller if a leader may have accepted the call but did not answer in time.
    unanswered: Code,
    /// Who has made the call.
    pub(crate) origin: Origin,
    /// What an operator asks for with this call.
    action: Option<Arc<str>>,
}

/// The connection to another replica that leads.
#[derive(Clone, Debug)]
pub(crate) struct Leader {
    pub(crate) channel: Channel,
    /// The time until the call's deadline.
    time_left: Duration,
    /// This replica's id.
    replica: u64,
    /// Who has made the call.
    origin: Origin,
}

impl Leader {
    /// The request that forwards `message`.
    pub(crate) fn request<M>(&self, message: M) -> Request<M> {
        let mut request = Request::new(message);
        request.set_timeout(self.time_left);
        let replica = MetadataValue::from(self.replica);
        request.metadata_mut().insert(FORWARDED_METADATA, replica);
        self.origin.forward(request.metadata_mut());
        request
    }
}

impl Call {
    pub(crate) fn new(metadata: &MetadataMap, default: Duration, unanswered: Code) -> Self {
        Self {
            deadline: deadline::deadline(metadata, default),
            forwarded: metadata.contains_key(FORWARDED_METADATA),
            unanswered,
            origin: Origin::of(metadata),
            action: None,
        }
    }

    /// A call that was made at this replica by `origin`, who waits for `time`.
    pub(crate) fn within(time: Duration, unanswered: Code, origin: Origin) -> Self {
        Self {
            deadline: deadline::within(time),
            forwarded: false,
            unanswered,
            origin,
            action: None,
        }
    }

    /// Lets the leader record in the log what an operator asks for, before it carries out the call.
    pub(crate) fn audited(self, action: String) -> Self {
        let action = Some(action.into());
        Self { action, ..self }
    }

    pub(crate) fn is_forwarded(&self) -> bool {
        self.forwarded
    }

    pub(crate) fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Lets the leader answer the call: `local` if this replica leads, otherwise `remote`. `local` returns
    /// `None` if this replica has stopped leading.
    pub(crate) async fn at_leader<T, L, R>(
        &self,
        shared: &Shared,
        local: impl Fn() -> L,
        remote: impl Fn(Leader) -> R,
    ) -> Result<T, ApiError>
    where
        L: Future<Output = Option<Result<T, ApiError>>>,
        R: Future<Output = Result<T, Status>>,
    {
        let _open = shared.calls.token();
        // A change of a saga that waits for a transaction is retried, too. It has had no effect, so it leaves no doubt.
        let (mut maybe_accepted, mut has_waited) = (false, false);
        let changes = self.unanswered != Code::NoAnswer;
        let mut unrecorded = self.action.clone();
        let mut view = shared.view.clone();
        loop {
            if shared.inbox.is_closed() {
                let stopped = if maybe_accepted {
                    self.unanswered
                } else {
                    Code::NoLeader
                };
                return Err(ApiError::new(stopped, "the replica has stopped"));
            }
            let (leads, known) = {
                let now = view.borrow_and_update();
                (now.leading.is_some(), now.leader)
            };
            if leads {
                let answer = async {
                    if let Some(action) = unrecorded.clone() {
                        let by = self.origin.uri().into();
                        let audit = |reply| Input::Audit { by, action, reply };
                        shared.ask(audit).await?;
                        unrecorded = None;
                    }
                    local().await
                };
                match timeout_at(self.deadline, answer).await {
                    Ok(Some(Ok(answer))) => return Ok(answer),
                    Ok(Some(Err(failure))) if failure.code == Code::SagaUnanswered => {
                        has_waited = true
                    }
                    Ok(Some(Err(failure))) => {
                        maybe_accepted |= retry_or_fail(failure, maybe_accepted && changes)?;
                    }
                    Ok(None) => maybe_accepted = true,
                    Err(_) => return Err(self.unanswered(true)),
                }
            } else if self.forwarded && known != Some(shared.config.replica) {
                return Err(self.unanswered(maybe_accepted));
            } else if let Some(leader) = self.leader(shared) {
                let answer = unless_replaced(view.clone(), known, remote(leader));
                match timeout_at(self.deadline, answer).await {
                    Ok(Ok(answer)) => return Ok(answer),
                    Ok(Err(status)) => {
                        let failure = ApiError::from_status(&status);
                        // A draining leader is about to be replaced: try again.
                        if failure.code != Code::Draining {
                            maybe_accepted |= retry_or_fail(failure, maybe_accepted && changes)?;
                        }
                    }
                    Err(_) => return Err(self.unanswered(true)),
                }
            }
            tokio::select! {
                _ = view.changed() => {}
                () = tokio::time::sleep(Shared::RETRY_PAUSE) => {}
                () = sleep_until(self.deadline) => return Err(self.unanswered(maybe_accepted || has_waited)),
            }
        }
    }

    fn leader(&self, shared: &Shared) -> Option<Leader> {
        let address = shared.leader_address()?;
        let channel = shared.peer_channels.to(&address).ok()?;
        let time_left = self.deadline.saturating_duration_since(Instant::now());
        Some(Leader {
            channel,
            time_left,
            replica: shared.config.replica,
            origin: self.origin.clone(),
        })
    }

    fn unanswered(&self, maybe_accepted: bool) -> ApiError {
        match maybe_accepted {
            true => ApiError::from(self.unanswered),
            false => ApiError::from(Code::NoLeader),
        }
    }
}

/// Waits for the answer of `leader`, until another replica leads. A machine that is lost sends no reset, and the
/// connection's keepalive would notice it only seconds later.
async fn unless_replaced<T>(
    mut view: watch::Receiver<View>,
    leader: Option<u64>,
    answer: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let replaced = async {
        // A closed channel means that the process ends.
        let _ = view
            .wait_for(|now| now.leader.is_some() && now.leader != leader)
            .await;
        tokio::time::sleep(LAST_WORD).await;
    };
    tokio::select! {
        biased;
        answer = answer => answer,
        () = replaced => Err(ApiError::new(Code::Transport, "another replica leads now").into()),
    }
}

/// Decides what to do after `failure`: `Err` is the answer to the caller, `Ok` means to try again. The
/// value in `Ok` says whether a leader may have accepted the call.
///
/// If an earlier attempt may have been accepted, a later refusal does not prove that nothing was applied.
fn retry_or_fail(failure: ApiError, maybe_accepted: bool) -> Result<bool, ApiError> {
    match failure.code {
        Code::NoLeader | Code::Unreachable => Ok(false),
        Code::OutcomeUnknown
        | Code::NoAnswer
        | Code::SagaUnanswered
        | Code::Transport
        | Code::Stopped => Ok(true),
        // Another transaction has the id: this one was never applied and never will be.
        Code::IdInUse => Err(failure),
        // An earlier leader may have committed it before the horizon passed its id.
        Code::IdExpired if maybe_accepted => {
            Err(ApiError::new(Code::OutcomeUnknown, &failure.detail))
        }
        code if maybe_accepted && code.is_retryable() => Ok(true),
        _ if maybe_accepted && failure.applied == Applied::NotApplied => {
            Err(failure.with_applied(Applied::Unknown))
        }
        _ => Err(failure),
    }
}

/// The status that the caller receives for `failure`, with the leader's address.
pub(crate) fn status(shared: &Shared, failure: ApiError) -> Status {
    refusal(shared, failure).into()
}

/// Counts and logs `failure` and adds the leader's address.
pub(crate) fn refusal(shared: &Shared, failure: ApiError) -> ApiError {
    metrics::refused(failure.code);
    tracing::debug!(code = %failure.code, detail = failure.detail, "a call failed");
    let leader = shared.leader_hint().or(failure.leader.clone());
    failure.with_leader(leader)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_silent_leader_is_left_when_another_replica_leads() {
        let (sender, view) = watch::channel(View::default());
        let silence = std::future::pending::<Result<(), Status>>();
        let mut call = std::pin::pin!(unless_replaced(view, Some(1), silence));
        for leader in [Some(1), None] {
            sender.send_modify(|view| view.leader = leader);
            assert!(
                tokio::time::timeout(2 * LAST_WORD, &mut call)
                    .await
                    .is_err()
            );
        }
        sender.send_modify(|view| view.leader = Some(2));
        let failure = ApiError::from_status(&call.await.unwrap_err());
        assert_eq!(retry_or_fail(failure, false), Ok(true));
    }

    #[test]
    fn a_refusal_does_not_prove_that_an_earlier_attempt_was_not_applied() {
        let retry = |code, maybe_accepted| retry_or_fail(ApiError::from(code), maybe_accepted);
        for maybe_accepted in [false, true] {
            assert_eq!(retry(Code::Unreachable, maybe_accepted), Ok(false));
            assert_eq!(retry(Code::Transport, maybe_accepted), Ok(true));
            let in_use = retry(Code::IdInUse, maybe_accepted).unwrap_err();
            assert_eq!(in_use.applied, Applied::NotApplied);
        }
        assert_eq!(
            retry(Code::Busy, false).unwrap_err().applied,
            Applied::NotApplied
        );
        assert_eq!(retry(Code::Busy, true), Ok(true));
        for code in [Code::UnknownParticipant, Code::SagaConflict] {
            assert_eq!(retry(code, true).unwrap_err().applied, Applied::Unknown);
        }
        let expired = |maybe_accepted| retry(Code::IdExpired, maybe_accepted).unwrap_err().code;
        assert_eq!(expired(false), Code::IdExpired);
        assert_eq!(expired(true), Code::OutcomeUnknown);
    }
}
