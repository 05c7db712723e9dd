//! The metrics of sagas, by kind. Only the leader counts, so that the sum over all replicas is right.

use std::collections::BTreeMap;
use std::sync::Arc;

use metrics::{counter, gauge};
use triumvir_protocol::sagas::{Counts, Sagas};
use triumvir_wire::{sagas, v1};

const OPEN: &str = "triumvir_sagas_open";
const MAX: &str = "triumvir_sagas_max";
const BYTES: &str = "triumvir_sagas_data_bytes";
const FAILING: &str = "triumvir_sagas_failing";
const UNCLAIMED: &str = "triumvir_sagas_unclaimed_seconds";
const ENDED: &str = "triumvir_sagas_ended_total";
const ATTEMPTS: &str = "triumvir_saga_attempts_total";

/// What the replicated state had counted at the last update.
#[derive(Default)]
pub(crate) struct SagaMetrics(BTreeMap<Arc<str>, Counts>);

impl SagaMetrics {
    /// Nothing that `table` has counted so far is this replica's work.
    pub(crate) fn skip(&mut self, table: &Sagas) {
        self.0.extend(
            table
                .kinds()
                .iter()
                .map(|(name, kind)| (name.clone(), kind.counts)),
        );
    }

    pub(crate) fn update(&mut self, table: &Sagas, leads: bool, max: usize, now: u64) {
        gauge!(MAX).set(max as f64);
        gauge!(BYTES).set(if leads {
            table.open_bytes() as f64
        } else {
            0.0
        });
        let mut before = std::mem::take(&mut self.0);
        self.skip(table);
        for (name, kind) in table.kinds() {
            let before = before.remove(name).unwrap_or_default();
            count(name, if leads { before } else { kind.counts }, kind.counts);
            let numbers = leads.then(|| sagas::kind(table, name, kind, now));
            set(name, &numbers.unwrap_or_default());
        }
        before
            .keys()
            .for_each(|gone| set(gone, &v1::SagaKind::default()));
    }
}

fn set(name: &Arc<str>, kind: &v1::SagaKind) {
    for (state, count) in [
        ("starting", kind.starting),
        ("running", kind.running),
        ("waiting", kind.waiting),
        ("undoing", kind.undoing),
        ("stuck", kind.stuck),
    ] {
        gauge!(OPEN, "kind" => name.clone(), "state" => state).set(count as f64);
    }
    gauge!(FAILING, "kind" => name.clone()).set(kind.failing as f64);
    gauge!(UNCLAIMED, "kind" => name.clone()).set(kind.unclaimed_millis as f64 / 1e3);
}

fn count(name: &Arc<str>, before: Counts, now: Counts) {
    for (metric, label, value, before, now) in [
        (ENDED, "outcome", "done", before.done, now.done),
        (ENDED, "outcome", "undone", before.undone, now.undone),
        (
            ENDED,
            "outcome",
            "terminated",
            before.terminated,
            now.terminated,
        ),
        (
            ATTEMPTS,
            "result",
            "committed",
            before.committed,
            now.committed,
        ),
        (ATTEMPTS, "result", "refused", before.refused, now.refused),
        (ATTEMPTS, "result", "failed", before.failed, now.failed),
    ] {
        counter!(metric, "kind" => name.clone(), label => value)
            .increment(now.saturating_sub(before));
    }
}
