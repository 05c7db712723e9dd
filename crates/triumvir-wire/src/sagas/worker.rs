//! Checks what a worker says about itself in a claim.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use triumvir_protocol::sagas::{Claimant, Plan, Policy, STEPS_MAX, Step, StepKind, Task};

use super::check::{malformed, plain, value, word};
use crate::{Failure, v1};

/// The milliseconds of a first attempt, unless the worker asks for others.
pub const TIMEOUT_DEFAULT: u64 = 10_000;
/// Eight times this is less than the hour after which an id expires.
const TIMEOUT_MAX: u64 = 300_000;
/// A hundred years.
pub(super) const WITHIN_MAX: u64 = 100 * 365 * 86_400_000;
const PAUSE_MAX: u64 = 86_400_000;
const ATTEMPTS_MAX: u64 = 1_000_000;
const LEASES: RangeInclusive<u64> = 500..=TIMEOUT_MAX;
const OTHERWISE_MAX: usize = 256;
const NAME_MAX: usize = 128;
const LIMIT_MAX: u32 = 100_000;

/// What a worker can run.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Worker {
    /// The kind of sagas.
    pub kind: Arc<str>,
    /// Its plan. One without steps is not for new sagas.
    pub plan: Arc<Plan>,
    /// Its code.
    pub tasks: BTreeMap<Task, Code>,
    /// For all steps together.
    pub limit: Limit,
    /// It can run ahead through local steps.
    #[doc(hidden)]
    pub runs_ahead: bool,
}

/// A limit over all workers. 0 means none.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Limit {
    /// Attempts that are out.
    pub at_once: usize,
    /// Attempts that begin within any second.
    pub per_second: usize,
}

/// How a piece of a worker's code is run.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Code {
    /// The milliseconds of a first attempt.
    pub timeout: u64,
    /// What follows a failure.
    pub policy: Policy,
    /// For the step and its compensation together.
    pub limit: Limit,
}

impl Worker {
    /// Whether a limit applies to this code.
    #[doc(hidden)]
    pub fn is_limited(&self, task: &Task) -> bool {
        let own = self.tasks.get(task).map(|code| code.limit);
        [self.limit, own.unwrap_or_default()] != [Limit::default(); 2]
    }

    /// Which of `steps` can share a run with a step that has `code`, each as the bit of its position. The steps of a run
    /// have the terms of one attempt, and no limit would see them.
    #[doc(hidden)]
    pub fn ahead<'a>(&self, steps: impl Iterator<Item = &'a Step>, code: Code) -> u32 {
        let fits = |step: &Step| {
            let task = step.task(false);
            task.kind == StepKind::Local
                && self.tasks.get(&task) == Some(&code)
                && !self.is_limited(&task)
        };
        let numbered = (0..u32::BITS).zip(steps.filter(|_| self.runs_ahead));
        numbered
            .filter(|(_, step)| fits(step))
            .fold(0, |all, (at, _)| all | 1 << at)
    }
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
        if !is_within(offered.within_millis, WITHIN_MAX) {
            return Err(malformed("a saga's time limit is 1 ms to 100 years"));
        }
        let mut plan = Plan {
            within: offered.within_millis,
            version: offered.version,
            history: offered
                .history
                .as_deref()
                .map(|kind| word("the kind of a history", kind))
                .transpose()?,
            ..Plan::default()
        };
        let (mut names, mut tasks) = (BTreeSet::new(), BTreeMap::new());
        for wire in &offered.steps {
            let step = step(wire, plan.version)?;
            if !names.insert(&wire.name) {
                return Err(malformed(format!("two steps are named {}", wire.name)));
            }
            if !matches!(step.kind, StepKind::Wait | StepKind::Elsewhere) {
                let timeout = Some(wire.timeout_millis).filter(|millis| *millis > 0);
                let code = Code {
                    timeout: timeout.unwrap_or(TIMEOUT_DEFAULT),
                    policy: wire.retry.unwrap_or_default().into(),
                    limit: limit(wire.limit)?,
                };
                tasks.extend([false, step.undo].map(|undo| (step.task(undo), code)));
            }
            match wire.retired {
                true => plan.retired.push(step),
                false => plan.steps.push(step),
            }
        }
        let mut queued = plan.steps.iter().flat_map(|step| &step.signals);
        let is_plain = |name: &str| {
            plan.wait(name)
                .is_some_and(|at| plan.steps[at].kind == StepKind::Wait)
        };
        if let Some(name) = queued.find(|name| is_plain(name)) {
            return Err(malformed(format!(
                "the signal {name} queues, so the wait {name} must list it in `signals`, too"
            )));
        }
        Ok(Self {
            limit: limit(offered.limit)?,
            runs_ahead: request.ahead,
            kind: word("a saga's kind", &request.kind)?,
            plan: plan.into(),
            tasks,
        })
    }
}

