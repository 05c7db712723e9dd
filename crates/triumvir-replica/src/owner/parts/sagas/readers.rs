//! Describes sagas, and keeps the callers that wait for a saga's end.

use std::collections::BTreeMap;

use tokio::time::Instant;
use triumvir_protocol::sagas::{Plan, Refusal, Saga, SagaName, list_of};
use triumvir_wire::{ApiError, Code, sagas, v1};

use super::plans::Plans;
use super::{WAITERS_MAX, offers, refusals};
use crate::owner::context::Context;
use crate::state::sagas::Answer;

#[derive(Default)]
pub(super) struct Readers {
    waiting: BTreeMap<SagaName, Vec<(Instant, Answer<v1::SagaDescription>)>>,
    count: usize,
    /// The last ended saga whose callers were answered.
    answered: Option<SagaName>,
}

impl Readers {
    pub(super) fn on_call(
        &mut self,
        cx: &Context<'_>,
        plans: &Plans,
        name: SagaName,
        until: Instant,
        reply: Answer<v1::SagaDescription>,
    ) {
        if !is_open(cx, &name) || until <= Instant::now() {
            let _ = reply.send(describe(cx, plans, &name));
        } else if self.count >= WAITERS_MAX {
            let _ = reply.send(Err(Code::Busy.into()));
        } else {
            self.count += 1;
            self.waiting.entry(name).or_default().push((until, reply));
        }
    }

    pub(super) fn answer_ended(&mut self, cx: &Context<'_>, plans: &Plans) {
        let ended = cx.decisions.sagas().ended();
        let answered = std::mem::replace(&mut self.answered, ended.back().cloned());
        for name in ended
            .iter()
            .rev()
            .take_while(|name| Some(*name) != answered.as_ref())
        {
            for (_, reply) in self.waiting.remove(name).unwrap_or_default() {
                self.count -= 1;
                let _ = reply.send(describe(cx, plans, name));
            }
        }
    }

    /// Answers those whose time has passed, or whose saga is gone because its start was aborted.
    pub(super) fn sweep(&mut self, cx: &Context<'_>, plans: &Plans) {
        let now = Instant::now();
        self.waiting.retain(|name, callers| {
            let is_open = is_open(cx, name);
            for (_, reply) in callers.extract_if(.., |(until, reply)| {
                !is_open || *until <= now || reply.is_closed()
            }) {
                self.count -= 1;
                let _ = reply.send(describe(cx, plans, name));
            }
            !callers.is_empty()
        });
    }
}

fn is_open(cx: &Context<'_>, name: &SagaName) -> bool {
    cx.decisions
        .sagas()
        .find(name)
        .is_some_and(|saga| saga.ended.is_none())
}

pub(super) fn describe(
    cx: &Context<'_>,
    plans: &Plans,
    name: &SagaName,
) -> Result<v1::SagaDescription, ApiError> {
    let table = cx.decisions.sagas();
    let whole = table
        .find(name)
        .map(|saga| explained(cx, plans, (name, &saga), sagas::description(name, &saga)));
    let found = whole.or_else(|| Some(sagas::buried(name, table.tombstone(name)?)));
    found.ok_or_else(|| refusals::failure(name, Refusal::Unknown))
}

/// Adds to `description` why the saga has no worker.
pub(super) fn explained(
    cx: &Context<'_>,
    plans: &Plans,
    (name, saga): (&SagaName, &Saga),
    mut description: v1::SagaDescription,
) -> v1::SagaDescription {
    description.chooses = cx.decisions.sagas().trails_for(name.kind()).chooses(saga);
    let kind = name.kind().into();
    if let Some(step) = saga
        .current()
        .filter(|_| saga.stuck.is_some() && !saga.path.back && !saga.restored)
    {
        let is_other =
            |plan: &Plan| !plan.is_shared() && list_of(&plan.steps) != list_of(saga.steps());
        description.other_plan = plans.any(cx, &kind, |plan| {
            plan.step(&step.name).is_some() && is_other(plan)
        });
    }
    if let Some(need) = saga.whole_need() {
        description.unserved = plans.is_unserved(cx, &kind, &need);
        description.other_plan =
            description.unserved && plans.any(cx, &kind, |plan| offers::has_code(plan, &need));
        description.throttled =
            !description.unserved && plans.throttled.contains(&(kind, need.task));
    }
    let declared = cx.decisions.sagas().declared_for(name.kind());
    description.movable = description.other_plan && saga.is_movable(cx.rules, declared);
    description
}
