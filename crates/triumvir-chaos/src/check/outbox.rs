//! Checks that each committed row of an outbox has arrived once and in order, and that no other has.

use std::collections::{BTreeMap, BTreeSet};

use super::{Anomaly, Check};
use crate::history::Outbox;

/// No checks if the run had no outbox.
#[doc(hidden)]
#[must_use]
pub fn check(outboxes: &[Outbox]) -> Vec<Check> {
    let mut all = Check::new("every committed row of the outbox has arrived");
    let mut only = Check::new("no row of the outbox has arrived twice, or without a commit");
    let mut order = Check::new("the rows of the outbox keep their order for each key");
    for outbox in outboxes {
        let at = &outbox.at;
        let (mut seen, mut highest) = (BTreeSet::new(), BTreeMap::new());
        for id in &outbox.arrived {
            let anomaly = |kind, what: &str| Anomaly::new(kind, format!("{at} has {id} {what}"));
            let Some((key, number)) = committed(outbox, id) else {
                only.examine(Some(anomaly("phantom row", "without a commit")));
                continue;
            };
            let is_first = seen.insert((key, number));
            only.examine((outbox.once && !is_first).then(|| anomaly("repeated row", "again")));
            if outbox.ordered && is_first {
                let last = highest.entry(key).or_insert(number);
                *last = number.max(*last);
                let late = || anomaly("reordered row", &format!("after {key}-{last}"));
                order.examine((number < *last).then(late));
            }
        }
        for (key, count) in &outbox.committed {
            for number in 1..=*count {
                let lost = || Anomaly::new("lost row", format!("{at} lacks {key}-{number}"));
                all.examine((!seen.contains(&(key.as_str(), number))).then(lost));
            }
        }
    }
    let checks = [all, only, order].into_iter();
    checks.filter(|one| one.examined > 0).collect()
}

/// The key and the number of a row, if it is committed.
fn committed<'a>(outbox: &Outbox, id: &'a str) -> Option<(&'a str, u64)> {
    let (key, number) = id.rsplit_once('-')?;
    let (number, count) = (number.parse().ok()?, *outbox.committed.get(key)?);
    (1..=count).contains(&number).then_some((key, number))
}
