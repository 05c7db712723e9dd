//! The cluster's time: the median of the replicas' clocks. Transaction ids, the horizon and ages use it; no
//! decision depends on it.
//!
//! Every replica reads the clocks of all voters (`members::clock_sync`). So a single wrong clock changes nothing, even if it
//! is that of the leader. Between two readings the time follows the monotonic clock.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, UNIX_EPOCH};

use parking_lot::{Mutex, MutexGuard};
use triumvir_protocol::{Decisions, TxnId};
use uuid::{NoContext, Timestamp, Uuid};

/// A clock is wrong if it differs by more than this from the cluster's time. An answer can take two seconds.
const WRONG_MILLIS: u64 = 10_000;

/// The clock of this machine: microseconds since the Unix epoch.
pub(crate) fn own_micros() -> u64 {
    let since = triumvir_faults::clock::now().duration_since(UNIX_EPOCH);
    u64::try_from(since.unwrap_or_default().as_micros()).unwrap_or(u64::MAX)
}

/// The clock of this machine: milliseconds since the Unix epoch.
pub(crate) fn own_millis() -> u64 {
    own_micros() / 1000
}

/// The cluster's time, as this replica knows it.
#[derive(Debug)]
pub(crate) struct ClusterClock {
    started: Instant,
    read: Mutex<Read>,
    /// The time in the horizon, and in the newest id that the replicated state knows.
    horizon: AtomicU64,
    newest: AtomicU64,
    /// In a test server, the milliseconds that the sagas have skipped.
    skipped: Option<AtomicU64>,
}

/// What the last reading has shown. A clock is stored as the time that it had at `started`.
#[derive(Debug, Default)]
struct Read {
    median: u64,
    /// If two clocks are in the middle: the later one.
    latest: u64,
    /// The replicas with a wrong clock, and by how many milliseconds it is ahead.
    wrong: BTreeMap<u64, i64>,
}

impl ClusterClock {
    /// Until the first reading, the cluster's time is that of this machine.
    pub(crate) fn new() -> Self {
        let (median, latest) = (own_millis(), own_millis());
        Self {
            started: Instant::now(),
            read: Mutex::new(Read {
                median,
                latest,
                ..Read::default()
            }),
            horizon: AtomicU64::new(0),
            newest: AtomicU64::new(0),
            skipped: None,
        }
    }

    /// The cluster's time: milliseconds since the Unix epoch.
    pub(crate) fn millis(&self) -> u64 {
        self.at_present(self.read().median)
    }

    /// The clock of a test server.
    pub(crate) fn with_skips() -> Self {
        Self {
            skipped: Some(AtomicU64::new(0)),
            ..Self::new()
        }
    }

    pub(crate) fn can_skip(&self) -> bool {
        self.skipped.is_some()
    }

    /// Lets time pass for the sagas alone. Ids keep the real time, because clients and databases have it.
    pub(crate) fn skip(&self, millis: u64) {
        if let Some(skipped) = &self.skipped {
            skipped.fetch_add(millis, Ordering::Relaxed);
        }
    }

    /// The time of the sagas. Only in a test server does it differ from the cluster's.
    pub(crate) fn saga_millis(&self) -> u64 {
        self.millis() + self.skipped()
    }

    pub(crate) fn skipped(&self) -> u64 {
        self.skipped
            .as_ref()
            .map_or(0, |millis| millis.load(Ordering::Relaxed))
    }

    /// A new transaction id. It is above the horizon, even if the clocks were set back.
    pub(crate) fn new_txn(&self) -> TxnId {
        let lowest = self.horizon.load(Ordering::Relaxed) + 1;
        let time = Duration::from_millis(self.millis().max(lowest));
        let time = Timestamp::from_unix(NoContext, time.as_secs(), time.subsec_nanos());
        TxnId::from_u128(Uuid::new_v7(time).as_u128())
    }

    /// By how many milliseconds `txn` is ahead of the cluster. The cluster's clocks may have been set back, so
    /// an id is not ahead if the replicated state has a later one.
    pub(crate) fn ahead(&self, txn: TxnId) -> u64 {
        let latest = self.at_present(self.read().latest);
        let newest = self.newest.load(Ordering::Relaxed);
        txn.millis().saturating_sub(latest.max(newest))
    }

