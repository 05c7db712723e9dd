//! Names the participant in the log lines and metrics of a copy. A replica's process has many copies, and metrics of
//! its own.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::thread::{self, ThreadId};

use metrics::{
    Counter, Gauge, Histogram, Key, KeyName, Label, Metadata, NoopRecorder, Recorder, SharedString,
    Unit,
};
use parking_lot::{Mutex, MutexGuard};
use triumvir_adapter::copies::Host;

use crate::{logging, process};

/// A replica has this gauge, too, with the same label. That of the copy has another label, `side`.
const OF_BOTH: &str = "triumvir_participant_branches_in_doubt";

/// The host of the one copy of `participant` in this process. Install the process's recorder first.
pub(super) fn host(participant: &str) -> Arc<dyn Host> {
    let labels = Labels {
        participant: participant.to_owned().leak(),
        recorder: triumvir_replica::recorder().unwrap_or(&NoopRecorder),
        standby: OnceLock::new(),
        gauges: Mutex::default(),
    };
    // Threads borrow it for as long as they live.
    Arc::new(Threads(Box::leak(Box::new(labels))))
}

/// The threads of one copy.
struct Threads(&'static Labels);

impl Host for Threads {
    fn enter_thread(&self) {
        if logging::PARTICIPANT
            .replace(Some(self.0.participant))
            .is_none()
        {
            self.0.standby.get_or_init(|| thread::current().id());
            std::mem::forget(metrics::set_default_local_recorder(self.0));
        }
    }

    /// The exporter cannot forget a series. No alert fires for NaN.
    fn term_ended(&self) {
        let gauges = self.0.gauges();
        for known in gauges.values().filter(|known| !known.outlives_terms) {
            known.gauge.set(f64::NAN);
        }
    }

    fn begin_worker(&self) {
        process::begin_worker();
    }
}

/// The recorder of a copy's threads.
struct Labels {
    participant: &'static str,
    /// That of the process.
    recorder: &'static (dyn Recorder + Sync),
    /// The first thread of the copy, which also runs between the terms.
    standby: OnceLock<ThreadId>,
    gauges: Mutex<HashMap<Key, Known>>,
}

struct Known {
    gauge: Gauge,
    /// Whether [`Labels::standby`] sets it.
    outlives_terms: bool,
}

impl Labels {
    fn gauges(&self) -> MutexGuard<'_, HashMap<Key, Known>> {
        self.gauges.lock()
    }

    fn of(&self, key: &Key) -> Key {
        let mut labels = vec![Label::from_static_parts("participant", self.participant)];
        if key.name() == OF_BOTH {
            labels.push(Label::from_static_parts("side", "participant"));
        }
        key.with_extra_labels(labels)
    }
}

impl Recorder for Labels {
    fn describe_counter(&self, key: KeyName, unit: Option<Unit>, text: SharedString) {
        self.recorder.describe_counter(key, unit, text);
    }

    fn describe_gauge(&self, key: KeyName, unit: Option<Unit>, text: SharedString) {
        self.recorder.describe_gauge(key, unit, text);
    }

    fn describe_histogram(&self, key: KeyName, unit: Option<Unit>, text: SharedString) {
        self.recorder.describe_histogram(key, unit, text);
    }

    fn register_counter(&self, key: &Key, metadata: &Metadata<'_>) -> Counter {
        self.recorder.register_counter(&self.of(key), metadata)
    }

    fn register_gauge(&self, key: &Key, metadata: &Metadata<'_>) -> Gauge {
        let mut gauges = self.gauges();
        let known = gauges.entry(key.clone()).or_insert_with(|| Known {
            gauge: self.recorder.register_gauge(&self.of(key), metadata),
            outlives_terms: false,
        });
        known.outlives_terms |= self.standby.get() == Some(&thread::current().id());
        known.gauge.clone()
    }

    fn register_histogram(&self, key: &Key, metadata: &Metadata<'_>) -> Histogram {
        self.recorder.register_histogram(&self.of(key), metadata)
    }
}

#[cfg(test)]
mod tests {
    use triumvir_testkit::Metrics;

    use super::*;

    #[test]
    fn the_gauges_of_a_term_end_with_it_and_those_of_the_replica_stay() {
        let exporter = triumvir_replica::install_recorder().unwrap();
        let host = host("orders");
        let on_thread = |name: &'static str| {
            let set = || {
                host.enter_thread();
                metrics::gauge!(name).set(2.0);
            };
            thread::scope(|scope| scope.spawn(set).join().unwrap());
        };
        metrics::gauge!(OF_BOTH, "participant" => "orders").set(5.0);
        on_thread("of_the_standby");
        on_thread(OF_BOTH);
        let own = [("participant", "orders"), ("side", "participant")];
        let metrics = Metrics::parse(&exporter.render());
        assert_eq!(metrics.value(OF_BOTH, &own), Some(2.0));
        host.term_ended();
        let text = exporter.render();
        for line in [
            "of_the_standby{participant=\"orders\"} 2\n",
            "in_doubt{participant=\"orders\"} 5\n",
            "in_doubt{participant=\"orders\",side=\"participant\"} NaN\n",
        ] {
            assert!(text.contains(line), "{line} is not in {text}");
        }
    }
}
