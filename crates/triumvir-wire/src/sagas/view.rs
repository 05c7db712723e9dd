//! Sagas as JSON, for the HTTP API and `triumvir saga`.
#![expect(missing_docs, reason = "sagas.proto describes the fields")]

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::value::RawValue;

use crate::v1::saga_schedule::Overlap;
use crate::{ids, v1};

type Values = BTreeMap<String, Box<RawValue>>;

/// See [`v1::SagaDescription`].
#[derive(Clone, Debug, Serialize)]
pub struct SagaView {
    pub name: String,
    pub state: &'static str,
    pub step: Option<String>,
    pub undo: bool,
    pub cause: Option<String>,
    pub stuck: Option<String>,
    pub restored: bool,
    pub took_effect: bool,
    pub failures: u32,
    pub error: Option<String>,
    pub transaction: Option<String>,
    pub key: Option<String>,
    pub started_millis: Option<u64>,
    pub ended_millis: Option<u64>,
    pub due_millis: Option<u64>,
    pub worker: Option<String>,
    pub unheard: Vec<String>,
    pub unserved: bool,
    pub visit: Option<u32>,
    pub parent: Option<String>,
    pub finished: bool,
    /// `accepted`, `uncertain` or `too-late`.
    pub cancel: Option<&'static str>,
    pub other_plan: bool,
    pub throttled: bool,
    pub chooses: bool,
    pub movable: bool,
    #[doc(hidden)]
    pub reached: Vec<String>,
    /// `None` in a list, and for a saga that ended long ago.
    #[serde(flatten)]
    pub details: Option<SagaDetails>,
}

/// The data of a saga.
#[derive(Clone, Debug, Serialize)]
pub struct SagaDetails {
    pub input: Box<RawValue>,
    pub results: Values,
    pub signals: Values,
    pub steps: Vec<StepView>,
    pub within_millis: Option<u64>,
    pub version: Option<u32>,
    pub timeline: Vec<EventView>,
    pub failed: Vec<FailedView>,
    pub progress: Option<Box<RawValue>>,
    pub queued: Vec<QueuedView>,
    pub children: Vec<ChildView>,
}

/// A signal that no wait has taken.
#[derive(Clone, Debug, Serialize)]
pub struct QueuedView {
    pub name: String,
    pub value: Box<RawValue>,
}

/// See [`v1::SagaChild`].
#[derive(Clone, Debug, Serialize)]
pub struct ChildView {
    pub name: String,
    pub step: String,
    pub visit: u32,
    /// `running`, `finished`, `done`, `undone` or `terminated`.
    pub state: &'static str,
}

/// See [`v1::SagaSchedule`].
#[derive(Clone, Debug, Serialize)]
pub struct ScheduleView {
    pub name: String,
    pub cron: String,
    pub zone: String,
    pub input: Box<RawValue>,
    pub next_millis: Option<u64>,
    /// `allow`, `skip` or `wait`.
    pub overlap: &'static str,
    pub catch_up_millis: Option<u64>,
    pub paused: bool,
    pub last: Option<String>,
    pub left_out_millis: Option<u64>,
}

/// See [`v1::FailedAttempt`].
#[derive(Clone, Debug, Serialize)]
pub struct FailedView {
    pub step: String,
    pub undo: bool,
    pub number: u32,
    pub transaction: Option<String>,
    pub worker: Option<String>,
    pub began_millis: u64,
    pub ended_millis: u64,
    pub error: String,
    pub traceback: Option<String>,
}

/// See [`v1::DeclaredPlan`].
#[derive(Clone, Debug, Serialize)]
pub struct PlanView {
    pub kind: String,
    pub version: Option<u32>,
    pub steps: Vec<StepView>,
    pub retired: Vec<String>,
    pub within_millis: Option<u64>,
    pub objection: Option<String>,
    pub running: bool,
    pub workers: Vec<String>,
    pub worker: Option<String>,
}

/// See [`v1::SagaStep`].
#[derive(Clone, Debug, Serialize)]
pub struct StepView {
    pub name: String,
    /// `step`, `local`, `call`, `wait` or `elsewhere`.
    pub kind: &'static str,
    pub undo: bool,
    pub pivot: bool,
    pub within_millis: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub signals: Vec<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub children: bool,
}

/// See [`v1::SagaEvent`].
#[derive(Clone, Debug, Serialize)]
pub struct EventView {
    pub step: String,
    /// `done`, `refused`, `given-up` or `undone`.
    pub kind: &'static str,
    pub at_millis: u64,
    pub transaction: Option<String>,
    pub failures: u32,
    pub skipped: bool,
    pub visit: u32,
    pub worker: Option<String>,
}