    /// The replicas with a wrong clock, and by how many milliseconds it is ahead of the cluster's time.
    pub(crate) fn wrong(&self) -> BTreeMap<u64, i64> {
        self.read().wrong.clone()
    }

    /// Notes which ids the replicated state knows.
    pub(crate) fn on_applied(&self, state: &Decisions) {
        let horizon = state.horizon().0;
        let open = state.open().keys().next_back().copied();
        let newest = open.max(state.ended().newest());
        let newest = newest.unwrap_or_default().max(horizon);
        self.horizon.store(horizon.millis(), Ordering::Relaxed);
        self.newest.store(newest.millis(), Ordering::Relaxed);
    }

    /// Takes over the clocks of a majority of `voters` replicas. Returns the median; of two middle values,
    /// the lower one.
    pub(crate) fn set(&self, clocks: &BTreeMap<u64, u64>, voters: usize) -> Option<u64> {
        let mut sorted: Vec<u64> = clocks.values().copied().collect();
        if sorted.len() * 2 <= voters {
            return None;
        }
        sorted.sort_unstable();
        let (lower, upper) = (sorted[(sorted.len() - 1) / 2], sorted[sorted.len() / 2]);
        let mut read = self.read();
        // With two middle values, one of them may be wrong: stay as close as possible to the known time.
        read.median = read.median.clamp(lower, upper);
        read.latest = upper;
        let ahead = |clock: u64| clock.cast_signed() - read.median.cast_signed();
        let ahead = clocks
            .iter()
            .map(|(replica, clock)| (*replica, ahead(*clock)));
        read.wrong = ahead
            .filter(|(_, ahead)| ahead.unsigned_abs() > WRONG_MILLIS)
            .collect();
        Some(lower)
    }

    /// The time that a clock had at `started`, if it shows `millis` now.
    pub(crate) fn at_start(&self, millis: u64) -> u64 {
        millis.saturating_sub(self.elapsed())
    }

    pub(crate) fn at_present(&self, at_start: u64) -> u64 {
        at_start.saturating_add(self.elapsed())
    }

    fn elapsed(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn read(&self) -> MutexGuard<'_, Read> {
        self.read.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;

    /// A clock that has read these clocks of three replicas. They are relative to that of this machine.
    fn read(clocks: &[(u64, i64)]) -> (ClusterClock, Option<u64>) {
        let clock = ClusterClock::new();
        let own = clock.read().median;
        let clocks = clocks
            .iter()
            .map(|(replica, ahead)| (*replica, own.saturating_add_signed(*ahead)));
        let median = clock.set(&clocks.collect(), 3);
        (clock, median.map(|median| median.abs_diff(own)))
    }

    #[test]
    fn one_wrong_clock_does_not_move_the_time() {
        let slow = -HOUR.cast_signed();
        let (clock, median) = read(&[(1, slow), (2, 0), (3, 5)]);
        assert_eq!(median, Some(0));
        assert_eq!(clock.wrong(), [(1, slow)].into());
        assert!(clock.millis().abs_diff(own_millis()) < HOUR / 2);
        // One replica is down, and nobody can say which of the two clocks is right.
        let (clock, median) = read(&[(1, slow), (2, 0)]);
        assert_eq!(median, Some(HOUR));
        assert!(clock.millis().abs_diff(own_millis()) < HOUR / 2);
        assert_eq!(read(&[(1, slow)]).1, None);
    }

    #[test]
    fn after_the_clocks_were_set_back_new_ids_are_above_the_horizon_and_used_ids_stay_valid() {
        let clock = ClusterClock::new();
        let later = TxnId::at_millis(own_millis() + 3 * HOUR);
        assert!(clock.ahead(later) > 2 * HOUR);
        let mut state = Decisions::new(triumvir_protocol::Rules::default());
        let horizon = triumvir_protocol::Horizon(later);
        state.apply(1, triumvir_protocol::Record::Horizon(horizon));
        clock.on_applied(&state);
        assert!(clock.new_txn() > later);
        assert_eq!(clock.ahead(later), 0);
    }
}
