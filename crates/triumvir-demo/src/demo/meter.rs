//! The measurements of all clients during the replay: counts, latencies, and the time of every
//! answer.

use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use super::ledger::ClientOutcome;

/// The highest latency in the histogram, in microseconds. Longer latencies are counted as this one.
const LATENCY_MICROS_MAX: u64 = 600_000_000;

/// Attempts after which a client had to try again, by reason.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, serde::Serialize)]
pub(super) struct Detours {
    /// Aborted by a lock conflict, and tried again.
    pub(super) conflicts: u64,
    /// Aborted for another reason that may pass, such as a participant that was down, and tried
    /// again.
    pub(super) aborts: u64,
    /// The outcome was unknown at the timeout, and the same request was sent again.
    pub(super) repeats: u64,
}

/// The end of an order for its client. The time counts from the beginning of the replay.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Answer {
    /// The row number of the order.
    pub(super) row: u32,
    /// The outcome that the client received.
    pub(super) outcome: ClientOutcome,
    /// When it received the outcome.
    pub(super) moment: Duration,
    /// The time since the first attempt.
    pub(super) latency: Duration,
}

#[derive(Debug)]
struct State {
    /// All latencies, in microseconds, from the first attempt to the acknowledgement.
    latency: Histogram<u64>,
    /// The latencies since the last [`Meter::take_window`].
    window: Histogram<u64>,
    window_began: Instant,
    answers: Vec<Answer>,
    detours: Detours,
    began: u64,
}

/// The shared measurements of one replay.
#[derive(Debug)]
pub(super) struct Meter {
    began: Instant,
    state: Mutex<State>,
    settled: watch::Sender<u64>,
}

/// The measurements of a short period.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Window {
    /// Acknowledged orders per second.
    pub(super) rate: f64,
    /// Median latency, if anything was acknowledged.
    pub(super) p50: Option<Duration>,
    /// 99th percentile.
    pub(super) p99: Option<Duration>,
}

fn empty() -> Histogram<u64> {
    Histogram::new_with_bounds(1, LATENCY_MICROS_MAX, 3).expect("the bounds are constants")
}

/// The value at `quantile` of a histogram of microseconds, if it has any.
pub(super) fn quantile(latency: &Histogram<u64>, quantile: f64) -> Option<Duration> {
    let micros = latency.value_at_quantile(quantile);
    (!latency.is_empty()).then(|| Duration::from_micros(micros))
}

impl Meter {
    /// Starts the clock.
    pub(super) fn new() -> Self {
        let began = Instant::now();
        let state = State {
            latency: empty(),
            window: empty(),
            window_began: began,
            answers: Vec::new(),
            detours: Detours::default(),
            began: 0,
        };
        Self {
            began,
            state: Mutex::new(state),
            settled: watch::Sender::new(0),
        }
    }

    /// The time since the beginning.
    pub(super) fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    /// Counts an order that begins.
    pub(super) fn began(&self) {
        self.state().began += 1;
    }

    /// The number of orders in progress.
    pub(super) fn in_flight(&self) -> u64 {
        self.state().began.saturating_sub(*self.settled.borrow())
    }

    /// Records the outcome of an order, `latency` after the first attempt.
    pub(super) fn answered(&self, row: u32, outcome: ClientOutcome, latency: Duration) {
        let micros = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        let mut state = self.state();
        if outcome == ClientOutcome::Committed {
            state.latency.saturating_record(micros);
            state.window.saturating_record(micros);
        }
        state.answers.push(Answer {
            row,
            outcome,
            // Read the clock under the lock, so that the times ascend.
            moment: self.began.elapsed(),
            latency,
        });
    }

    /// Counts an order that has ended, with any outcome.
    pub(super) fn settled(&self) {
        self.settled.send_modify(|count| *count += 1);
    }

    /// Counts an attempt after which a client tries again.
    pub(super) fn detour(&self, count: impl FnOnce(&mut Detours)) {
        count(&mut self.state().detours);
    }

    /// The number of orders that have ended, as a watch channel.
    pub(super) fn watch_settled(&self) -> watch::Receiver<u64> {
        self.settled.subscribe()
    }

    /// The measurements since the last call.
    pub(super) fn take_window(&self) -> Window {
        let mut state = self.state();
        let seconds = state.window_began.elapsed().as_secs_f64().max(f64::EPSILON);
        let window = Window {
            rate: state.window.len() as f64 / seconds,
            p50: quantile(&state.window, 0.5),
            p99: quantile(&state.window, 0.99),
        };
        state.window.reset();
        state.window_began = Instant::now();
        window
    }

    /// All latencies, in microseconds.
    pub(super) fn latency(&self) -> Histogram<u64> {
        self.state().latency.clone()
    }

    /// All answers, in the order of their times.
    pub(super) fn answers(&self) -> Vec<Answer> {
        self.state().answers.clone()
    }

    /// All attempts so far after which a client tried again.
    pub(super) fn detours(&self) -> Detours {
        self.state().detours
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_has_the_latencies_since_the_last_one() {
        let meter = Meter::new();
        meter.answered(1, ClientOutcome::Committed, Duration::from_millis(2));
        meter.answered(2, ClientOutcome::Committed, Duration::from_millis(4));
        meter.answered(3, ClientOutcome::Refused, Duration::from_millis(1));
        let window = meter.take_window();
        assert_eq!(window.p50.unwrap().as_millis(), 2);
        assert!(window.rate > 0.0);
        assert_eq!(meter.take_window().p50, None);
        assert_eq!(meter.latency().len(), 2);
        let answers = meter.answers();
        assert_eq!(answers.len(), 3);
        assert!(answers.is_sorted_by_key(|answer| answer.moment));
    }

    #[test]
    fn the_number_of_settled_orders_can_be_watched() {
        let meter = Meter::new();
        let settled = meter.watch_settled();
        meter.began();
        meter.began();
        meter.settled();
        assert_eq!(meter.in_flight(), 1);
        meter.detour(|detours| detours.repeats += 1);
        assert_eq!(*settled.borrow(), 1);
        assert_eq!(
            meter.detours(),
            Detours {
                repeats: 1,
                ..Detours::default()
            }
        );
    }

    #[test]
    fn very_long_latencies_are_counted() {
        let meter = Meter::new();
        meter.answered(1, ClientOutcome::Committed, Duration::from_secs(100_000));
        assert_eq!(meter.latency().len(), 1);
    }
}