/// See [`v1::SagaAttempt`].
#[derive(Clone, Debug, Serialize)]
pub struct AttemptView {
    pub id: String,
    pub saga: String,
    pub step: String,
    pub undo: bool,
    pub input: Box<RawValue>,
    pub results: Values,
    pub key: String,
    pub timeout_millis: u64,
    pub failures: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease_millis: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub step_key: Option<String>,
    pub given_up: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local: Option<LocalView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub visit: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub now_millis: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub feature_level: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub traceparent: Option<String>,
}

/// See [`v1::LocalAttempt`].
#[derive(Clone, Debug, Serialize)]
pub struct LocalView {
    pub at_millis: u64,
    pub refusal_undoes: bool,
    pub close: Option<String>,
    pub expired_before_millis: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ahead: Vec<v1::StepAhead>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ahead_millis: Option<u64>,
}

/// See [`v1::SagaKind`].
#[derive(Clone, Debug, Serialize)]
pub struct KindView {
    pub name: String,
    pub starting: u64,
    pub running: u64,
    pub waiting: u64,
    pub undoing: u64,
    pub stuck: u64,
    pub done: u64,
    pub undone: u64,
    pub failing: u64,
    pub unclaimed_millis: u64,
    pub terminated: u64,
    pub unheard: u64,
    pub blocked: Option<String>,
    pub on_disk: u64,
    pub unserved: u64,
}

/// The stable word for a state.
pub fn state_word(state: v1::SagaState) -> &'static str {
    match state {
        v1::SagaState::Unspecified => "unknown",
        v1::SagaState::Starting => "starting",
        v1::SagaState::Running => "running",
        v1::SagaState::Waiting => "waiting",
        v1::SagaState::Undoing => "undoing",
        v1::SagaState::Stuck => "stuck",
        v1::SagaState::Done => "done",
        v1::SagaState::Undone => "undone",
        v1::SagaState::Terminated => "terminated",
    }
}

impl From<v1::SagaDescription> for SagaView {
    fn from(wire: v1::SagaDescription) -> Self {
        let cancel = match wire.cancel() {
            v1::SagaCancel::Unspecified => None,
            v1::SagaCancel::Accepted => Some("accepted"),
            v1::SagaCancel::Uncertain => Some("uncertain"),
            v1::SagaCancel::TooLate => Some("too-late"),
        };
        let (state, plan) = (state_word(wire.state()), wire.plan.unwrap_or_default());
        let details = set(wire.input).map(|input| SagaDetails {
            input: json(input),
            results: values(wire.results),
            signals: values(wire.signals),
            steps: plan.steps.into_iter().map(step).collect(),
            within_millis: plan.within_millis,
            version: set(plan.version),
            timeline: wire.timeline.into_iter().map(event).collect(),
            failed: wire.failed.into_iter().map(failed).collect(),
            progress: wire.progress.map(json),
            queued: wire.queued.into_iter().map(queued).collect(),
            children: wire.children.into_iter().map(child).collect(),
        });
        Self {
            name: wire.name,
            state,
            step: set(wire.step),
            undo: wire.undo,
            cause: set(wire.cause),
            took_effect: wire.took_effect.unwrap_or_default(),
            stuck: set(wire.stuck),
            restored: wire.restored,
            failures: wire.failures,
            error: set(wire.error),
            transaction: id(&wire.txn),
            key: set(wire.key),
            started_millis: set(wire.started_millis),
            ended_millis: set(wire.ended_millis),
            due_millis: set(wire.due_millis),
            worker: set(wire.worker),
            unheard: wire.unheard,
            unserved: wire.unserved,
            visit: set(wire.visit),
            parent: wire.parent,
            finished: wire.finished,
            cancel,
            other_plan: wire.other_plan,
            throttled: wire.throttled,
            chooses: wire.chooses,
            movable: wire.movable,
            reached: wire.reached,
            details,
        }
    }
}

impl From<v1::SagaAttempt> for AttemptView {
    fn from(wire: v1::SagaAttempt) -> Self {
        Self {
            id: id(&wire.txn).unwrap_or_default(),
            saga: wire.saga,
            step: wire.step,
            undo: wire.undo,
            input: json(wire.input),
            results: values(wire.results),
            key: wire.key,
            timeout_millis: wire.timeout_millis,
            failures: wire.failures,
            lease_millis: set(wire.lease_millis),
            step_key: set(wire.step_key),
            given_up: wire.given_up,
            visit: set(wire.visit),
            now_millis: set(wire.now_millis),
            feature_level: set(wire.feature_level),
            progress: wire.progress.map(json),
            parent: wire.parent,
            traceparent: set(wire.traceparent),
            local: wire.local.map(|local| LocalView {
                at_millis: local.at_millis,
                refusal_undoes: local.refusal_undoes,
                close: local.close,
                expired_before_millis: local.expired_before_millis,
                ahead: local.ahead,
                ahead_millis: set(local.ahead_millis),
            }),
        }
    }
}

