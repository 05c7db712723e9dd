//! The transactions of the last hour.

use std::collections::BTreeMap;

use triumvir_client::StatusResponse;
use triumvir_wire::v1::Minute;

use crate::view::grouped;

/// The minutes with transactions, the oldest first. A replica that lags or has lost its folder knows less than the others.
#[must_use]
pub fn minutes(answers: &[&StatusResponse]) -> Vec<Minute> {
    let mut minutes: BTreeMap<u64, Minute> = BTreeMap::new();
    // A replica keeps the last sixty minutes that had transactions, however long ago they were.
    let now = answers.iter().map(|answer| answer.clock_millis).min();
    let first = (now.unwrap_or_default() / 60_000).saturating_sub(59) * 60_000;
    let all = answers.iter().flat_map(|answer| &answer.minutes);
    for one in all.filter(|one| one.at_millis >= first) {
        let known = minutes.entry(one.at_millis).or_insert(*one);
        known.committed = known.committed.max(one.committed);
        known.refused = known.refused.max(one.refused);
        known.failed = known.failed.max(one.failed);
    }
    minutes.into_values().collect()
}

/// How many there were, such as `1,234 committed in the last hour, 2 failed`.
#[must_use]
pub fn text(minutes: &[Minute]) -> String {
    let sum = |number: fn(&Minute) -> u64| minutes.iter().map(number).sum::<u64>();
    let mut text = format!(
        "{} committed in the last hour",
        grouped(sum(|one| one.committed))
    );
    for (number, what) in [
        (sum(|one| one.failed), "failed"),
        (sum(|one| one.refused), "refused because of your data"),
    ] {
        if number > 0 {
            text.push_str(&format!(", {} {what}", grouped(number)));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn minute(at_millis: u64, committed: u64, failed: u64) -> Minute {
        Minute {
            at_millis,
            committed,
            failed,
            ..Minute::default()
        }
    }

    #[test]
    fn earlier_hours_are_left_out() {
        let answer = StatusResponse {
            minutes: vec![minute(60_000, 0, 104), minute(120_000, 1, 0)],
            clock_millis: 61 * 60_000 + 1,
            ..StatusResponse::default()
        };
        assert_eq!(minutes(&[&answer]), [minute(120_000, 1, 0)]);
    }

    #[test]
    fn the_replica_that_knows_most_is_right() {
        let answer = |minutes| StatusResponse {
            minutes,
            ..StatusResponse::default()
        };
        let old = answer(vec![minute(60_000, 1_200, 1), minute(120_000, 30, 0)]);
        let restarted = answer(vec![minute(120_000, 34, 0)]);
        let minutes = minutes(&[&restarted, &old]);
        assert_eq!(minutes, [minute(60_000, 1_200, 1), minute(120_000, 34, 0)]);
        assert_eq!(text(&minutes), "1,234 committed in the last hour, 1 failed");
    }
}
