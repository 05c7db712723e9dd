//! The state of outside resources, at which applications prepare and commit by themselves.

use std::time::Duration;

use triumvir_findings::OWED_MILLIS;
use triumvir_wire::outside::OutsideView;

use super::Tone;
use crate::words::age;

/// How a resource is, for people.
pub(crate) fn state(one: &OutsideView) -> (Tone, &'static str) {
    if !one.stuck.is_empty() {
        (Tone::Bad, "needs an operator")
    } else if one.oldest_owed_millis >= OWED_MILLIS {
        (Tone::Bad, "owes commits")
    } else if one.error.is_some() {
        (Tone::Bad, "scan fails")
    } else if one.instances.is_empty() && one.adapters.is_empty() {
        (Tone::Wait, "nobody scans")
    } else {
        (Tone::Good, "scanned")
    }
}

pub(crate) fn ago(millis: &u64) -> String {
    age(Duration::from_millis(*millis))
}