impl From<v1::SagaKind> for KindView {
    fn from(wire: v1::SagaKind) -> Self {
        Self {
            name: wire.name,
            starting: wire.starting,
            running: wire.running,
            waiting: wire.waiting,
            undoing: wire.undoing,
            stuck: wire.stuck,
            done: wire.done,
            undone: wire.undone,
            failing: wire.failing,
            unclaimed_millis: wire.unclaimed_millis,
            terminated: wire.terminated,
            unheard: wire.unheard,
            blocked: set(wire.blocked),
            on_disk: wire.on_disk,
            unserved: wire.unserved,
        }
    }
}

impl From<v1::DeclaredPlan> for PlanView {
    fn from(wire: v1::DeclaredPlan) -> Self {
        let plan = wire.plan.unwrap_or_default();
        let (retired, steps): (Vec<_>, Vec<_>) =
            plan.steps.into_iter().partition(|one| one.retired);
        Self {
            kind: wire.kind,
            version: set(plan.version),
            steps: steps.into_iter().map(step).collect(),
            retired: retired.into_iter().map(|one| one.name).collect(),
            within_millis: plan.within_millis,
            objection: set(wire.objection),
            workers: wire.workers,
            running: wire.running,
            worker: set(wire.worker),
        }
    }
}

impl From<v1::SagaSchedule> for ScheduleView {
    fn from(wire: v1::SagaSchedule) -> Self {
        Self {
            overlap: match wire.overlap() {
                Overlap::Unspecified | Overlap::Allow => "allow",
                Overlap::Skip => "skip",
                Overlap::Wait => "wait",
            },
            catch_up_millis: wire.catch_up_millis,
            paused: wire.paused,
            last: wire.last,
            left_out_millis: wire.left_out_millis,
            name: wire.name,
            cron: wire.cron,
            zone: wire.zone,
            input: json(wire.input),
            next_millis: wire.next_millis,
        }
    }
}

fn queued(wire: v1::SagaValue) -> QueuedView {
    QueuedView {
        name: wire.name,
        value: json(wire.value),
    }
}

fn child(wire: v1::SagaChild) -> ChildView {
    ChildView {
        state: match wire.state() {
            v1::saga_child::State::Running => "running",
            v1::saga_child::State::Finished => "finished",
            v1::saga_child::State::Done => "done",
            v1::saga_child::State::Undone => "undone",
            v1::saga_child::State::Terminated => "terminated",
        },
        name: wire.name,
        step: wire.step,
        visit: wire.visit,
    }
}

fn failed(wire: v1::FailedAttempt) -> FailedView {
    FailedView {
        step: wire.step,
        undo: wire.undo,
        number: wire.number,
        transaction: id(&wire.txn),
        worker: set(wire.worker),
        began_millis: wire.began_millis,
        ended_millis: wire.ended_millis,
        error: wire.error,
        traceback: set(wire.traceback),
    }
}

fn step(wire: v1::SagaStep) -> StepView {
    StepView {
        kind: match wire.kind() {
            v1::saga_step::Kind::Step => "step",
            v1::saga_step::Kind::Call => "call",
            v1::saga_step::Kind::Wait => "wait",
            v1::saga_step::Kind::Local => "local",
            v1::saga_step::Kind::Elsewhere => "elsewhere",
        },
        name: wire.name,
        undo: wire.undo,
        pivot: wire.pivot,
        within_millis: wire.within_millis,
        signals: wire.signals,
        children: wire.children,
    }
}

fn event(wire: v1::SagaEvent) -> EventView {
    EventView {
        kind: match wire.kind() {
            v1::saga_event::Kind::Done => "done",
            v1::saga_event::Kind::Refused => "refused",
            v1::saga_event::Kind::Undone => "undone",
            v1::saga_event::Kind::GivenUp => "given-up",
        },
        step: wire.step,
        at_millis: wire.at_millis,
        transaction: id(&wire.txn),
        failures: wire.failures,
        skipped: wire.skipped,
        visit: wire.visit.max(1),
        worker: set(wire.worker),
    }
}

fn set<T: Default + PartialEq>(value: T) -> Option<T> {
    (value != T::default()).then_some(value)
}

fn id(bytes: &[u8]) -> Option<String> {
    Some(ids::txn("txn", bytes).ok()?.to_string())
}

fn json(text: String) -> Box<RawValue> {
    RawValue::from_string(text).unwrap_or_default()
}

fn values(wire: Vec<v1::SagaValue>) -> Values {
    wire.into_iter()
        .map(|one| (one.name, json(one.value)))
        .collect()
}
