//! What happens in a simulation, as a checksum, and as text for people.

use std::fmt::Display;
use std::hash::Hasher as _;
use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use twox_hash::XxHash3_64;

use crate::network::NodeId;

/// Clones are the same trace.
#[derive(Clone)]
pub(crate) struct Trace(Arc<Mutex<State>>);

struct State {
    sum: XxHash3_64,
    prints: bool,
}

impl Trace {
    /// Begins a trace. With `prints`, all events also go to stdout.
    pub(crate) fn new(prints: bool) -> Self {
        let sum = XxHash3_64::new();
        Self(Arc::new(Mutex::new(State { sum, prints })))
    }

    /// Data that arrives. It is empty at the end of the data.
    pub(crate) fn packet(
        &self,
        now: Duration,
        connection: u64,
        (from, to): (NodeId, NodeId),
        data: &[u8],
    ) {
        let mut sum = XxHash3_64::new();
        sum.write(data);
        let (length, sum) = (data.len(), sum.finish());
        self.note(now, || {
            format!("{from} > {to} [{connection}] {length} bytes {sum:016x}")
        });
    }

    /// Any other event.
    pub(crate) fn note<T: Display>(&self, now: Duration, event: impl FnOnce() -> T) {
        let mut state = self.0.lock();
        let line = format!("{:>12.6} {}\n", now.as_secs_f64(), event());
        state.sum.write(line.as_bytes());
        if state.prints {
            // Nobody reads it if this fails.
            let _ = std::io::stdout().write_all(line.as_bytes());
        }
    }

    /// The checksum of all events.
    pub(crate) fn sum(&self) -> u64 {
        let state = self.0.lock();
        state.sum.finish()
    }
}
