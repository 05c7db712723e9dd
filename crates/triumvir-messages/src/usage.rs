//! How much the journal holds: the messages of undecided transactions, and the outbox. Together they
//! stay below a limit.

use std::collections::HashMap;

use parking_lot::{Mutex, MutexGuard};
use triumvir_participant::{Refusal, TxnId};

use crate::part::malformed;

/// The size of some messages.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Size {
    pub(crate) messages: u32,
    pub(crate) bytes: u64,
}

#[derive(Debug)]
pub(crate) struct Usage {
    bytes_max: u64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    bytes: u64,
    /// The number of messages in the outbox.
    waiting: u64,
    undecided: HashMap<TxnId, Size>,
    /// The size of the last messages that were refused, until they would fit.
    wanted: Option<u64>,
}

impl Size {
    /// The size of one message. `text` is its JSON document.
    pub(crate) fn of(text: &str) -> Self {
        /// What a message occupies besides its text: its keys in the tables.
        const KEYS: usize = 64;
        Self {
            messages: 1,
            bytes: (text.len() + KEYS) as u64,
        }
    }

    pub(crate) fn add(&mut self, other: Self) {
        self.messages += other.messages;
        self.bytes += other.bytes;
    }
}

impl Usage {
    /// `waiting` messages in the outbox occupy `bytes`.
    pub(crate) fn new(bytes_max: u64, waiting: u64, bytes: u64) -> Self {
        let state = State {
            bytes,
            waiting,
            ..State::default()
        };
        Self {
            bytes_max,
            state: Mutex::new(state),
        }
    }

    /// Reserves the room for the messages of `txn`.
    pub(crate) fn reserve(&self, txn: TxnId, size: Size) -> Result<(), Refusal> {
        // No waiting helps. The relay of an outbox answers this code with smaller batches, and then marks the row.
        if size.bytes > self.bytes_max {
            return Err(malformed(format!(
                "these messages would occupy {} bytes, and the adapter's `outbox_bytes_max` is only {}",
                size.bytes, self.bytes_max
            )));
        }
        let mut state = self.lock();
        let bytes = state.bytes + size.bytes;
        if bytes > self.bytes_max {
            let detail = format!(
                "{} messages wait for the broker's confirmation. With these ones they would occupy \
                 {bytes} bytes, and the maximum is {}",
                state.waiting, self.bytes_max
            );
            state.wanted = Some(size.bytes);
            return Err(Refusal::new("outbox-full", detail).retryable());
        }
        state.bytes = bytes;
        state.undecided.insert(txn, size);
        Ok(())
    }

    /// Adds the messages of a transaction that was undecided at the last stop.
    pub(crate) fn recover(&self, txn: TxnId, size: Size) {
        let mut state = self.lock();
        state.bytes += size.bytes;
        state.undecided.insert(txn, size);
    }

    /// The transaction is committed: its messages are in the outbox. `None` if it is not known.
    pub(crate) fn commit(&self, txn: TxnId) -> Option<Size> {
        let mut state = self.lock();
        let size = state.undecided.remove(&txn)?;
        state.waiting += u64::from(size.messages);
        Some(size)
    }

    /// The transaction is aborted, and its messages are forgotten. `None` if it is not known.
    pub(crate) fn abort(&self, txn: TxnId) -> Option<Size> {
        let mut state = self.lock();
        let size = state.undecided.remove(&txn)?;
        state.bytes -= size.bytes;
        Some(size)
    }

    /// These messages have left the outbox.
    pub(crate) fn published(&self, size: Size) {
        let mut state = self.lock();
        state.bytes -= size.bytes;
        state.waiting -= u64::from(size.messages);
    }

    /// Whether messages were refused for lack of room, and still would be.
    pub(crate) fn is_full(&self) -> bool {
        let mut state = self.lock();
        let room = self.bytes_max.saturating_sub(state.bytes);
        state.wanted.take_if(|wanted| *wanted <= room);
        state.wanted.is_some() || room == 0
    }

    /// The number of messages in the outbox, and the bytes that all messages occupy.
    pub(crate) fn current(&self) -> (u64, u64) {
        let state = self.lock();
        (state.waiting, state.bytes)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn room_is_reserved_until_a_message_is_published_or_forgotten() {
        let usage = Usage::new(100, 0, 0);
        let [one, two, three] = [1, 2, 3].map(TxnId::from_u128);
        let size = |bytes| Size { messages: 1, bytes };
        assert_eq!(usage.reserve(one, size(101)).unwrap_err().code, "malformed");
        assert!(!usage.is_full());
        usage.reserve(one, size(60)).unwrap();
        assert_eq!(
            usage.reserve(two, size(41)).unwrap_err().code,
            "outbox-full"
        );
        usage.reserve(two, size(40)).unwrap();
        assert_eq!(usage.abort(two), Some(size(40)));
        assert_eq!(usage.commit(one), Some(size(60)));
        assert_eq!(usage.commit(one), None);
        assert!(usage.reserve(three, size(41)).is_err());
        assert!(usage.is_full());
        usage.published(size(60));
        assert!(!usage.is_full());
        usage.reserve(three, size(100)).unwrap();
        assert_eq!(usage.current(), (0, 100));
    }
}
