//! What a round of the search for orphans tells operators.

use std::time::Duration;

use triumvir_participant::Finding;

use super::Database;
use crate::Waits;

/// Prepared work is old after this time, or after twice the time for which it may wait for its commit request.
const OLD_MIN: Duration = Duration::from_secs(60);

/// Updates the findings and their metrics after a round.
pub(super) fn update<D: Database>(database: &D) {
    let frame = database.frame();
    let (orphans, unresolved) = (frame.orphans(), frame.unresolved.all());
    let name = frame.cluster.participant();
    let left = orphans.values().filter_map(|orphan| match &orphan.waits {
        Waits::ForOperator(why) => Some(&**why),
        Waits::For(_) => None,
    });
    let left: Vec<&str> = left
        .chain(unresolved.values().map(|one| &*one.why))
        .collect();
    let ours = || orphans.values().filter(|orphan| orphan.ours);
    let oldest = ours().map(|orphan| orphan.age).max().unwrap_or_default();
    metrics::gauge!("triumvir_adapter_for_a_person").set(left.len() as f64);
    metrics::gauge!("triumvir_adapter_oldest_prepared_seconds").set(oldest.as_secs_f64());

    let list = format!("`triumvir participant orphans {name}` lists them");
    let mut findings = Vec::new();
    if let Some(why) = left.first() {
        findings.push(Finding::critical(
            "needs-operator",
            &format!("an operator must end {}", prepared(left.len())),
            why,
            &format!("{list}, and `triumvir participant settle` ends each"),
        ));
    }
    let limit = OLD_MIN.max(2 * database.orphan_after());
    let old = ours().filter_map(|orphan| match &orphan.waits {
        Waits::For(what) if orphan.age > limit => Some(what),
        _ => None,
    });
    if let old @ [what, ..] = &old.collect::<Vec<_>>()[..] {
        findings.push(Finding::critical(
            "prepared-too-long",
            &format!(
                "{} kept rows locked for more than {limit:?}",
                prepared(old.len())
            ),
            &format!("the adapter waits for {what}"),
            &format!("{list}, with the sessions that wait behind them"),
        ));
    }
    *frame.findings.lock() = findings;
}

fn prepared(count: usize) -> String {
    match count {
        1 => "1 prepared transaction".to_owned(),
        _ => format!("{count} prepared transactions"),
    }
}
