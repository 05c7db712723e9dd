//! Lists sagas. A search goes through their names in portions, and keeps only the best page that it has seen.

use triumvir_protocol::sagas::{Saga, SagaName, Step};
use triumvir_wire::{sagas, v1};

use super::plans::Plans;
use super::readers::explained;
use crate::owner::context::Context;
use crate::state::sagas::Search;

/// How many sagas a search looks at before other work has its turn.
const SEARCHED_MAX: usize = 4000;

/// Returns whether the search is complete.
pub(super) fn go_on(cx: &Context<'_>, plans: &Plans, search: &mut Search) -> bool {
    let (
        table,
        Search {
            request,
            searched,
            found,
        },
    ) = (cx.decisions.sagas(), search);
    let (room, mut left) = (request.limit as usize + 1, SEARCHED_MAX);
    for prefix in prefixes(cx, request) {
        let first = SagaName(just_before(&prefix).into()).max(searched.clone());
        // A saga in trouble is never on disk.
        let named = table.starts_after(first, !wants_trouble(request));
        let named = named.skip_while(|(name, _)| *name.0 < *prefix);
        for (name, started) in named.take_while(|(name, _)| name.0.starts_with(&prefix)) {
            if left == 0 {
                return false;
            }
            (left, *searched) = (left - 1, name.clone());
            let is_paged = request.newest && !request.after.is_empty();
            let entry = (if request.newest { started } else { 0 }, name);
            if is_paged && (started, &*entry.1.0) >= (request.after_millis, &*request.after)
                || found.len() == room && found.first() > Some(&entry)
                || !is_selected(cx, plans, request, &entry.1)
            {
                continue;
            }
            found.insert(entry);
            if found.len() > room {
                found.pop_first();
            } else if found.len() == room && !request.newest {
                return true;
            }
        }
    }
    true
}

/// What a complete search has found.
pub(super) fn page(
    cx: &Context<'_>,
    plans: &Plans,
    search: Search,
    kinds: Vec<v1::SagaKind>,
) -> v1::ListSagasResponse {
    let (mut found, limit) = (Vec::from_iter(search.found), search.request.limit as usize);
    if search.request.newest {
        found.reverse();
    }
    let sagas = found.iter().take(limit).filter_map(|(_, name)| {
        let saga = cx.decisions.sagas().find(name)?;
        Some(explained(
            cx,
            plans,
            (name, &saga),
            sagas::summary(name, &saga),
        ))
    });
    v1::ListSagasResponse {
        sagas: sagas.collect(),
        more: found.len() > limit,
        kinds,
        open_max: cx.config.sagas_max as u64,
    }
}

/// How the selected names begin, in ascending order.
fn prefixes(cx: &Context<'_>, request: &v1::ListSagasRequest) -> Vec<String> {
    if request.kind.is_empty() && request.prefix.is_empty() {
        return vec![String::new()];
    }
    let kinds = cx.decisions.sagas().kinds().keys();
    let kinds = kinds.filter(|kind| request.kind.is_empty() || ***kind == *request.kind);
    let mut all: Vec<_> = kinds
        .map(|kind| format!("{kind}/{}", request.prefix))
        .collect();
    all.sort_unstable();
    all
}

/// A text below `prefix`, with hardly a name between the two.
fn just_before(prefix: &str) -> String {
    let mut text = prefix.to_owned();
    let before = text.pop().and_then(|last| ('\0'..last).next_back());
    text.extend(before.into_iter().flat_map(|before| [before, char::MAX]));
    text
}

fn wants_trouble(request: &v1::ListSagasRequest) -> bool {
    request.stuck || request.failing || request.unserved
}

fn is_selected(
    cx: &Context<'_>,
    plans: &Plans,
    request: &v1::ListSagasRequest,
    name: &SagaName,
) -> bool {
    let table = cx.decisions.sagas();
    let is_troubled = |saga: &Saga| {
        request.stuck && saga.stuck.is_some()
            || request.failing && saga.step.failures > 0
            || request.unserved
                && saga
                    .whole_need()
                    .is_some_and(|need| plans.is_unserved(cx, &name.kind().into(), &need))
    };
    let has_undo = |step: &Step| table.declared_for(name.kind()).has_undo(cx.rules, step);
    // Only a step makes it necessary to read a saga that is on disk.
    (request.ended || table.get(name).is_none_or(|saga| saga.ended.is_none()))
        && (!wants_trouble(request) || table.get(name).is_some_and(is_troubled))
        && (request.step.is_empty()
            || table
                .find(name)
                .is_some_and(|saga| saga.may_need(&request.step, has_undo)))
}
