//! The formats of everything that is sent or stored: protobuf messages and gRPC services generated
//! from `proto/triumvir/v1`, conversions between them and the types of `triumvir-protocol`, and the
//! table of error codes. Also the [`MemoryBudget`] that replicas and participants share, and the form of
//! an [`Address`] in settings.
//!
//! The conversions check their input: a value that they return satisfies all preconditions of the
//! types in `triumvir-protocol`.

mod address;
#[doc(hidden)]
pub mod batch_ids;
mod bounded;
pub mod copies;
pub mod document;
mod error;
pub mod ids;
pub mod limits;
mod memory_budget;
pub mod message;
pub mod outside;
mod random_state;
#[doc(hidden)]
pub mod sagas;
pub mod status;
pub mod stored;
mod support;
#[doc(hidden)]
pub mod symptom;
pub mod text;
pub mod versions;

pub use address::{Address, AddressError, host, items};
pub use error::WireError;
pub use memory_budget::{Charge, MemoryBudget};
pub use random_state::RandomState;
#[doc(hidden)]
pub use status::{ApiError, Reason};
pub use status::{Applied, Code, Failure};
pub use support::SupportService;

/// The generated messages, clients and servers.
pub mod v1 {
    #![allow(missing_docs, unreachable_pub, clippy::all, clippy::too_many_lines)]
    include!("../generated/triumvir.v1.rs");
    pub use crate::bounded::{CommitFrame, CommitRequest};
}

/// The generated code of the service that users implement.
#[doc(hidden)]
pub mod participant {
    #![allow(missing_docs, unreachable_pub, clippy::all, clippy::too_many_lines)]
    include!("../generated/triumvir.participant.v1.rs");
}

/// The compiled descriptors of every service, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!("../generated/descriptors.bin");
