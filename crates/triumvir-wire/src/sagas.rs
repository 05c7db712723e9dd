//! Sagas on the wire: checks of what callers send, descriptions, and their JSON.

mod check;
mod convert;
mod describe;
mod view;

pub use check::{TIMEOUT_DEFAULT, WAIT_MAX, Worker, name, plain, release, skip, value, word};
pub use describe::{attempt, buried, description, kind, summary};
pub use view::{AttemptView, EventView, KindView, SagaDetails, SagaView, StepView, state_word};
