//! Participants that pass their checkups, but refuse all work because of how they are set up, such as a missing grant.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use triumvir_protocol::{AbortCause, Milestone, NoReason, ParticipantId};

/// The codes of a NO that neither the data nor a conflict has caused. The last two mean a read-only transaction, and a
/// missing privilege.
pub(crate) const OF_SETUP: [&str; 6] = [
    "other-role",
    "other-database",
    "sql-not-allowed",
    "no-destination",
    "sql-25006",
    "sql-42501",
];

/// A series counts when it has so many refusals, and has lasted so long. A single mistake is no finding.
const COUNT_MIN: u32 = 3;
const LASTED_MIN: Duration = Duration::from_secs(5);
/// A series ends with a YES, or after this time without a refusal.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// What the leader has seen of each participant since its last YES.
#[derive(Default)]
pub(crate) struct Refusals(BTreeMap<ParticipantId, Series>);

struct Series {
    first: Instant,
    last: Instant,
    count: u32,
    /// The reason of the last one.
    reason: NoReason,
}

impl Refusals {
    pub(crate) fn note(&mut self, milestone: &Milestone, now: impl FnOnce() -> Instant) {
        match milestone {
            Milestone::Voted(participant, true) => _ = self.0.remove(participant),
            Milestone::Decided(_, Some(AbortCause::No(participant, reason)))
                if OF_SETUP.contains(&reason.code()) =>
            {
                let now = now();
                let before = self.0.remove(participant);
                let before = before.filter(|series| now - series.last < PAUSE_MAX);
                let series = Series {
                    first: before.as_ref().map_or(now, |series| series.first),
                    last: now,
                    count: before.map_or(1, |series| series.count.saturating_add(1)),
                    reason: reason.clone(),
                };
                self.0.insert(*participant, series);
            }
            _ => {}
        }
    }

    /// The participants that refuse all work, each with the code of its last refusal. The text may quote a client's data.
    pub(crate) fn lasting(&self, now: Instant) -> impl Iterator<Item = (ParticipantId, &str)> {
        let lasts = move |series: &Series| {
            series.count >= COUNT_MIN
                && series.last - series.first >= LASTED_MIN
                && now - series.last < PAUSE_MAX
        };
        let lasting = self.0.iter().filter(move |(_, series)| lasts(series));
        lasting.map(|(participant, series)| (*participant, series.reason.code()))
    }
}

#[cfg(test)]
mod tests {
    use triumvir_protocol::Decision;

    use super::*;

    const STOCK: ParticipantId = ParticipantId(1);

    #[test]
    fn only_a_series_without_a_yes_lasts() {
        let (mut refusals, began) = (Refusals::default(), Instant::now());
        let at = |seconds| began + Duration::from_secs(seconds);
        let mut refuse = |code: &str, seconds| {
            let reason = NoReason::Resource {
                code: code.into(),
                detail: "why".into(),
                retryable: false,
            };
            let cause = AbortCause::No(STOCK, reason);
            refusals.note(&Milestone::Decided(Decision::Abort, Some(cause)), || {
                at(seconds)
            });
            refusals.lasting(at(seconds)).count()
        };
        assert_eq!([0, 5, 10].map(|seconds| refuse("rows", seconds)), [0; 3]);
        let series = [10, 11, 12, 15, 60, 61, 65].map(|seconds| refuse("other-role", seconds));
        assert_eq!(series, [0, 0, 0, 1, 0, 0, 1]);
        assert_eq!(refusals.lasting(at(95)).count(), 0);
        refusals.note(&Milestone::Voted(STOCK, true), || at(66));
        assert_eq!(refusals.lasting(at(66)).count(), 0);
    }
}
