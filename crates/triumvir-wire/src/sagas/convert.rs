//! The messages about sagas that are both sent and stored.

use triumvir_protocol::sagas::{MoveKind, Plan, Release, Skip, Step, StepKind};

use crate::v1::saga_release::Why;
use crate::v1::{saga_event, saga_step};
use crate::{WireError, v1};

impl From<&Plan> for v1::SagaPlan {
    fn from(plan: &Plan) -> Self {
        Self {
            steps: plan.steps.iter().map(Into::into).collect(),
            within_millis: plan.within,
        }
    }
}

/// Leaves out the retired steps.
impl TryFrom<&v1::SagaPlan> for Plan {
    type Error = WireError;

    fn try_from(plan: &v1::SagaPlan) -> Result<Self, WireError> {
        let steps = plan.steps.iter().filter(|step| !step.retired);
        Ok(Self {
            steps: steps.map(Step::try_from).collect::<Result<_, _>>()?,
            within: plan.within_millis,
        })
    }
}

impl From<&Step> for v1::SagaStep {
    fn from(step: &Step) -> Self {
        let kind = match step.kind {
            StepKind::Step => saga_step::Kind::Step,
            StepKind::Call => saga_step::Kind::Call,
            StepKind::Wait => saga_step::Kind::Wait,
        };
        Self {
            name: step.name.to_string(),
            kind: kind.into(),
            undo: step.undo,
            pivot: step.pivot,
            within_millis: step.within,
            otherwise: step.otherwise.as_deref().map(Into::into),
            ..Self::default()
        }
    }
}

impl TryFrom<&v1::SagaStep> for Step {
    type Error = WireError;

    fn try_from(step: &v1::SagaStep) -> Result<Self, WireError> {
        let kind = match step.kind.try_into() {
            Ok(saga_step::Kind::Step) => StepKind::Step,
            Ok(saga_step::Kind::Call) => StepKind::Call,
            Ok(saga_step::Kind::Wait) => StepKind::Wait,
            Err(_) => {
                return Err(WireError::Unknown {
                    field: "step.kind",
                    value: step.kind,
                });
            }
        };
        Ok(Self {
            name: step.name.as_str().into(),
            kind,
            undo: step.undo,
            pivot: step.pivot,
            within: step.within_millis,
            otherwise: step.otherwise.as_deref().map(Into::into),
        })
    }
}

impl From<&Release> for v1::SagaRelease {
    fn from(release: &Release) -> Self {
        let why = match release {
            Release::Refused(why) => Why::Refused(why.to_string()),
            Release::Error(why) => Why::Error(why.to_string()),
            Release::Stuck(why) => Why::Stuck(why.to_string()),
        };
        Self { why: Some(why) }
    }
}

impl TryFrom<v1::SagaRelease> for Release {
    type Error = WireError;

    fn try_from(release: v1::SagaRelease) -> Result<Self, WireError> {
        match release.why {
            Some(Why::Refused(why)) => Ok(Self::Refused(why.into())),
            Some(Why::Error(why)) => Ok(Self::Error(why.into())),
            Some(Why::Stuck(why)) => Ok(Self::Stuck(why.into())),
            None => Err(WireError::Missing { field: "release" }),
        }
    }
}

impl From<&Skip> for v1::SagaSkip {
    fn from(skip: &Skip) -> Self {
        Self {
            step: skip.step.to_string(),
            undo: skip.undo,
            refused: skip.result.is_none(),
            result: skip.result.as_deref().unwrap_or_default().into(),
            because: skip.because.to_string(),
        }
    }
}

impl From<v1::SagaSkip> for Skip {
    fn from(skip: v1::SagaSkip) -> Self {
        Self {
            step: skip.step.into(),
            undo: skip.undo,
            result: (!skip.refused).then(|| skip.result.into()),
            because: skip.because.into(),
        }
    }
}

impl From<MoveKind> for saga_event::Kind {
    fn from(kind: MoveKind) -> Self {
        match kind {
            MoveKind::Done => Self::Done,
            MoveKind::Refused => Self::Refused,
            MoveKind::Undone => Self::Undone,
        }
    }
}

impl From<saga_event::Kind> for MoveKind {
    fn from(kind: saga_event::Kind) -> Self {
        match kind {
            saga_event::Kind::Done => Self::Done,
            saga_event::Kind::Refused => Self::Refused,
            saga_event::Kind::Undone => Self::Undone,
        }
    }
}

impl v1::SagaValue {
    pub(crate) fn new(name: &str, value: &str) -> Self {
        Self {
            name: name.into(),
            value: value.into(),
        }
    }
}
