//! Why a receiver has not confirmed a message.

use std::time::Duration;

/// The error of [`Connection::deliver`](super::Connection::deliver). The message may have arrived or not, and is repeated.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Undelivered {
    pub(crate) why: String,
    pub(crate) is_away: bool,
    pub(crate) retry_after: Duration,
}

impl Undelivered {
    /// The receiver refuses this message. Only later ones with the same key wait with it.
    #[must_use]
    pub fn refused(why: String) -> Self {
        Self {
            why,
            is_away: false,
            retry_after: Duration::ZERO,
        }
    }

    /// Every message to this receiver would fail, so it gets none for a while.
    #[must_use]
    pub fn away(why: String) -> Self {
        Self {
            is_away: true,
            ..Self::refused(why)
        }
    }

    /// The reason, for people.
    #[doc(hidden)]
    #[must_use]
    pub fn why(&self) -> &str {
        &self.why
    }

    /// The receiver asks to get nothing for this time.
    #[must_use]
    pub fn retry_after(self, time: Duration) -> Self {
        Self {
            retry_after: time,
            ..self
        }
    }
}
