//! The steps that a worker has.

use std::fmt::Display;
use std::time::Duration;

use triumvir_wire::v1::{self, saga_step::Kind};

use super::millis;

/// A kind of sagas, as a worker's code has it. docs/use/saga-plans.md says which plan a new saga gets.
#[derive(Clone, Debug)]
#[must_use]
pub struct SagaPlan {
    pub(super) kind: String,
    pub(super) wire: v1::SagaPlan,
    pub(super) worker: String,
    pub(super) lease: Duration,
}

/// One step of a [`SagaPlan`].
#[derive(Clone, Debug)]
#[must_use]
pub struct SagaStep(v1::SagaStep);

impl SagaPlan {
    /// Sagas of this kind run these steps in order.
    pub fn new(kind: &str, steps: impl IntoIterator<Item = SagaStep>) -> Self {
        let steps = steps.into_iter().map(|step| step.0).collect();
        Self {
            kind: kind.into(),
            wire: v1::SagaPlan {
                steps,
                ..v1::SagaPlan::default()
            },
            worker: process_name(),
            lease: Duration::from_secs(2),
        }
    }

    /// A saga is undone if it has not passed its pivot so long after its start.
    pub fn within(mut self, time: Duration) -> Self {
        self.wire.within_millis = Some(millis(time));
        self
    }

    /// New sagas get the plan with the highest version. It counts from 1.
    pub fn version(mut self, version: u32) -> Self {
        self.wire.version = version;
        self
    }

    /// The end of each saga starts one of this kind, whose input is its history.
    pub fn history(mut self, kind: &str) -> Self {
        self.wire.history = Some(kind.into());
        self
    }

    /// At most so many attempts of this kind are out, over all workers.
    pub fn at_once(mut self, attempts: u32) -> Self {
        self.wire.limit.get_or_insert_default().at_once = attempts;
        self
    }

    /// At most so many attempts of this kind begin within any second, over all workers.
    pub fn per_second(mut self, attempts: u32) -> Self {
        self.wire.limit.get_or_insert_default().per_second = attempts;
        self
    }

    /// The name that operators see beside each attempt. Default: the host's name and the id of the process.
    pub fn worker(mut self, name: &str) -> Self {
        self.worker = name.into();
        self
    }

    /// After so long without a sign of life from [`Sagas::work`](super::Sagas::work), another worker gets its step.
    /// Default: 2 seconds.
    pub fn lease(mut self, time: Duration) -> Self {
        self.lease = time;
        self
    }
}

fn process_name() -> String {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname");
    let host = host
        .or_else(|_| std::env::var("HOSTNAME"))
        .unwrap_or_default();
    let host: String = host
        .chars()
        .filter(char::is_ascii_graphic)
        .take(100)
        .collect();
    format!("{host}:{}", std::process::id())
}

impl SagaStep {
    /// A transaction: exactly once.
    pub fn step(name: &str) -> Self {
        Self::new(name, Kind::Step)
    }

    /// A call of an ordinary API: at least once, with one key.
    pub fn call(name: &str) -> Self {
        Self::new(name, Kind::Call)
    }

    /// An ordinary commit in one database. The crate `triumvir` writes its marker.
    #[doc(hidden)]
    pub fn local(name: &str) -> Self {
        Self::new(name, Kind::Local)
    }

    /// A wait for the signal with this name.
    pub fn wait(name: &str) -> Self {
        Self::new(name, Kind::Wait)
    }

    /// A wait for the children that no earlier one has waited for. Its result is the list of theirs.
    pub fn join(name: &str) -> Self {
        let mut join = Self::wait(name);
        join.0.children = true;
        join
    }

    /// A step that another service declares. It has no options, and its plan needs a [version](SagaPlan::version).
    pub fn elsewhere(name: &str) -> Self {
        Self::new(name, Kind::Elsewhere)
    }

    fn new(name: &str, kind: Kind) -> Self {
        Self(v1::SagaStep {
            name: name.into(),
            kind: kind.into(),
            ..v1::SagaStep::default()
        })
    }

    /// The worker also has its compensation.
    pub fn undo(mut self) -> Self {
        self.0.undo = true;
        self
    }

    /// Once it is done, the saga is never undone.
    pub fn pivot(mut self) -> Self {
        self.0.pivot = true;
        self
    }

    /// Only sagas that have it already run it.
    pub fn retired(mut self) -> Self {
        self.0.retired = true;
        self
    }

    /// How long a first attempt may take. Default: 10 seconds.
    pub fn timeout(mut self, time: Duration) -> Self {
        self.0.timeout_millis = millis(time);
        self
    }

    /// The step is given up after so many failures. A call is then compensated.
    pub fn attempts(mut self, attempts: u32) -> Self {
        self.0.retry.get_or_insert_default().attempts = Some(attempts);
        self
    }

    /// The step is given up if its next attempt would be due later than this after its first.
    pub fn deadline(mut self, time: Duration) -> Self {
        self.0.retry.get_or_insert_default().deadline_millis = Some(millis(time));
        self
    }

    /// The pause after the first failure. It doubles with each further one. Default: 0.1 seconds.
    pub fn pause(mut self, time: Duration) -> Self {
        self.0.retry.get_or_insert_default().pause_millis = Some(millis(time));
        self
    }

    /// The longest pause. Default: 5 minutes.
    pub fn pause_max(mut self, time: Duration) -> Self {
        self.0.retry.get_or_insert_default().pause_max_millis = Some(millis(time));
        self
    }

    /// Like [`SagaPlan::at_once`], for this step and its compensation.
    pub fn at_once(mut self, attempts: u32) -> Self {
        self.0.limit.get_or_insert_default().at_once = attempts;
        self
    }

    /// Like [`SagaPlan::per_second`], for this step and its compensation.
    pub fn per_second(mut self, attempts: u32) -> Self {
        self.0.limit.get_or_insert_default().per_second = attempts;
        self
    }

    /// Signals with these names queue, and each visit of this wait takes the oldest: `{"signal": NAME, "value": …}`.
    pub fn signals<'a>(mut self, names: impl IntoIterator<Item = &'a str>) -> Self {
        self.0.signals = names.into_iter().map(Into::into).collect();
        self
    }

    /// How long a wait lasts at most.
    pub fn within(mut self, time: Duration) -> Self {
        self.0.within_millis = Some(millis(time));
        self
    }

    /// The result of a wait that runs out, as JSON. Without one, that is a refusal.
    pub fn otherwise(mut self, value: impl Display) -> Self {
        self.0.otherwise = Some(value.to_string());
        self
    }
}
