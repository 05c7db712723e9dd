//! The latency of commits in each minute of the last hour, for operators. Only the leader measures it, and keeps it in memory.

use std::collections::VecDeque;

use hdrhistogram::Histogram;
use triumvir_wire::v1::Latency;

const MINUTE_MILLIS: u64 = 60_000;
/// How many minutes are kept.
const KEPT: usize = 60;
/// A commit that takes longer counts as an hour.
const MICROS_MAX: u64 = 3_600_000_000;

#[derive(Debug)]
pub(crate) struct Latencies {
    past: VecDeque<Latency>,
    /// The minute of the last commit, and the microseconds of its commits.
    minute: u64,
    micros: Histogram<u64>,
}

impl Default for Latencies {
    fn default() -> Self {
        Self {
            past: VecDeque::new(),
            minute: 0,
            micros: Histogram::new_with_max(MICROS_MAX, 2).expect("these bounds are valid"),
        }
    }
}

impl Latencies {
    /// Notes a commit that has taken `micros`.
    pub(crate) fn record(&mut self, now_millis: u64, micros: u64) {
        let minute = now_millis / MINUTE_MILLIS;
        if minute != self.minute {
            self.past.extend(self.last());
            if self.past.len() >= KEPT {
                self.past.pop_front();
            }
            self.minute = minute;
            self.micros.reset();
        }
        self.micros.saturating_record(micros);
    }

    /// The minutes of the last hour that have commits, the oldest first.
    pub(crate) fn minutes(&self, now_millis: u64) -> Vec<Latency> {
        let age = |one: &Latency| now_millis.saturating_sub(one.at_millis);
        let all = self.past.iter().copied().chain(self.last());
        all.filter(|one| age(one) < KEPT as u64 * MINUTE_MILLIS)
            .collect()
    }

    fn last(&self) -> Option<Latency> {
        (!self.micros.is_empty()).then(|| Latency {
            at_millis: self.minute * MINUTE_MILLIS,
            p50_micros: self.micros.value_at_quantile(0.5),
            p99_micros: self.micros.value_at_quantile(0.99),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_minute_of_the_last_hour_has_its_own_percentiles() {
        let mut latencies = Latencies::default();
        for minute in 1..=100 {
            for micros in 1..=100 {
                latencies.record(minute * MINUTE_MILLIS + micros, minute + micros);
            }
        }
        assert!(latencies.past.len() < KEPT);
        let minutes = latencies.minutes(100 * MINUTE_MILLIS + 500);
        let numbers = |one: &Latency| {
            (
                one.at_millis / MINUTE_MILLIS,
                one.p50_micros,
                one.p99_micros,
            )
        };
        let wanted = (41..=100).map(|minute| (minute, minute + 50, minute + 99));
        assert!(minutes.iter().map(numbers).eq(wanted), "{minutes:?}");
        assert_eq!(latencies.minutes(160 * MINUTE_MILLIS), []);
    }
}
