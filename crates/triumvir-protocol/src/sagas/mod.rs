//! Sagas: steps that the application's workers run, while the log says where each saga is.
//!
//! An attempt at a step is an ordinary transaction whose id the log has bound to the saga. The record that ends the
//! transaction moves the saga. docs/internals/sagas.md has the rules.
//!
//! All times are milliseconds since the Unix epoch, and all durations are milliseconds. Inputs, results and signals are
//! JSON texts that the core does not read.

mod ahead;
mod cancel;
mod course;
mod current;
mod declared;
mod deploys;
mod failure;
mod family;
mod history;
mod keys;
mod long;
mod path;
mod place;
mod plan;
mod record;
#[doc(hidden)]
pub mod released;
mod saga;
mod schedule;
mod signals;
mod stuck;
mod table;
mod trails;

pub use declared::Declared;
pub use failure::{FailedAttempt, Policy};
pub(crate) use history::quoted;
pub use keys::hash;
pub use plan::{Plan, Step, StepKind, Task};
pub use record::{Claimant, Offer, Refusal, Release, SagaRecord, Skip};
pub use saga::{Attempt, Binding, Move, MoveKind, Saga, SagaName, SagaState};
pub use table::{Counts, Kind, Sagas, Tombstone};
#[doc(hidden)]
pub use {
    ahead::{AHEAD_MILLIS, Ahead},
    cancel::Cancel,
    current::CurrentStep,
    deploys::{DEPLOY_LEVEL, Deployed},
    failure::REFUSAL_LEVEL,
    family::{CHILDREN_MAX, Child, ChildState, Family, Parent, Wish},
    keys::Heard,
    path::{Goto, PATH_MAX, Path, RUN_MAX, Then, Wake},
    place::{Fit, Place},
    record::{Progress, Tags},
    saga::Need,
    schedule::{Overlap, SCHEDULES_MAX, Schedule},
    signals::{Mailbox, QUEUED_MAX, Signal},
    stuck::Stuck,
    table::{Parking, Shelf},
    trails::{Trail, Trails, list_of},
};

/// The most bytes that a saga's input, results and signals have together.
pub const DATA_MAX: usize = 16 << 10;
/// The most steps that a plan has.
pub const STEPS_MAX: usize = 32;
/// For how long a call is retried: 12 hours. APIs forget an idempotency key after a day or so.
pub const CALL_RETRIED_FOR: u64 = 12 * 3600 * 1000;
/// The result of a step that returns nothing. It does not count towards [`DATA_MAX`].
pub const NO_VALUE: &str = "null";
