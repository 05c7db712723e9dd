//! The messages about sagas that are both sent and stored.

use std::sync::Arc;

use triumvir_protocol::sagas::{
    Claimant, Deployed, MoveKind, Plan, Policy, Release, Skip, Step, StepKind,
};

use crate::v1::saga_release::Why;
use crate::v1::{saga_event, saga_step, stored_claimant};
use crate::{WireError, v1};

impl From<&Plan> for v1::SagaPlan {
    fn from(plan: &Plan) -> Self {
        let retired = plan.retired.iter().map(|step| v1::SagaStep {
            retired: true,
            ..step.into()
        });
        Self {
            steps: plan.steps.iter().map(Into::into).chain(retired).collect(),
            within_millis: plan.within,
            version: plan.version,
            history: plan.history.as_deref().map(Into::into),
            limit: None,
        }
    }
}

impl TryFrom<&v1::SagaPlan> for Plan {
    type Error = WireError;

    fn try_from(plan: &v1::SagaPlan) -> Result<Self, WireError> {
        let steps = |retired| {
            let steps = plan.steps.iter().filter(|step| step.retired == retired);
            steps.map(Step::try_from).collect::<Result<_, _>>()
        };
        Ok(Self {
            steps: steps(false)?,
            within: plan.within_millis,
            version: plan.version,
            retired: steps(true)?,
            history: plan.history.as_deref().map(Into::into),
        })
    }
}

impl From<&Step> for v1::SagaStep {
    fn from(step: &Step) -> Self {
        let kind = match step.kind {
            StepKind::Step => saga_step::Kind::Step,
            StepKind::Call => saga_step::Kind::Call,
            StepKind::Wait => saga_step::Kind::Wait,
            StepKind::Local => saga_step::Kind::Local,
            StepKind::Elsewhere => saga_step::Kind::Elsewhere,
        };
        Self {
            name: step.name.to_string(),
            kind: kind.into(),
            undo: step.undo,
            pivot: step.pivot,
            within_millis: step.within,
            otherwise: step.otherwise.as_deref().map(Into::into),
            signals: step.signals.iter().map(ToString::to_string).collect(),
            children: step.joins,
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
            Ok(saga_step::Kind::Local) => StepKind::Local,
            Ok(saga_step::Kind::Elsewhere) => StepKind::Elsewhere,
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
            signals: step
                .signals
                .iter()
                .map(|name| name.as_str().into())
                .collect(),
            joins: step.children,
            otherwise: step.otherwise.as_deref().map(Into::into),
        })
    }
}

impl From<v1::RetryPolicy> for Policy {
    fn from(policy: v1::RetryPolicy) -> Self {
        Self {
            attempts: policy.attempts,
            deadline: policy.deadline_millis,
            pause: policy.pause_millis,
            pause_max: policy.pause_max_millis,
        }
    }
}

impl From<&Claimant> for v1::StoredClaimant {
    fn from(
        Claimant {
            worker,
            lease,
            policy,
            deployed,
            ahead,
        }: &Claimant,
    ) -> Self {
        Self {
            worker: worker.to_string(),
            lease: *lease,
            ahead: *ahead,
            deployed: deployed.as_ref().map(|deployed| match deployed {
                Deployed::Same(list) => stored_claimant::Deployed::Same(*list),
                Deployed::Other(plan) => stored_claimant::Deployed::Other((&**plan).into()),
            }),
            policy: (*policy != Policy::default()).then_some(v1::RetryPolicy {
                attempts: policy.attempts,
                deadline_millis: policy.deadline,
                pause_millis: policy.pause,
                pause_max_millis: policy.pause_max,
            }),
        }
    }
}

impl TryFrom<v1::StoredClaimant> for Claimant {
    type Error = WireError;

    fn try_from(stored: v1::StoredClaimant) -> Result<Self, WireError> {
        Ok(Self {
            worker: stored.worker.into(),
            lease: stored.lease,
            ahead: stored.ahead,
            policy: stored.policy.unwrap_or_default().into(),
            deployed: match stored.deployed {
                None => None,
                Some(stored_claimant::Deployed::Same(list)) => Some(Deployed::Same(list)),
                Some(stored_claimant::Deployed::Other(plan)) => {
                    Some(Deployed::Other(Plan::try_from(&plan)?.into()))
                }
            },
        })
    }
}

impl From<&[Arc<str>]> for v1::SagaPassed {
    fn from(results: &[Arc<str>]) -> Self {
        Self {
            results: results.iter().map(ToString::to_string).collect(),
        }
    }
}

impl From<&Release> for v1::SagaRelease {
    fn from(release: &Release) -> Self {
        let why = match release {
            Release::Refused(why) => Why::Refused(why.to_string()),
            Release::Error(why) => Why::Error(why.to_string()),
            Release::Stuck(why) => Why::Stuck(why.to_string()),
            Release::Fatal(why) => Why::Fatal(why.to_string()),
            Release::TookEffect(why) => Why::TookEffect(why.to_string()),
            Release::Lapsed(why) => Why::Lapsed(why.to_string()),
            Release::Later(after, progress) => Why::Later(v1::SagaLater {
                after_millis: *after,
                progress: progress.as_deref().map(Into::into),
            }),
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
            Some(Why::Fatal(why)) => Ok(Self::Fatal(why.into())),
            Some(Why::TookEffect(why)) => Ok(Self::TookEffect(why.into())),
            Some(Why::Lapsed(why)) => Ok(Self::Lapsed(why.into())),
            Some(Why::Later(later)) => Ok(Self::Later(
                later.after_millis,
                later.progress.map(Into::into),
            )),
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
            visit: skip.repeats.saturating_add((skip.repeats > 0).into()),
            choice: skip.goto.as_ref().map(Into::into),
            force: skip.force,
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
            repeats: skip.visit.saturating_sub(1),
            goto: skip.choice.map(Into::into),
            force: skip.force,
        }
    }
}

impl From<MoveKind> for saga_event::Kind {
    fn from(kind: MoveKind) -> Self {
        match kind {
            MoveKind::Done => Self::Done,
            MoveKind::Refused => Self::Refused,
            MoveKind::Undone => Self::Undone,
            MoveKind::GivenUp => Self::GivenUp,
        }
    }
}

impl From<saga_event::Kind> for MoveKind {
    fn from(kind: saga_event::Kind) -> Self {
        match kind {
            saga_event::Kind::Done => Self::Done,
            saga_event::Kind::Refused => Self::Refused,
            saga_event::Kind::Undone => Self::Undone,
            saga_event::Kind::GivenUp => Self::GivenUp,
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
