//! What the commands of the program `triumvir` share: how they write results and errors, their exit
//! statuses, and the words for outcomes and times.

pub mod concerns;
pub mod exit;
pub mod failure;
pub mod last_hour;
mod mode;
#[doc(hidden)]
pub mod outbox;
pub mod output;
pub mod paint;
pub mod sagas;
mod signals;
pub mod view;

pub use mode::ModeArg;
pub use signals::Signals;
