//! The SQL of local steps, which the replicas hand out. docs/internals/local-steps.md explains it.

use crate::v1;

/// The answer to `GET /v1/markers`.
pub const MARKERS_JSON: &str = include_str!("markers.json");

/// The answer to `Sagas.Markers`.
#[must_use]
pub fn markers() -> v1::MarkersResponse {
    serde_json::from_str(MARKERS_JSON).expect("the file has the fields of the message")
}
