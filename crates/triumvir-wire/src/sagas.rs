//! Sagas on the wire: checks of what callers send, descriptions, and their JSON.

mod check;
mod convert;
mod describe;
mod flow;
mod markers;
mod view;
mod worker;

pub use check::{WAIT_MAX, because, name, plain, release, skip, traceback, value, word};
pub use describe::{attempt, buried, description, kind, objection, summary};
pub use view::{
    AttemptView, EventView, FailedView, KindView, PlanView, SagaDetails, SagaView, StepView,
    state_word,
};
pub use worker::{Code as StepCode, TIMEOUT_DEFAULT, Worker, claimant};
#[doc(hidden)]
pub use {
    check::passed,
    flow::{schedule_name, signal_id, then},
    markers::{MARKERS_JSON, markers},
    view::{ChildView, QueuedView, ScheduleView},
    worker::Limit,
};
