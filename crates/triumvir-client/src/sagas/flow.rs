//! What a step says about the rest of its saga, and how it takes long. docs/use/saga-paths.md explains both.

use std::fmt::Display;
use std::time::{Duration, SystemTime};

use parking_lot::{Mutex, MutexGuard};
use serde_json::Value;
use tokio::time::{Instant, sleep_until};
use triumvir_wire::v1::saga_release::Why;
use triumvir_wire::v1::saga_then::Wake;
use triumvir_wire::{Code, Failure, ids, v1};

use super::{StepAttempt, StepError, Stub, millis};
use crate::Part;

/// What the clones of an attempt share.
#[derive(Debug)]
pub(super) struct Flow {
    pub(super) parts: Vec<(String, Part)>,
    pub(super) then: v1::SagaThen,
    /// The result in the marker of a local step. It replaces that of the function.
    pub(super) marked: Option<String>,
    pub(super) traceback: String,
    later: Option<v1::SagaLater>,
    /// When the cluster takes the attempt back.
    deadline: Instant,
    /// When it has last sent a heartbeat.
    beaten: Option<Instant>,
    /// How many it has sent.
    beats: u64,
    /// The latest progress, until the cluster has answered a heartbeat with it.
    unstored: Option<String>,
    /// A heartbeat has told the function that its attempt was taken back.
    is_lost: bool,
    /// A heartbeat has told the function that its saga is to be undone.
    is_cancelled: bool,
}

impl Flow {
    pub(super) fn new(timeout: Duration) -> Mutex<Self> {
        Mutex::new(Self {
            parts: Vec::new(),
            then: v1::SagaThen::default(),
            marked: None,
            traceback: String::new(),
            later: None,
            deadline: Instant::now() + timeout,
            beaten: None,
            beats: 0,
            unstored: None,
            is_lost: false,
            is_cancelled: false,
        })
    }
}

