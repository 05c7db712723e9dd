//! Conversions of places in the log.

use bytes::Bytes;
use triumvir_protocol::{ClusterId, Horizon, LogMark};

use crate::{WireError, ids, v1};

impl TryFrom<&v1::LogMark> for LogMark {
    type Error = WireError;

    fn try_from(wire: &v1::LogMark) -> Result<Self, WireError> {
        let [high, low] = [wire.cluster_high, wire.cluster_low].map(u128::from);
        Ok(Self {
            cluster: ClusterId(high << 64 | low),
            restored: match wire.restored.is_empty() {
                true => Horizon::default(),
                false => ids::horizon("mark.restored", &wire.restored)?,
            },
            nonce: wire.nonce,
            index: wire.index,
        })
    }
}

impl From<LogMark> for v1::LogMark {
    fn from(mark: LogMark) -> Self {
        Self {
            cluster_high: (mark.cluster.0 >> 64) as u64,
            cluster_low: mark.cluster.0 as u64,
            restored: match mark.restored == Horizon::default() {
                true => Bytes::new(),
                false => ids::horizon_bytes(mark.restored),
            },
            nonce: mark.nonce,
            index: mark.index,
        }
    }
}
