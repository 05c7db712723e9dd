//! The ids of an outbox's batches. The lists of lost commits have only ids, so the id itself says that it is a batch.

use triumvir_protocol::TxnId;

/// The last six hexadecimal digits of an id, which are otherwise random.
const BATCH_MASK: u128 = 0xff_ffff;
const BATCH_MARK: u128 = 0x0b_a7c4;

/// Makes `txn` the id of a batch.
#[must_use]
pub fn mark_batch(txn: TxnId) -> TxnId {
    TxnId::from_u128(txn.as_u128() & !BATCH_MASK | BATCH_MARK)
}

/// Whether `txn` is the id of a batch. By chance, that is also true for one in 16 million other ids.
#[must_use]
pub fn says_batch(txn: TxnId) -> bool {
    txn.as_u128() & BATCH_MASK == BATCH_MARK
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mark_is_the_one_in_stored_ids() {
        let plain = TxnId::from_u128(0x7700_0001);
        assert_eq!(mark_batch(plain).as_u128(), 0x770b_a7c4);
        assert!(says_batch(mark_batch(plain)) && !says_batch(plain));
    }
}