impl StepAttempt {
    pub(super) fn flow(&self) -> MutexGuard<'_, Flow> {
        self.flow.lock()
    }

    /// If this attempt commits, the step with this name is next.
    pub fn go_to(&self, step: &str) {
        // An empty name would end the saga.
        let step = if step.is_empty() { " " } else { step }.into();
        self.flow().then.choice = Some(v1::SagaGoto { step });
    }

    /// If this attempt commits, the saga is done.
    pub fn end(&self) {
        self.flow().then.choice = Some(v1::SagaGoto::default());
    }

    /// The next step begins so long after this one. If it is a wait, it runs out then.
    pub fn wake_after(&self, time: Duration) {
        self.flow().then.wake = Some(Wake::AfterMillis(millis(time)));
    }

    /// Like [`StepAttempt::wake_after`], for a point in time.
    pub fn wake_at(&self, time: SystemTime) {
        let since = time
            .duration_since(SystemTime::UNIX_EPOCH)
            .unwrap_or_default();
        self.flow().then.wake = Some(Wake::AtMillis(millis(since)));
    }

    /// If this attempt commits, it starts the new saga `KIND/KEY` as a child. `input` is JSON.
    pub fn start_child(&self, name: &str, input: impl Display) {
        let (name, input) = (name.into(), input.to_string());
        self.flow().then.children.push(v1::NewSaga { name, input });
    }

    /// Return this error, or [abort](StepAttempt::abort) with it, to get another attempt after `time`. That is no failure.
    #[must_use]
    pub fn later(&self, time: Duration, progress: Option<Value>) -> StepError {
        self.flow().later = Some(v1::SagaLater {
            after_millis: millis(time),
            progress: progress.map(|value| value.to_string()),
        });
        "the step has asked for a later attempt".into()
    }

    /// Gives a call its whole time again, and stores its `progress` for the next attempt. Heartbeats that come soon after
    /// another are dropped, and so is one that does not reach the cluster. The next one sends their progress.
    ///
    /// # Errors
    ///
    /// The attempt was taken back, or its saga is to be undone. Return this error.
    pub async fn heartbeat(&self, progress: Option<Value>) -> Result<(), StepError> {
        let (now, pause) = (Instant::now(), Duration::from_secs(1).min(self.timeout / 4));
        let request = {
            let mut flow = self.flow();
            flow.unstored = progress
                .map(|value| value.to_string())
                .or(flow.unstored.take());
            let is_due = !flow.is_lost && flow.beaten.is_none_or(|last| now >= last + pause);
            is_due.then(|| self.next_heartbeat(&mut flow))
        };
        if let Some(request) = request {
            self.send_heartbeat(request).await?;
        }
        if self.flow().is_lost {
            return Err("the attempt was taken back".into());
        }
        if self.flow().is_cancelled {
            return Err(self.later(Duration::ZERO, None));
        }
        Ok(())
    }

    /// The next attempt is to get the last progress.
    pub(super) async fn flush_progress(&self) {
        let request = {
            let mut flow = self.flow();
            (flow.unstored.is_some() && !flow.is_lost).then(|| self.next_heartbeat(&mut flow))
        };
        if let Some(request) = request {
            let _ = self.send_heartbeat(request).await;
        }
    }

    /// The number and the progress are taken under one lock, so a higher number never has an older progress.
    fn next_heartbeat(&self, flow: &mut Flow) -> v1::HeartbeatRequest {
        flow.beaten = Some(Instant::now());
        flow.beats += 1;
        v1::HeartbeatRequest {
            number: flow.beats,
            kind: self.saga.split('/').next().unwrap_or_default().into(),
            txn: ids::txn_bytes(self.txn()),
            progress: flow.unstored.clone(),
            passed: None,
        }
    }

    async fn send_heartbeat(&self, request: v1::HeartbeatRequest) -> Result<(), Failure> {
        let (sent, progress, number) = (Instant::now(), request.progress.clone(), request.number);
        let send = |mut stub: Stub, request| async move { stub.heartbeat(request).await };
        let sagas = self.client.sagas();
        let answer = match sagas
            .call(request, Duration::ZERO, Code::NoAnswer, send)
            .await
        {
            Err(error) if error.last.is_retryable() => return Ok(()),
            answer => answer,
        };
        let mut flow = self.flow();
        // A heartbeat with a higher number may have stored another progress meanwhile.
        if flow.unstored == progress && number == flow.beats {
            flow.unstored = None;
        }
        let answer = answer.map_err(|error| error.last)?;
        flow.is_lost |= answer.lost;
        flow.is_cancelled |= answer.cancelled.is_some();
        if !answer.lost && answer.cancelled.is_none() {
            flow.deadline = flow
                .deadline
                .max(sent + Duration::from_millis(answer.timeout_millis));
        }
        Ok(())
    }

    /// If this attempt fails, operators see `text` beside its error.
    pub fn set_traceback(&self, text: impl Display) {
        let kept = triumvir_wire::sagas::traceback(&text.to_string());
        self.flow().traceback = kept.as_deref().unwrap_or_default().to_owned();
    }

    /// A call that was told to stop may have had its effect, so it is compensated even if it refuses.
    pub(super) fn refused(&self, why: String) -> Why {
        let is_cancelled = self.flow().is_cancelled;
        match is_cancelled {
            true => self.failed(why),
            false => Why::Refused(why),
        }
    }

    /// Returns when its time is over.
    pub(super) async fn overdue(&self) {
        let deadline = || self.flow().deadline;
        while Instant::now() < deadline() {
            sleep_until(deadline()).await;
        }
    }

    /// What its commit says about the rest of the saga.
    #[doc(hidden)]
    pub fn chosen(&self) -> Result<Option<v1::SagaThen>, Failure> {
        let then = Some(self.flow().then.clone()).filter(|then| *then != v1::SagaThen::default());
        match then {
            Some(_) if self.undo => Err(Failure::new(
                Code::Malformed,
                "a compensation cannot choose what follows",
            )),
            then => Ok(then),
        }
    }

    /// Why it has failed with this error.
    pub(super) fn failed(&self, error: String) -> Why {
        self.flow()
            .later
            .clone()
            .map_or(Why::Error(error), Why::Later)
    }
}
