//! What stands for a transaction in the ids of a row's messages for a broker.

use sha2::{Digest as _, Sha256};
use triumvir_client::TxnId;

use crate::table::Row;

/// A UUID of version 8 that follows from the row, so no transaction has it. Consumers store it, so this function must never
/// change. A row whose `part` was corrected counts as another one.
///
/// `None` if the row has no time, as in a table that has lost the default of `created`. Its number alone can come again.
pub(super) fn of(database: &str, row: &Row) -> Option<String> {
    if row.created <= 0 {
        return None;
    }
    let mut hash = Sha256::new();
    hash.update(Sha256::digest(database));
    hash.update(row.id.to_be_bytes());
    hash.update(row.created.to_be_bytes());
    hash.update(&row.part);
    let digest = hash.finalize();
    let first = digest.iter().take(16);
    let bits = first.fold(0, |bits: u128, byte| (bits << 8) | u128::from(*byte));
    let uuid = (bits & !(0xf << 76) & !(3 << 62)) | (8 << 76) | (1 << 63);
    Some(TxnId::from_u128(uuid).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_follows_from_the_database_and_the_whole_row() {
        let id_of = |database, id, created, part: &str| {
            let row = Row {
                id,
                created,
                part: part.into(),
                ..Row::default()
            };
            of(database, &row)
        };
        let own = id_of("a", 1, 1002, "{}");
        assert_eq!(own.as_deref(), Some("d3cd53c1-2067-8ddd-97dc-4eee3e622561"));
        assert_ne!(own, id_of("b", 1, 1002, "{}"));
        assert_ne!(own, id_of("a", 2, 1002, "{}"));
        assert_ne!(own, id_of("a", 1, 1003, "{}"));
        assert_ne!(own, id_of("a", 1, 1002, "[]"));
        assert_eq!(id_of("a", 1, 0, "{}"), None);
    }
}
