//! Saves a second look at prepared work that the vote has just seen.

use std::time::{Duration, Instant};

use super::Session;

/// For so long, a name is taken to belong to the transaction that was seen under it, and the server is not asked again.
/// Meanwhile somebody else would have to finish this transaction, and an application to prepare another one.
const HOLDS: Duration = Duration::from_millis(100);

/// When prepared transactions were seen under their names.
#[derive(Clone, Copy, Debug)]
pub struct Sighting {
    /// The number of the session.
    pub session: u64,
    /// A time before the query.
    pub at: Instant,
}

impl Sighting {
    /// Whether they can be finished in `session` without another look.
    #[must_use]
    pub fn holds<F>(self, session: &Session<F>) -> bool {
        self.session == session.number && self.at.elapsed() < HOLDS
    }
}
