//! The rows in which waiting sagas are on disk. `ShelvedSaga` in `stored_sagas.proto` describes them.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use triumvir_protocol::TxnId;
use triumvir_protocol::sagas::{Plan, Saga, SagaName};

use super::saga::{saga, saga_wire};
use super::{StoredError, decode, set};
use crate::v1;

/// The key of the row that says how far the index of starts is complete.
pub const INDEXED: &[u8] = b"a";
const START: u8 = b'b';
const SAGA: u8 = b's';
const TIMER: u8 = b't';
const TXN: u8 = b'x';

/// The key of a saga.
pub fn saga_key(name: &SagaName) -> Vec<u8> {
    [&[SAGA], name.0.as_bytes()].concat()
}

/// The key of the time of its start.
pub fn start_key(name: &SagaName) -> Vec<u8> {
    [&[START], name.0.as_bytes()].concat()
}

/// The value of that row.
pub fn encode_start(saga: &Saga) -> Bytes {
    Bytes::copy_from_slice(&saga.started.to_be_bytes())
}

/// The name and the time in a row, if that is the row of a start.
pub fn start(key: &[u8], value: &[u8]) -> Option<(SagaName, u64)> {
    Some((
        name(key.strip_prefix(&[START])?),
        u64::from_be_bytes(value.try_into().ok()?),
    ))
}

/// The key of its timer.
pub fn timer_key(at: u64, name: &SagaName) -> Vec<u8> {
    [&[TIMER], &at.to_be_bytes()[..], name.0.as_bytes()].concat()
}

/// The key of one of its past attempts.
pub fn txn_key(txn: TxnId) -> Vec<u8> {
    [&[TXN], &txn.as_u128().to_be_bytes()[..]].concat()
}

/// Reads a name. The shelf has checksums, so it is text.
pub fn name(bytes: &[u8]) -> SagaName {
    SagaName(String::from_utf8_lossy(bytes).into())
}

/// The name in a key, if that is the key of a saga.
pub fn named(key: &[u8]) -> Option<SagaName> {
    key.strip_prefix(&[SAGA]).map(name)
}

/// The time and the name in a key, if that is the key of a timer.
pub fn timer(key: &[u8]) -> Option<(u64, SagaName)> {
    let (at, rest) = key.strip_prefix(&[TIMER])?.split_first_chunk()?;
    Some((u64::from_be_bytes(*at), name(rest)))
}

/// The rows that point to a saga by its timer and its past attempts.
pub fn index_rows(name: &SagaName, saga: &Saga) -> impl Iterator<Item = (Vec<u8>, Bytes)> {
    let timer = saga.timer().map(|at| (timer_key(at, name), Bytes::new()));
    let pointer = Bytes::from(name.to_string());
    let txns = saga.transactions();
    txns.map(move |txn| (txn_key(txn), pointer.clone()))
        .chain(timer)
}

/// The value of a saga's own row.
pub fn encode_saga(saga: &Saga) -> Bytes {
    let row = v1::ShelvedSaga {
        saga: Some(saga_wire("", saga, saga.plan.as_ref().map(|_| 0))),
        plan: saga.plan.as_deref().map(Into::into),
    };
    row.encode_to_vec().into()
}

/// Reads that value.
///
/// # Errors
///
/// The bytes are no saga.
pub fn decode_saga(value: &[u8]) -> Result<Saga, StoredError> {
    let row: v1::ShelvedSaga = decode(value)?;
    let plan = row.plan.as_ref().map(Plan::try_from).transpose()?;
    Ok(saga(
        set("shelved.saga", row.saga)?,
        plan.map(Arc::new).as_slice(),
    )?
    .1)
}
