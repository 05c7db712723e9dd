//! Ids that say for which participants they were drawn.
//!
//! An application that draws an id names its participants. The last 24 bits of the id are then a checksum of these
//! names. So any leader sees that a commit request names them all, stores nothing for that, and need not ask the
//! others. The other 50 random bits are enough: two ids that are drawn in the same millisecond are equal once in
//! 10^15 times.

use triumvir_protocol::TxnId;

/// The bits of the checksum.
const BITS: u32 = 24;

/// `txn` with the checksum of `names`. An id without names gets none.
pub(crate) fn with_names(txn: TxnId, names: &[String]) -> TxnId {
    if names.is_empty() {
        return txn;
    }
    let rest = txn.as_u128() >> BITS;
    TxnId::from_u128(rest << BITS | u128::from(checksum(rest, names.iter().cloned())))
}

/// Whether `txn` was drawn for exactly the participants `names`. Another id looks like that once in 16 million times.
pub(crate) fn is_for(txn: TxnId, names: impl Iterator<Item = String>) -> bool {
    let rest = txn.as_u128() >> BITS;
    txn.as_u128() & ((1 << BITS) - 1) == u128::from(checksum(rest, names))
}

fn checksum(rest: u128, names: impl Iterator<Item = String>) -> u64 {
    let mut names: Vec<_> = names.collect();
    names.sort_unstable();
    names.dedup();
    let hash = hash(format!("{rest:x},{}", names.join(",")).as_bytes());
    (hash ^ hash >> 32) & ((1 << BITS) - 1)
}

/// FNV-1a: it gives the same result in every version.
fn hash(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_for_the_participants_that_it_was_drawn_for() {
        let names = |names: &[&str]| names.iter().map(ToString::to_string).collect::<Vec<_>>();
        let is_for = |txn, list: &[&str]| super::is_for(txn, names(list).into_iter());
        for millis in 0..500 {
            let plain = TxnId::at_millis(1_800_000_000_000 + millis);
            let drawn = with_names(plain, &names(&["orders", "stock"]));
            assert!(is_for(drawn, &["stock", "orders"]));
            assert!(!is_for(drawn, &["orders"]) && !is_for(plain, &["orders"]));
            assert_eq!(drawn.millis(), plain.millis());
            assert_eq!(with_names(plain, &[]), plain);
        }
    }
}
