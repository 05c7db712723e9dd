//! The rows in which outcomes and commits are on disk. `ShelvedOutcomes` in `storage.proto` describes them.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use triumvir_protocol::{Item, Outcome, Segments, Span, TxnId};

use super::decisions::{ended, ended_wire};
use super::{StoredError, decode, set};
use crate::v1::coordinator_state as state;
use crate::{WireError, ids, v1};

const TXN_BYTES: usize = 16;

/// What a row can consist of.
pub trait Stored: Item {
    /// The first byte of the keys. It is below those of sagas, so that their searches never run into these large rows.
    const PREFIX: u8;

    /// The value of a row.
    fn encode(items: &[Self]) -> Bytes;

    /// Reads that value.
    ///
    /// # Errors
    ///
    /// The bytes are no such row.
    fn decode(value: Bytes) -> Result<Arc<[Self]>, StoredError>;

    /// The key of the row with this number.
    fn key(number: u64) -> Bytes {
        [&[Self::PREFIX], &number.to_be_bytes()[..]].concat().into()
    }

    /// The number in a key, if that is the key of such a row.
    fn number(key: &[u8]) -> Option<u64> {
        let number = key.strip_prefix(&[Self::PREFIX])?;
        Some(u64::from_be_bytes(number.try_into().ok()?))
    }
}

impl Stored for TxnId {
    const PREFIX: u8 = b'C';

    fn encode(items: &[Self]) -> Bytes {
        txns_wire(items.iter().copied())
    }

    fn decode(value: Bytes) -> Result<Arc<[Self]>, StoredError> {
        Ok(txns(&value).collect::<Result<_, _>>()?)
    }
}

impl Stored for Outcome {
    const PREFIX: u8 = b'O';

    fn encode(items: &[Self]) -> Bytes {
        let mut row = v1::ShelvedOutcomes {
            txns: txns_wire(items.iter().map(Item::txn)),
            ..v1::ShelvedOutcomes::default()
        };
        let mut known = HashMap::new();
        for (_, ended) in items {
            let choice = known.entry(ended).or_insert_with(|| {
                row.distinct.push(ended_wire(ended));
                row.distinct.len() as u32 - 1
            });
            row.choices.push(*choice);
        }
        row.encode_to_vec().into()
    }

    fn decode(value: Bytes) -> Result<Arc<[Self]>, StoredError> {
        let row: v1::ShelvedOutcomes = decode(value)?;
        let distinct = row.distinct.into_iter().map(ended);
        let distinct: Vec<_> = distinct.collect::<Result<_, _>>()?;
        let mut choices = row.choices.into_iter();
        let outcomes = txns(&row.txns).map(|txn| {
            let chosen = choices.next().and_then(|at| distinct.get(at as usize));
            Ok::<_, WireError>((txn?, *set("shelved.choices", chosen)?))
        });
        Ok(outcomes.collect::<Result<_, _>>()?)
    }
}

pub(super) fn txns_wire(txns: impl Iterator<Item = TxnId>) -> Bytes {
    txns.flat_map(|txn| txn.as_u128().to_be_bytes()).collect()
}

pub(super) fn txns(bytes: &[u8]) -> impl Iterator<Item = Result<TxnId, WireError>> {
    bytes.chunks(TXN_BYTES).map(|txn| ids::txn("txns", txn))
}

/// What a snapshot says about the segments on the shelf.
pub(super) fn wire<T: Item>(segments: &Segments<T>) -> Vec<state::Segment> {
    let shelved = segments.shelved().map(|(number, span)| state::Segment {
        number,
        lowest: ids::txn_bytes(span.lowest),
        highest: ids::txn_bytes(span.highest),
        count: span.len as u32,
    });
    shelved.collect()
}

pub(super) fn read<T>(stored: &[state::Segment]) -> Result<Segments<T>, WireError> {
    let shelved = stored.iter().map(|segment| {
        let span = Span {
            lowest: ids::txn("segment.lowest", &segment.lowest)?,
            highest: ids::txn("segment.highest", &segment.highest)?,
            len: segment.count as usize,
        };
        Ok((segment.number, span))
    });
    shelved.collect()
}
