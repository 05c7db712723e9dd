//! The active faults of one kind.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Faults of one kind, each with its end.
pub(crate) struct Active<T> {
    /// Whether `faults` may have one that has not ended.
    any: AtomicBool,
    faults: Mutex<Vec<(T, Instant)>>,
}

impl<T> Active<T> {
    pub(crate) const fn new() -> Self {
        Self {
            any: AtomicBool::new(false),
            faults: Mutex::new(Vec::new()),
        }
    }

    /// Begins a fault that ends by itself.
    pub(crate) fn begin(&self, fault: T, lasts: Duration) {
        let mut faults = self.faults.lock();
        faults.push((fault, Instant::now() + lasts));
        self.any.store(true, Ordering::Relaxed);
    }

    /// What `effect` returns for the newest fault that has one, and the end of this fault.
    pub(crate) fn find<E>(&self, effect: impl Fn(&T) -> Option<E>) -> Option<(E, Instant)> {
        if !self.any.load(Ordering::Relaxed) {
            return None;
        }
        let mut faults = self.faults.lock();
        let now = Instant::now();
        faults.retain(|(_, until)| *until > now);
        self.any.store(!faults.is_empty(), Ordering::Relaxed);
        let mut newest_first = faults.iter().rev();
        newest_first.find_map(|(fault, until)| Some((effect(fault)?, *until)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_ends_by_itself() {
        let active = Active::new();
        assert_eq!(active.find(|fault: &u8| Some(*fault)), None);
        active.begin(1, Duration::from_secs(600));
        active.begin(2, Duration::ZERO);
        let found = active.find(|fault| Some(*fault));
        assert_eq!(found.map(|(fault, _)| fault), Some(1));
        assert_eq!(active.find(|fault| (*fault == 2).then_some(())), None);
    }
}