/// Checks the worker's name and lease.
pub fn claimant(request: &v1::ClaimRequest) -> Result<Claimant, Failure> {
    let lease = Some(request.lease_millis).filter(|millis| *millis > 0);
    if lease.is_some_and(|lease| !LEASES.contains(&lease)) {
        return Err(malformed("a lease is 500 ms to 5 minutes"));
    }
    if request.worker.len() > NAME_MAX {
        return Err(malformed(format!(
            "a worker's name has {NAME_MAX} bytes at most"
        )));
    }
    Ok(Claimant {
        worker: plain(&request.worker),
        lease,
        ..Claimant::default()
    })
}

fn limit(wire: Option<v1::SagaLimit>) -> Result<Limit, Failure> {
    let v1::SagaLimit {
        at_once,
        per_second,
    } = wire.unwrap_or_default();
    if at_once.max(per_second) > LIMIT_MAX {
        return Err(malformed("`at_once` and `per_second` are 1 to 100,000"));
    }
    let (at_once, per_second) = (at_once as usize, per_second as usize);
    Ok(Limit {
        at_once,
        per_second,
    })
}

fn step(wire: &v1::SagaStep, version: u32) -> Result<Step, Failure> {
    let name = word("a step's name", &wire.name)?;
    let otherwise = wire.otherwise.as_deref();
    let step = Step {
        otherwise: otherwise.map(|json| value("otherwise", json)).transpose()?,
        ..Step::try_from(wire)?
    };
    let policy = Policy::from(wire.retry.unwrap_or_default());
    let has_code = wire.timeout_millis > 0
        || policy != Policy::default()
        || limit(wire.limit)? != Limit::default();
    for signal in &wire.signals {
        word("a signal's name", signal)?;
    }
    let wrong = match step.kind {
        StepKind::Elsewhere if version == 0 => "a plan with a step elsewhere needs a version",
        StepKind::Elsewhere if has_code || step != Step::new(&name, step.kind) => {
            "a step elsewhere has only a name"
        }
        StepKind::Wait if step.undo || has_code => {
            "a wait has neither `undo` nor a timeout, and no retry policy or limit"
        }
        kind if kind != StepKind::Wait && (step.joins || !step.signals.is_empty()) => {
            "only a wait has `signals` or `children`"
        }
        _ if step.joins && !step.signals.is_empty() => "a join has no `signals`",
        _ if step.signals.len() > STEPS_MAX => "a wait has 32 signals at most",
        kind if kind != StepKind::Wait && (step.within.is_some() || step.otherwise.is_some()) => {
            "only a wait has `within` and `otherwise`"
        }
        _ if step.within > Some(WITHIN_MAX) => "`within` is 100 years at most",
        _ if step.otherwise.as_deref().map(str::len) > Some(OTHERWISE_MAX) => {
            "`otherwise` has 256 bytes at most"
        }
        _ if wire.timeout_millis > TIMEOUT_MAX => {
            "the timeout is 5 minutes at most: make a call, then wait for a signal"
        }
        _ if !is_within(policy.attempts.map(u64::from), ATTEMPTS_MAX) => {
            "`attempts` is 1 to 1,000,000"
        }
        _ if !is_within(policy.deadline, WITHIN_MAX) => "the deadline is 1 ms to 100 years",
        _ if !is_within(policy.pause, PAUSE_MAX) || !is_within(policy.pause_max, PAUSE_MAX) => {
            "a pause is 1 ms to a day"
        }
        _ => return Ok(step),
    };
    Err(malformed(format!("step {name}: {wrong}")))
}

fn is_within(number: Option<u64>, most: u64) -> bool {
    number.is_none_or(|number| (1..=most).contains(&number))
}
