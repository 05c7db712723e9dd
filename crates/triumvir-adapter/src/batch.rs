//! A batch of an outbox merges the messages of many transactions of the application. Its id says so.

use triumvir_participant::TxnId;

/// The last six hexadecimal digits of the id, which are otherwise random.
const MASK: u128 = 0xff_ffff;
const MARK: u128 = 0x0b_a7c4;

/// Makes the id of a batch from a new one.
#[must_use]
pub fn mark(txn: TxnId) -> TxnId {
    TxnId::from_u128(txn.as_u128() & !MASK | MARK)
}

/// True for each batch, and by chance for one in 16 million other transactions.
#[must_use]
pub fn is_marked(txn: TxnId) -> bool {
    txn.as_u128() & MASK == MARK
}
