//! Notes what was prepared already when a journal began. For all other work, that journal knows whether the participant has
//! ever voted YES, whichever copy was the holder.

use std::time::SystemTime;

use redb::TableDefinition;
use triumvir_participant::{Database, TxnId, Write, Writes};

use crate::adapter::MariadbAdapter;
use crate::directory::restored::{has, was_committed};
use crate::finish::marker;

/// The ids of that work, and [`COMPLETE`]. It is given up together with the journal.
const EARLIER: TableDefinition<'_, u128, ()> = TableDefinition::new("mariadb_earlier");
/// The key that says that the list was made.
const COMPLETE: TxnId = TxnId::from_u128(0);

/// Makes the list from what is `prepared` now, unless the journal has it.
pub(super) async fn note(
    database: &Database,
    writes: &Writes,
    prepared: Vec<TxnId>,
) -> anyhow::Result<()> {
    if has(database, EARLIER, COMPLETE)? {
        return Ok(());
    }
    let keys: Vec<_> = prepared
        .into_iter()
        .chain([COMPLETE])
        .map(TxnId::as_u128)
        .collect();
    let write = Write::new(32 * keys.len(), move |write| {
        keys.into_iter()
            .try_for_each(|key| write.insert(EARLIER, key, ()))
    });
    Ok(writes.force(write).await?)
}

/// Whether the journal would know of a vote for the work of `txn`.
pub(super) fn is_covered(adapter: &MariadbAdapter, txn: TxnId) -> bool {
    let database = &adapter.database;
    // A restore of the database can bring committed work back. It takes only a journal in the same database back, too.
    let is_uncommitted = adapter.has_journal()
        || (txn > marker::oldest(SystemTime::now())
            && matches!(was_committed(database, txn), Ok(false)));
    is_uncommitted
        && matches!(
            (
                has(database, EARLIER, COMPLETE),
                has(database, EARLIER, txn)
            ),
            (Ok(true), Ok(false))
        )
}
