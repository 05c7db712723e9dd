//! The client library of Triumvir: commits transactions over several participants, asks for their
//! outcomes, and reads from key-value participants.
//!
//! A [`Client`] needs the address of at least one replica. It finds the leader and repeats failed
//! calls until their deadline if that is safe. Every error says whether the transaction was
//! applied. *Unknown* means that the client could not find out before the deadline.
//!
//! ```no_run
//! use triumvir_client::{Client, add, get, put};
//!
//! # async fn buy() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::builder()
//!     .replicas(["10.0.0.1:7000", "10.0.0.2:7000", "10.0.0.3:7000"])
//!     .build()?;
//! let committed = client
//!     .transaction()
//!     .at("orders", put("order/17", "two chairs"))
//!     .at("inventory", add("chair", -2).min(0))
//!     .at("inventory", get("table"))
//!     .retry_conflicts()
//!     .commit()
//!     .await?;
//! let chairs_left = &committed.results.at("inventory")?[0];
//! # let _ = chairs_left;
//! # Ok(())
//! # }
//! ```
//!
//! The library stores nothing on disk. An application that must know the outcome after its own
//! crash stores the id before it commits: see [`Transaction::id`].

mod access;
mod backup;
mod begin;
mod builder;
mod call;
mod cause;
mod client;
mod commit;
mod commit_stream;
mod down;
mod error;
mod hold;
mod id;
mod kv;
mod losses;
mod members;
mod message;
mod operation;
mod outbox;
mod outcome;
mod outside;
mod participants;
mod patient;
mod replicas;
mod results;
mod sagas;
mod silence;
mod status;
mod stub;
mod transaction;
mod turns;
mod value;
mod watch;

pub use builder::ClientBuilder;
pub use cause::AbortCause;
pub use client::{Client, ReplicaStatus};
pub use error::{BuildError, CommitError};
pub use hold::Hold;
pub use id::draw_txn;
pub use kv::{Entry, KeyLock, KvReader};
pub use message::{Publish, publish, publish_bytes, tombstone};
pub use operation::{
    Add, Operation, Param, Part, Sql, add, delete, expect, expect_absent, get, payload, prepared,
    prepared_pieces, put, request, sql,
};
pub use outbox::OutboxRow;
pub use outcome::{EndedOtherwise, Outcome, OutcomeReport};
pub use outside::Outside;
pub use participants::ParticipantRef;
pub use results::{Committed, Results, ResultsError};
pub use sagas::{
    ListSagasRequest, SagaPlan, SagaSignal, SagaSkip, SagaStep, Sagas, ScheduleOptions,
    StepAttempt, StepError,
};
pub use transaction::{Transaction, Wait};
pub use value::Value;
pub use watch::{Watch, WatchEvent};

pub use triumvir_protocol::{Mode, NoReason, TxnId};
#[doc(hidden)]
pub use triumvir_transport::Link;
pub use triumvir_transport::{Credentials, CredentialsError};
pub use triumvir_wire::document::branch::Branch;
pub use triumvir_wire::document::prepared::statement as prepare_statement;
pub use triumvir_wire::v1::saga_schedule::Overlap;
pub use triumvir_wire::v1::{
    ListResponse, ListSagasResponse, RemoveParticipantResponse, SagaCancel, SagaDescription,
    SagaSchedule, SagaState, State, StatusResponse, TransactionDescription,
};
pub use triumvir_wire::{ApiError, Applied, Code, Failure, Reason};
