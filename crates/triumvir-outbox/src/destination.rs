//! Where rows go.

use std::fmt;
use std::str::FromStr;

use triumvir_wire::document::prepared::is_plain;
use triumvir_wire::sagas;

pub(crate) const SAGA: &str = "saga.";

/// A value of the column `at`: the name of a broker's participant, or `saga.KIND`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Destination(String);

impl Destination {
    /// The value of the column.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0
    }

    /// The kind of sagas that its rows start and signal. `None` for a broker.
    #[must_use]
    pub fn saga(&self) -> Option<&str> {
        self.0.strip_prefix(SAGA)
    }
}

impl FromStr for Destination {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.strip_prefix(SAGA) {
            Some(kind) => drop(sagas::word("a saga's kind", kind).map_err(|error| error.detail)?),
            None if is_plain(text) => {}
            None => {
                return Err(format!(
                    "{text:?} is neither the name of a participant nor saga.KIND"
                ));
            }
        }
        Ok(Self(text.to_owned()))
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
