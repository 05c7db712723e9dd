//! The latency of commits in the last hour. Each replica knows the minutes in which it has led.

use std::collections::BTreeMap;

use triumvir_client::StatusResponse;
use triumvir_wire::v1::Latency;

/// The oldest minute is first. If one had several leaders, the worst of their percentiles count: those of all its commits are
/// not higher.
pub(super) fn minutes(statuses: &[&StatusResponse]) -> Vec<Latency> {
    let mut minutes: BTreeMap<u64, Latency> = BTreeMap::new();
    for one in statuses.iter().flat_map(|status| &status.latencies) {
        let known = minutes.entry(one.at_millis).or_insert(*one);
        known.p50_micros = known.p50_micros.max(one.p50_micros);
        known.p99_micros = known.p99_micros.max(one.p99_micros);
    }
    minutes.into_values().collect()
}
