//! The steps that a worker has.

use std::fmt::Display;
use std::time::Duration;

use triumvir_wire::v1::{self, saga_step::Kind};

use super::millis;

/// A kind of sagas, as a worker's code has it. A saga keeps the plan of the first worker that claims it.
#[derive(Clone, Debug)]
#[must_use]
pub struct SagaPlan {
    pub(super) kind: String,
    pub(super) wire: v1::SagaPlan,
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
                within_millis: None,
            },
        }
    }

    /// A saga is undone if it has not passed its pivot so long after its start.
    pub fn within(mut self, time: Duration) -> Self {
        self.wire.within_millis = Some(millis(time));
        self
    }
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

    /// A wait for the signal with this name.
    pub fn wait(name: &str) -> Self {
        Self::new(name, Kind::Wait)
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
