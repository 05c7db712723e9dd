//! What a worker has for a saga, and whether the worker of another release comes first.

use std::sync::Arc;

use triumvir_protocol::sagas::{
    Deployed, Fit, Need, Offer, Plan, SagaName, Step, StepKind, Task, list_of,
};
use triumvir_wire::sagas::{StepCode, Worker};

use super::plans::Plans;
use super::quarantine::Risk;
use crate::owner::context::Context;

/// A claim that a worker can make.
pub(super) struct Found {
    pub(super) name: SagaName,
    pub(super) offer: Offer,
    /// The step that it may get.
    pub(super) code: Option<(Arc<str>, StepCode)>,
    pub(super) deployed: Deployed,
    /// See [`Worker::ahead`].
    pub(super) ahead: u32,
    pub(super) risk: Option<Risk>,
}

/// What `worker` has for the saga `name`.
pub(super) fn find(
    cx: &Context<'_>,
    plans: &Plans,
    worker: &Worker,
    name: &SagaName,
    need: &Need,
) -> Option<Found> {
    let (plan, sagas) = (&worker.plan, cx.decisions.sagas());
    let declared = sagas.declared_for(&worker.kind);
    let code = |task: &Task| Some((task.step.clone(), *worker.tasks.get(task)?));
    let (offer, code) = match &need.task {
        Some(task) if task.kind == StepKind::Elsewhere => {
            let step = plan
                .step(&task.step)
                .filter(|step| step.kind != task.kind)?;
            (Offer::Step(step.clone()), code(&step.task(false)))
        }
        Some(task) => (Offer::Task(task.clone()), Some(code(task)?)),
        None if plan.steps.is_empty() || declared.objection(cx.rules, plan).is_some() => {
            return None;
        }
        None => {
            let first = plan.steps.iter().find_map(|step| code(&step.task(false)));
            (Offer::Plan(plan.clone()), first)
        }
    };
    let deployed = match fit(cx, &worker.kind, plan, need)? {
        Fit::Same => Deployed::Same(list_of(declared.listed(cx.rules, plan))),
        _ if has_better(cx, plans, worker, need) => return None,
        _ => Deployed::Other(plan.clone()),
    };
    let is_last = || {
        let most = code.as_ref().and_then(|(_, code)| code.policy.attempts);
        most.zip(sagas.get(name))
            .is_some_and(|(most, saga)| saga.step.failures.saturating_add(1) >= most)
    };
    let risk = match need.lapses {
        0 => None,
        1 if !is_last() => Some(Risk::Lost),
        _ => Some(Risk::Suspect),
    };
    let may_run_ahead = matches!(deployed, Deployed::Same(_));
    let ahead = code
        .as_ref()
        .filter(|_| may_run_ahead)
        .map_or(0, |(_, code)| {
            worker.ahead(declared.listed(cx.rules, plan), *code)
        });
    Some(Found {
        name: name.clone(),
        offer,
        code,
        deployed,
        ahead,
        risk,
    })
}

/// Whether workers with `plan` have the code that is needed.
pub(super) fn has_code(plan: &Plan, need: &Need) -> bool {
    need.task.as_ref().is_none_or(|task| {
        let is_it = |step: &Step| {
            step.kind != StepKind::Elsewhere
                && [step.kind, StepKind::Elsewhere].contains(&task.kind)
                && (step.undo || !task.undo)
        };
        plan.step(&task.step).is_some_and(is_it)
    })
}

/// How they can serve the sagas with this need.
pub(super) fn fit(cx: &Context<'_>, kind: &str, plan: &Plan, need: &Need) -> Option<Fit> {
    let sagas = cx.decisions.sagas();
    match &need.place {
        _ if !has_code(plan, need) => None,
        Some(place) => {
            let known = (sagas.declared_for(kind), sagas.trails_for(kind));
            // Services are deployed one by one, so their sagas have no single release to wait for.
            let is_pinned = cx.config.sagas_pinned && place.can_be_pinned() && !plan.is_shared();
            place
                .fit(cx.rules, known, plan)
                .filter(|fit| !is_pinned || *fit == Fit::Same)
        }
        None => Some(Fit::Same),
    }
}

/// A saga stays with its own release while that runs. After that it goes to the newest one that can serve it.
fn has_better(
    cx: &Context<'_>,
    plans: &Plans,
    Worker { kind, plan, .. }: &Worker,
    need: &Need,
) -> bool {
    let declared = cx.decisions.sagas().declared_for(kind);
    let has_lost = |plan: &Plan| match plan.is_shared() {
        true => declared.is_outdated(plan),
        false => declared.objection(cx.rules, plan).is_some(),
    };
    let mut others = declared
        .0
        .keys()
        .filter(|other| *other != plan && plans.may_run(kind, other));
    others.any(|other| {
        fit(cx, kind, other, need)
            .is_some_and(|fit| fit == Fit::Same || has_lost(plan) && !has_lost(other))
    })
}
