//! A service that is called over HTTP or gRPC as a participant.
//!
//! The service knows nothing of the commit protocol. It reserves (`prepare`), and later makes the
//! reservation real (`commit`) or releases it (`abort`). docs/use/services.md describes the three calls for the
//! authors of such services.
//!
//! [`Service`] is the [`Resource`](triumvir_participant::Resource) for the participant's runtime.
//!
//! Before changing anything here: the next call for a transaction is sent only after the previous one was
//! answered. In particular, `abort` never overtakes a `prepare` that may still be on its way, also after a
//! crash of this process. So the [`ledger`] has each transaction from before its first call. Over gRPC, `abort`
//! also follows once the deadline of the first `prepare` has passed.
//!
//! If the journal is in a database, a write fails when another copy has taken over, and that one may have voted YES. So no
//! call may follow a write that has failed. One call that a former holder was about to make can still come late.

mod client;
mod config;
mod endpoint;
mod grpc;
mod http;
mod ledger;
mod open;
mod outage;
mod renewed;
mod resource;
mod signature;
mod stages;
mod tls;

#[doc(hidden)]
pub use config::Probe;
pub use config::{ServiceConfig, StartError};
#[doc(hidden)]
pub use endpoint::{Endpoint, NoAnswer, Proofs, explain};
#[doc(hidden)]
pub use renewed::Token;
pub use resource::Service;
pub use signature::{Secret, SecretError};
