//! The verdict on an outbox, for right and wrong histories.

use triumvir_chaos::check::judge;
use triumvir_chaos::history::{History, Outbox, Record};

/// The kinds of the anomalies, if three rows of `a` and one of `b` are committed.
fn found((once, ordered): (bool, bool), arrived: &str) -> String {
    let mut history = History::default();
    history.add(Record::Outbox(Outbox {
        at: "events".into(),
        once,
        ordered,
        committed: [("a".into(), 3), ("b".into(), 1)].into(),
        arrived: arrived.split_whitespace().map(String::from).collect(),
    }));
    let checks = judge(&history).checks.into_iter();
    let own = checks.filter(|check| check.claim.contains("outbox") && !check.holds());
    let anomalies = own.flat_map(|check| check.anomalies);
    let kinds: Vec<_> = anomalies.map(|one| one.kind).collect();
    kinds.join(", ").replace(" row", "")
}

#[test]
fn each_committed_row_must_arrive_once_and_in_order() {
    let (broker, at_least_once, sagas) = ((true, true), (false, true), (true, false));
    for (destination, arrived, anomalies) in [
        (broker, "a-1 b-1 a-2 a-3", ""),
        (broker, "a-1 a-3 b-1", "lost"),
        (broker, "a-1 a-2 b-1", "lost"),
        (broker, "", "lost, lost, lost, lost"),
        (broker, "a-1 a-2 a-3 b-1 a-1", "repeated"),
        (broker, "a-2 a-1 a-3 b-1", "reordered"),
        (broker, "a-3 a-1 a-2 b-1", "reordered, reordered"),
        (broker, "a-1 a-2 a-3 a-4 b-1", "phantom"),
        (broker, "a-1 a-2 a-3 b-1 c-1", "phantom"),
        (broker, "a-1 a-2-never a-3 b-1", "lost, phantom"),
        (at_least_once, "a-1 a-2 a-1 a-2 a-3 b-1", ""),
        (at_least_once, "a-2 a-1 a-2 a-3 b-1", "reordered"),
        (sagas, "a-3 b-1 a-1 a-2", ""),
        (sagas, "a-3 b-1 a-1", "lost"),
        (sagas, "a-3 b-1 a-1 a-2 b-1", "repeated"),
        (sagas, "a-3 b-1 a-1 a-2 b-2-never", "phantom"),
    ] {
        assert_eq!(found(destination, arrived), anomalies, "{arrived}");
    }
}
