//! What a history says about one destination of an outbox.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The ids of all rows begin with this.
pub(crate) const ROW: &str = "outbox-";

/// One destination of an outbox at the end of the run. The id of a row is `KEY-NUMBER`, and the numbers of a key begin with 1.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Outbox {
    /// The destination.
    pub at: String,
    /// Whether a row must not arrive twice.
    pub once: bool,
    /// Whether the rows of a key must keep their order.
    pub ordered: bool,
    /// How many rows of each key the database has committed.
    pub committed: BTreeMap<String, u64>,
    /// The ids that the destination has, in the order of their arrival.
    pub arrived: Vec<String>,
}
