//! The parts of the replicated state that are on disk: joins the rows of the replicated log to the tables that use them.

mod sagas;
mod segments;

use std::sync::Arc;

use bytes::Bytes;
use triumvir_protocol::Decisions;
use triumvir_replication::Shelf;

pub(crate) use self::sagas::SagaShelf;
pub(crate) use self::segments::SegmentRows;

type Read<T> = Result<T, Box<dyn std::error::Error>>;

/// Tells `decisions` where its rows are.
pub(crate) fn attach(decisions: &mut Decisions, shelf: &Shelf) {
    let sagas = SagaShelf(shelf.clone());
    decisions.sagas_mut().use_shelf(Arc::new(sagas));
    decisions.use_segment_shelf(Arc::new(SegmentRows::new(shelf.clone())));
}

fn value(shelf: &Shelf, key: &[u8]) -> Read<Option<Bytes>> {
    let first = shelf.page(key, 1)?.pop();
    Ok(first
        .filter(|(found, _)| found == key)
        .map(|(_, value)| value))
}

/// Without the row, this replica would apply a record differently from the others.
fn certain<T>(read: Result<T, impl std::fmt::Display>) -> T {
    read.unwrap_or_else(|error| {
        panic!("cannot read the replicated state from the data directory: {error}")
    })
}
