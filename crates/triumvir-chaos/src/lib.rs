//! The command `triumvir chaos`. It runs transactions on a cluster while processes are killed, paused
//! and cut off, records everything that happens in a history, and judges the history at the end.
//!
//! | module | task |
//! |---|---|
//! | [`command`] | the command line |
//! | [`run`] | the steps of a run |
//! | [`target`] | finds the cluster's replicas and participants, and checks that they are healthy |
//! | [`faults`] | breaks the cluster |
//! | `load`, `workload`, `store` | the clients, what their transactions do, and the run's data |
//! | `sagas` | customers, workers and an operator for sagas |
//! | `application` | applications that work on their own connections, and carry the votes |
//! | `outbox` | applications that write to an outbox |
//! | `observe` | looks at the cluster after the run, and for alarms meanwhile |
//! | [`history`] | what happened, as JSON lines in a folder |
//! | [`check`] | judges a history |
//! | [`watch`] | a run for simulations |
//! | [`report`] | the verdict as text and as a page, also for `triumvir demo` |

mod application;
pub mod check;
pub mod command;
pub mod faults;
pub mod history;
#[doc(hidden)]
pub mod outbox;
pub mod report;
pub mod run;
pub mod target;
pub mod until;
pub mod watch;

mod load;
mod local;
mod observe;
mod progress;
mod sagas;
mod session;
mod store;
mod workload;
