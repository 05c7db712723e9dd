//! Conversions of everything that is stored or replicated as a message, except Raft's own data:
//! records, snapshots of the replicated state, and the branches in a participant's journal.
//! `proto/triumvir/v1/storage.proto` has the schema.

use bytes::Buf;
use prost::Message;
use triumvir_protocol::{ParticipantId, RecordError};

use crate::WireError;

mod branch;
mod decisions;
mod losses;
mod outside;
mod records;
mod revocations;
mod saga;
mod saga_records;
mod sagas;
#[doc(hidden)]
pub mod segments;
#[doc(hidden)]
pub mod shelf;

pub use branch::{decode_branch, encode_branch};
pub use decisions::{decode_decisions, encode_decisions};
pub use records::{decode_records, encode_records};

/// Why stored bytes cannot be decoded.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
pub enum StoredError {
    /// They are not a message of the expected type.
    #[error("the stored bytes are not a message: {0}")]
    Malformed(#[from] prost::DecodeError),
    /// A field is not valid, or a newer release has written it.
    #[error(transparent)]
    Field(#[from] WireError),
    /// A record is invalid and must not be applied.
    #[error(transparent)]
    Record(#[from] RecordError),
}

fn decode<M: Message + Default>(bytes: impl Buf) -> Result<M, StoredError> {
    Ok(M::decode(bytes)?)
}

/// The value of a field that is always set.
fn set<T>(field: &'static str, value: Option<T>) -> Result<T, WireError> {
    value.ok_or(WireError::Missing { field })
}

fn numbers(participants: &[ParticipantId]) -> Vec<u32> {
    participants.iter().map(|id| id.0).collect()
}
