//! The field `step` of a commit or an abort, which says what becomes of a saga.

use serde::Deserialize;
use serde_json::value::RawValue;
use triumvir_wire::v1::saga_release::Why;
use triumvir_wire::v1::saga_then::Wake;
use triumvir_wire::{sagas, v1};

use super::claims::{Claim, even_null};
use super::problem::Problem;
use super::requests::Fields;

/// Marks the commit of a saga's attempt.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Step {
    result: Box<RawValue>,
    next: Option<Fields<Claim>>,
    goto: Option<String>,
    end: bool,
    at_millis: Option<u64>,
    after_millis: Option<u64>,
    children: Vec<Fields<Child>>,
    passed: Option<Passed>,
}

/// The results of the steps that a run has done before its last one.
#[derive(Deserialize)]
pub(super) struct Passed(Vec<Box<RawValue>>);

impl From<Passed> for v1::SagaPassed {
    fn from(Passed(results): Passed) -> Self {
        Self {
            results: results.iter().map(|json| json.get().into()).collect(),
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Child {
    name: String,
    #[serde(default)]
    input: Box<RawValue>,
}

/// Why an attempt of a saga is aborted.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Release {
    Refused(String),
    Error(String),
    Stuck(String),
    Fatal(String),
    TookEffect(String),
    Later(Fields<Later>),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Later {
    after_millis: u64,
    #[serde(default, deserialize_with = "even_null")]
    progress: Option<Box<RawValue>>,
}

impl Step {
    /// The commit of `request`, and the claim of the next step.
    pub(super) fn commit(
        self,
        request: Option<v1::CommitRequest>,
        outside: Vec<String>,
    ) -> Result<(v1::CommitStepRequest, Option<v1::ClaimRequest>), Problem> {
        if self.at_millis.and(self.after_millis).is_some() {
            return Err(Problem::malformed(
                "a step has `at_millis` or `after_millis`, not both",
            ));
        }
        let children = self.children.into_iter().map(|Fields(child)| v1::NewSaga {
            name: child.name,
            input: child.input.get().into(),
        });
        let then = Some(v1::SagaThen {
            choice: choice(self.goto, self.end)?,
            wake: self
                .at_millis
                .map(Wake::AtMillis)
                .or(self.after_millis.map(Wake::AfterMillis)),
            children: children.collect(),
        });
        let result = self.result.get().into();
        let commit = v1::CommitStepRequest {
            request,
            outside,
            result,
            then,
            passed: self.passed.map(Into::into),
        };
        Ok((commit, self.next.map(|next| next.0.into())))
    }
}

/// Reads the fields `goto` and `end`.
pub(super) fn choice(goto: Option<String>, end: bool) -> Result<Option<v1::SagaGoto>, Problem> {
    match goto {
        Some(_) if end => Err(Problem::malformed("a step has `goto` or `end`, not both")),
        Some(step) => {
            sagas::word("a step's name", &step)?;
            Ok(Some(v1::SagaGoto { step }))
        }
        None => Ok(end.then(v1::SagaGoto::default)),
    }
}

impl From<Release> for v1::SagaRelease {
    fn from(release: Release) -> Self {
        let why = match release {
            Release::Refused(why) => Why::Refused(why),
            Release::Error(why) => Why::Error(why),
            Release::Stuck(why) => Why::Stuck(why),
            Release::TookEffect(why) => Why::TookEffect(why),
            Release::Fatal(why) => Why::Fatal(why),
            Release::Later(Fields(later)) => Why::Later(v1::SagaLater {
                after_millis: later.after_millis,
                progress: later.progress.map(|json| json.get().into()),
            }),
        };
        Self { why: Some(why) }
    }
}
