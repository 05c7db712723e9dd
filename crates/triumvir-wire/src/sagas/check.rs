//! Checks what callers say about sagas, before it reaches the log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use triumvir_protocol::Record;
use triumvir_protocol::sagas::{
    DATA_MAX, NO_VALUE, Plan, Release, STEPS_MAX, SagaName, Skip, Step, StepKind, Task,
};

use crate::{Code, Failure, document, v1};

/// How long a call waits for an attempt, or for a saga's end, at most.
pub const WAIT_MAX: Duration = Duration::from_secs(60);
/// The milliseconds of a first attempt, unless the worker asks for others.
pub const TIMEOUT_DEFAULT: u64 = 10_000;
/// Eight times this is less than the hour after which an id expires.
const TIMEOUT_MAX: u64 = 300_000;
/// A hundred years.
const WITHIN_MAX: u64 = 100 * 365 * 86_400_000;
const WORD_MAX: usize = 64;
const KEY_MAX: usize = 200;
const OTHERWISE_MAX: usize = 256;

/// What a worker can run.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Worker {
    /// The kind of sagas.
    pub kind: Arc<str>,
    /// The plan for new sagas. `None` if all its steps are retired.
    pub plan: Option<Arc<Plan>>,
    /// Its code, with the milliseconds of a first attempt.
    pub tasks: BTreeMap<Task, u64>,
}

impl TryFrom<&v1::ClaimRequest> for Worker {
    type Error = Failure;

    fn try_from(request: &v1::ClaimRequest) -> Result<Self, Failure> {
        let offered = request.plan.as_ref().filter(|plan| !plan.steps.is_empty());
        let offered = offered.ok_or_else(|| malformed("a claim needs at least one step"))?;
        let retired = offered.steps.iter().filter(|step| step.retired).count();
        if retired.max(offered.steps.len() - retired) > STEPS_MAX {
            return Err(malformed(format!("more than {STEPS_MAX} steps")));
        }
        if offered
            .within_millis
            .is_some_and(|within| !(1..=WITHIN_MAX).contains(&within))
        {
            return Err(malformed("a saga's time limit is 1 ms to 100 years"));
        }
        let (mut names, mut steps, mut tasks) = (BTreeSet::new(), Vec::new(), BTreeMap::new());
        for wire in &offered.steps {
            let step = step(wire)?;
            if !names.insert(&wire.name) {
                return Err(malformed(format!("two steps are named {}", wire.name)));
            }
            if step.kind != StepKind::Wait {
                let timeout = Some(wire.timeout_millis)
                    .filter(|millis| *millis > 0)
                    .unwrap_or(TIMEOUT_DEFAULT);
                tasks.extend([false, step.undo].map(|undo| (step.task(undo), timeout)));
            }
            steps.extend((!wire.retired).then_some(step));
        }
        let within = offered.within_millis;
        let plan = (!steps.is_empty()).then(|| Arc::new(Plan { steps, within }));
        Ok(Self {
            kind: word("a saga's kind", &request.kind)?,
            plan,
            tasks,
        })
    }
}

fn step(wire: &v1::SagaStep) -> Result<Step, Failure> {
    let name = word("a step's name", &wire.name)?;
    let otherwise = wire
        .otherwise
        .as_deref()
        .map(|json| value("otherwise", json))
        .transpose()?;
    let step = Step {
        otherwise,
        ..Step::try_from(wire)?
    };
    let wrong = match step.kind {
        StepKind::Wait if step.undo || wire.timeout_millis > 0 => {
            "a wait has neither `undo` nor a timeout"
        }
        StepKind::Wait if step.otherwise.is_some() && step.within.is_none() => {
            "`otherwise` needs `within`"
        }
        StepKind::Step | StepKind::Call if step.within.is_some() || step.otherwise.is_some() => {
            "only a wait has `within` and `otherwise`"
        }
        _ if step.within > Some(WITHIN_MAX) => "`within` is 100 years at most",
        _ if step.otherwise.as_deref().map(str::len) > Some(OTHERWISE_MAX) => {
            "`otherwise` has 256 bytes at most"
        }
        _ if wire.timeout_millis > TIMEOUT_MAX => {
            "the timeout is 5 minutes at most: make a call, then wait for a signal"
        }
        _ => return Ok(step),
    };
    Err(malformed(format!("step {name}: {wrong}")))
}

/// Checks the name of a kind, a step or a signal. `what` says which.
pub fn word(what: &str, text: &str) -> Result<Arc<str>, Failure> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "_.-".contains(c);
    if (1..=WORD_MAX).contains(&text.len())
        && text.chars().all(is_allowed)
        && !text.starts_with(['.', '-'])
    {
        return Ok(text.into());
    }
    let text = Record::cut(text);
    Err(malformed(format!(
        "{what} has 1 to {WORD_MAX} of A-Z a-z 0-9 _ . -, and does not begin with . or -: {text:?}"
    )))
}

/// Checks `KIND/KEY`. The keys `.` and `..` cannot stand in a URL.
pub fn name(text: &str) -> Result<SagaName, Failure> {
    let (kind, key) = text.split_once('/').unwrap_or((text, ""));
    if key.len() > KEY_MAX || key.contains(char::is_control) || ["", ".", ".."].contains(&key) {
        return Err(malformed(format!(
            "a saga's name is KIND/KEY; the key has 1 to {KEY_MAX} bytes without control characters, and is not . or ..: {:?}",
            Record::cut(text)
        )));
    }
    word("a saga's kind", kind)?;
    Ok(SagaName(text.into()))
}

/// The canonical form of an input, a result or a signal.
pub fn value(field: &str, json: &str) -> Result<Arc<str>, Failure> {
    let json = if json.is_empty() { NO_VALUE } else { json };
    let json = document::canonical(json)
        .map_err(|error| malformed(format!("`{field}` is not valid JSON: {error}")))?;
    if json.len() > DATA_MAX {
        let detail = format!(
            "`{field}` has {} bytes; a saga's input, results and signals have {DATA_MAX} together",
            json.len()
        );
        return Err(Failure::new(Code::RequestTooLarge, detail));
    }
    Ok(json.into())
}

/// Checks why a worker gives up an attempt.
pub fn release(wire: Option<v1::SagaRelease>) -> Result<Release, Failure> {
    let mut release = Release::try_from(wire.unwrap_or_default())?;
    let (Release::Refused(why) | Release::Error(why) | Release::Stuck(why)) = &mut release;
    *why = plain(if why.is_empty() {
        "the worker gave no reason"
    } else {
        why
    });
    Ok(release)
}

/// Checks an operator's skip.
pub fn skip(wire: &v1::SagaSkip) -> Result<Skip, Failure> {
    if wire.because.trim().is_empty() {
        return Err(malformed("a skip needs `because`"));
    }
    Ok(Skip {
        step: word("a step's name", &wire.step)?,
        undo: wire.undo,
        result: (!wire.refused)
            .then(|| value("result", &wire.result))
            .transpose()?,
        because: plain(&wire.because),
    })
}

/// A text that fits into a record, and is safe in a terminal.
pub fn plain(text: &str) -> Arc<str> {
    Record::cut(text).replace(char::is_control, " ").into()
}

fn malformed(detail: impl Into<String>) -> Failure {
    Failure::new(Code::Malformed, detail)
}
