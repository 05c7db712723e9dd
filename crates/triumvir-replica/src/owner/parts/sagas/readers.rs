//! Describes and lists sagas, and keeps the callers that wait for a saga's end.

use std::collections::BTreeMap;

use tokio::time::Instant;
use triumvir_protocol::sagas::{Refusal, Saga, SagaName, Step};
use triumvir_wire::{ApiError, Code, sagas, v1};

use super::plans::Plans;
use super::{WAITERS_MAX, refusals};
use crate::owner::context::Context;
use crate::state::sagas::Answer;

/// How many sagas a list looks at before other work has its turn.
const SEARCHED_MAX: usize = 4000;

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
    let whole = table.find(name).map(|saga| v1::SagaDescription {
        unserved: plans.is_unserved(cx, name, &saga),
        ..sagas::description(name, &saga)
    });
    let found = whole.or_else(|| Some(sagas::buried(name, table.tombstone(name)?)));
    found.ok_or_else(|| refusals::failure(name, Refusal::Unknown))
}

pub(super) fn list(
    cx: &Context<'_>,
    plans: &Plans,
    request: &v1::ListSagasRequest,
    kinds: Vec<v1::SagaKind>,
) -> (v1::ListSagasResponse, Option<SagaName>) {
    let table = cx.decisions.sagas();
    let prefix = if request.kind.is_empty() {
        String::new()
    } else {
        format!("{}/", request.kind)
    };
    let after = SagaName(request.after.as_str().max(&prefix).into());
    // A saga in trouble is never on disk.
    let named = table.after(
        after,
        !request.stuck && !request.failing && !request.unserved,
    );
    let mut named = named
        .take_while(|(name, _)| name.0.starts_with(&prefix))
        .enumerate();
    let mut response = v1::ListSagasResponse {
        kinds,
        open_max: cx.config.sagas_max as u64,
        ..v1::ListSagasResponse::default()
    };
    while let Some((number, (name, saga))) = named.next().filter(|_| !response.more) {
        match is_selected(cx, plans, request, &name, &saga) {
            true if response.sagas.len() == request.limit as usize => response.more = true,
            true => response.sagas.push(v1::SagaDescription {
                unserved: plans.is_unserved(cx, &name, &saga),
                ..sagas::summary(&name, &saga)
            }),
            false => {}
        }
        if number >= SEARCHED_MAX && !response.more {
            return (response, Some(name));
        }
    }
    (response, None)
}

fn is_selected(
    cx: &Context<'_>,
    plans: &Plans,
    request: &v1::ListSagasRequest,
    name: &SagaName,
    saga: &Saga,
) -> bool {
    let is_troubled = request.stuck && saga.stuck.is_some()
        || request.failing && saga.step.failures > 0
        || request.unserved && plans.is_unserved(cx, name, saga);
    let has_undo = |step: &Step| {
        let declared = cx.decisions.sagas().declared_for(name.kind());
        step.undo || declared.compensated(cx.rules, step).is_some()
    };
    (request.ended || saga.ended.is_none())
        && (is_troubled || !request.stuck && !request.failing && !request.unserved)
        && (request.step.is_empty() || saga.may_need(&request.step, has_undo))
}
