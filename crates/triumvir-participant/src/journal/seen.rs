//! How far this participant has seen the log of its cluster. It shows that to every replica, so that a cluster that is
//! new or has gone back cannot contradict what it has done.

use parking_lot::{Mutex, MutexGuard};
use triumvir_protocol::LogMark;

/// The latest mark. Sessions advance it, and the driver stores it with its next records.
#[derive(Debug, Default)]
pub(crate) struct Seen(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    latest: Option<LogMark>,
    is_unstored: bool,
}

impl Seen {
    pub(crate) fn new(stored: Option<LogMark>) -> Self {
        Self(Mutex::new(State {
            latest: stored,
            is_unstored: false,
        }))
    }

    /// `None` until a cluster with an id has sent a frame.
    pub(crate) fn latest(&self) -> Option<LogMark> {
        self.lock().latest
    }

    /// A replica has applied the log up to `mark`.
    pub(crate) fn advance(&self, mark: LogMark) {
        let mut state = self.lock();
        if state.latest.is_none_or(|latest| mark.follows(&latest)) {
            (state.latest, state.is_unstored) = (Some(mark), true);
        }
    }

    /// The mark, if it has advanced since the last call.
    pub(crate) fn take_unstored(&self) -> Option<LogMark> {
        let mut state = self.lock();
        let is_unstored = std::mem::take(&mut state.is_unstored);
        state.latest.filter(|_| is_unstored)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}
