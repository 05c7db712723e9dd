//! The help texts of all metrics, also those of participants, which share the replica's recorder.
//! docs/reference/metrics.md is generated from the same file.

use metrics::{describe_counter, describe_gauge, describe_histogram};
use serde::Deserialize;

#[derive(Deserialize)]
struct Group {
    metrics: Vec<Metric>,
}

#[derive(Deserialize)]
struct Metric {
    name: String,
    r#type: Type,
    help: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Type {
    Counter,
    Gauge,
    Histogram,
}

pub(super) fn describe() {
    let groups: Vec<Group> =
        serde_json::from_str(include_str!("catalogue.json")).expect("the catalogue is valid");
    for metric in groups.into_iter().flat_map(|group| group.metrics) {
        match metric.r#type {
            Type::Counter => describe_counter!(metric.name, metric.help),
            Type::Gauge => describe_gauge!(metric.name, metric.help),
            Type::Histogram => describe_histogram!(metric.name, metric.help),
        }
    }
}
