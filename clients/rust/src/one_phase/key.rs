//! The key of a marker: a UUID of version 8, which the cluster refuses. So nobody can hear "aborted" from it.

use std::time::{SystemTime, UNIX_EPOCH};

use triumvir_client::TxnId;

const TIME_SHIFT: u32 = 80;
const VERSION_AND_VARIANT: u128 = (0xf << 76) | (0b11 << 62);
const VERSION_8: u128 = (8 << 76) | (0b10 << 62);

/// The key ends with a hash of the database's name. Any other database would call the transaction aborted.
pub(crate) fn draw_key(database: &str) -> TxnId {
    let random = rand::random::<u128>() & ((1 << TIME_SHIFT) - 1) & !VERSION_AND_VARIANT;
    let last = (random & !u128::from(u32::MAX)) | u128::from(hash(database));
    TxnId::from_u128((u128::from(now_millis()) << TIME_SHIFT) | VERSION_8 | last)
}

pub(crate) fn is_key_of(key: TxnId, database: &str) -> bool {
    key.as_u128() as u32 == hash(database)
}

/// FNV-1a, which is the same in all versions and processes.
fn hash(name: &str) -> u32 {
    let step = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    name.bytes().fold(0x811c_9dc5, step)
}

pub(crate) fn is_key(txn: TxnId) -> bool {
    txn.as_u128() & VERSION_AND_VARIANT == VERSION_8
}

/// The time of this machine.
pub(super) fn now_millis() -> u64 {
    let time = SystemTime::now().duration_since(UNIX_EPOCH);
    u64::try_from(time.unwrap_or_default().as_millis()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_has_the_time_and_is_no_id_of_the_cluster() {
        let (before, key) = (now_millis(), draw_key("a"));
        assert!(key.to_string().ends_with("e40c292c") && !is_key_of(key, "b"));
        assert!((before..=now_millis()).contains(&key.millis()));
        assert_eq!(&key.to_string()[14..15], "8");
        assert!(is_key(key) && !is_key(triumvir_client::draw_txn()));
    }
}
