//! Recognises a jam: new work keeps a deadlock between databases alive, so that turns for the retries alone do not end it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

/// How long a report counts. That is three lock timeouts of the packages.
const RECENT: Duration = Duration::from_secs(15);
/// The first half of this passes while the attempts from before the jam time out.
const LENGTH_MIN: Duration = Duration::from_secs(15);
/// A jam that comes back within [`REMEMBERED`] lasts twice as long, up to this.
const LENGTH_MAX: Duration = Duration::from_secs(240);
/// A jam lasts at least so long after a retry that has got through, so that it does not end before its backlog.
const AFTER_RETRY: Duration = Duration::from_secs(10);
const REMEMBERED: Duration = Duration::from_secs(60);
const KEPT_MAX: usize = 64;
const ENTERED_MAX: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Jams {
    /// The databases of blocked attempts, each of which waited at its last one, and when that was last reported.
    reports: BTreeMap<Vec<String>, Instant>,
    by_database: BTreeMap<String, Jam>,
}

#[derive(Clone, Copy, Debug)]
struct Jam {
    until: Instant,
    length: Duration,
}

impl Jams {
    /// Notes a blocked attempt. Returns whether a jam begins.
    pub(super) fn report(&mut self, entered: &[String], in_turn: bool, now: Instant) -> bool {
        self.reports.retain(|_, at| now < *at + RECENT);
        self.by_database
            .retain(|_, jam| now < jam.until + REMEMBERED);
        if entered.len() > ENTERED_MAX || self.by_database.len() >= KEPT_MAX {
            return false;
        }
        if self.reports.len() < KEPT_MAX {
            self.reports.insert(entered.to_vec(), now);
        }
        // After a single deadlock, the retry succeeds in its turn.
        let waited_at = entered.last().filter(|_| in_turn);
        let Some(databases) = waited_at.and_then(|name| self.crossing(name)) else {
            return false;
        };
        let last = databases
            .iter()
            .filter_map(|name| self.by_database.get(name));
        let length = match last.max_by_key(|jam| jam.until) {
            Some(jam) if now < jam.until => return false,
            Some(jam) => LENGTH_MAX.min(jam.length * 2),
            None => LENGTH_MIN,
        };
        tracing::warn!(
            ?databases,
            ?length,
            "transactions keep deadlocking, so they run one at a time for a while. Enter these databases in the same order everywhere"
        );
        let until = now + length;
        self.by_database
            .extend(databases.map(|name| (name, Jam { until, length })));
        true
    }

    /// `name` and another database, if attempts wait at both and do not enter them in one order. A row that is merely locked
    /// for a long time does not look like that.
    fn crossing(&self, name: &String) -> Option<[String; 2]> {
        let all = || self.reports.keys();
        let is_awaited = |held| all().any(|other| other.last() == Some(held));
        let comes_first = |awaited, held| {
            all().any(|other| {
                other.iter().find(|one| [awaited, held].contains(one)) == Some(awaited)
            })
        };
        all()
            .filter_map(|entered| entered.split_last())
            .flat_map(|(awaited, held)| held.iter().map(move |held| [held, awaited]))
            .filter(|pair| pair.contains(&name))
            .find(|[held, awaited]| is_awaited(*held) && comes_first(*awaited, *held))
            .map(|pair| pair.map(String::clone))
    }

    /// Notes that a retry has got through in its turn.
    pub(super) fn prolong(&mut self, databases: &BTreeSet<String>, now: Instant) {
        for (name, jam) in &mut self.by_database {
            if now < jam.until && databases.contains(name) {
                jam.until = jam.until.max(now + AFTER_RETRY);
            }
        }
    }

    /// How long one of the `databases` is still jammed.
    pub(super) fn left(&self, databases: &BTreeSet<String>, now: Instant) -> Duration {
        let jams = databases
            .iter()
            .filter_map(|name| self.by_database.get(name));
        let until = jams.map(|jam| jam.until).max();
        until.unwrap_or(now).saturating_duration_since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a database. Only the last attempt had a turn. Returns the seconds for which `a` is jammed.
    fn after(jams: &mut Jams, reports: &[&str], now: Instant) -> u64 {
        for (number, letters) in (1..).zip(reports) {
            let entered: Vec<_> = letters.chars().map(String::from).collect();
            jams.report(&entered, number == reports.len(), now);
        }
        jams.left(&["a".to_owned()].into(), now).as_secs()
    }

    #[test]
    fn only_a_turn_that_fails_among_attempts_in_both_orders_begins_a_jam() {
        for (reports, seconds) in [
            (&["ab", "ba"][..], 15),
            (&["ab", "b", "a"], 15),
            (&["cab", "cba"], 15),
            (&["ab", "bc", "ca"], 15),
            (&["ab", "a", "ab"], 0),
            (&["ab", "b"], 0),
            (&["a", "b"], 0),
            (&["ab", "ba", "c"], 0),
            (&["ab", "ba", ""], 0),
        ] {
            let left = after(&mut Jams::default(), reports, Instant::now());
            assert_eq!(left, seconds, "{reports:?}");
        }
    }

    #[test]
    fn a_jam_that_comes_back_lasts_longer() {
        let (mut jams, start) = (Jams::default(), Instant::now());
        for (second, left) in [(0, 15), (5, 10), (25, 30), (65, 60), (200, 15)] {
            let now = start + Duration::from_secs(second);
            assert_eq!(after(&mut jams, &["ab", "ba"], now), left);
        }
    }
}
