//! What adapters must know about the relay of an application's outbox.

use triumvir_participant::TxnId;

/// The part of a journal in which the relay claims its destinations.
pub const CLAIMS: &str = "outbox_claims";
/// The value of a claim that was in the journal of another cluster. The rows in the outbox are then that cluster's, too.
pub const COPIED: &str = "copied";

/// The last six hexadecimal digits of a batch's id, which are otherwise random. This is how the journals of brokers store
/// that a transaction is a batch, and a released relay has no other way to say so.
const MASK: u128 = 0xff_ffff;
const MARK: u128 = 0x0b_a7c4;

/// Makes the id of a batch from a new one. A batch merges the messages of many transactions of the application.
#[must_use]
pub fn mark_batch(txn: TxnId) -> TxnId {
    TxnId::from_u128(txn.as_u128() & !MASK | MARK)
}

/// True for each batch, and by chance for one in 16 million other transactions.
#[must_use]
pub fn is_batch(txn: TxnId) -> bool {
    txn.as_u128() & MASK == MARK
}
