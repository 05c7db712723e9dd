//! Checks the tours: sagas with branches, loops, signals and children.

use std::collections::BTreeMap;

use super::sagas::{Finding, has_second_life, outcome};
use super::{Anomaly, Check, End};
use crate::history::{History, Saga};

/// No checks if the run had no tours.
pub(super) fn check(history: &History, end: &End<'_>) -> Vec<Check> {
    let mut checks = [
        "every saga with loops takes its route once, and is compensated in reverse",
        "every child runs if its step has committed, and ends like its parent",
        "every acknowledged saga with loops ends as it should",
    ]
    .map(Check::new);
    let tours = history.sagas.iter().filter(|saga| !saga.route.is_empty());
    let tours: BTreeMap<_, _> = tours.map(|saga| (&saga.name, saga)).collect();
    let lists = |saga: &Saga| -> Vec<&[u64]> {
        let stores = saga.at.iter().filter_map(|at| end.at(at));
        stores
            .map(|store| store.lists.get(&saga.name).map_or(&[][..], Vec::as_slice))
            .collect()
    };
    for saga in tours.values() {
        let parent = saga
            .parent
            .as_ref()
            .and_then(|(name, place)| Some((*tours.get(name)?, *place)));
        let is_excused =
            has_second_life(saga) || parent.is_some_and(|(parent, _)| has_second_life(parent));
        let family =
            parent.map(|(parent, place)| kin(saga, &lists(saga), (parent, place), &lists(parent)));
        let findings = [Some(route(saga, &lists(saga))), family, Some(outcome(saga))];
        for (check, finding) in checks.iter_mut().zip(findings) {
            let anomaly = |(kind, what)| Anomaly::new(kind, format!("saga {} {what}", saga.name));
            finding
                .into_iter()
                .for_each(|one| check.examine(one.filter(|_| !is_excused).map(anomaly)));
        }
    }
    checks.into_iter().filter(|one| one.examined > 0).collect()
}

fn route(saga: &Saga, lists: &[&[u64]]) -> Finding {
    if let Some(what) = &saga.disorder {
        return Some(("wrong order", what.clone()));
    }
    let (list, other) = (*lists.first()?, *lists.last()?);
    if list != other {
        return Some((
            "half step",
            format!("has {list:?} and {other:?} at {}", saga.at.join(" and ")),
        ));
    }
    let done = list.iter().filter(|element| *element % 2 == 0).count();
    let there = (0..done as u64).map(|place| 2 * place);
    let all: Vec<_> = there
        .clone()
        .chain(there.rev().map(|element| element + 1))
        .collect();
    let fits = match saga.state.as_deref() {
        Some("done") => done == saga.route.len() && list == &all[..done],
        Some("undone") => list == all,
        None if !saga.restored => list.is_empty(),
        _ => all.starts_with(list),
    };
    let state = saga.state.as_deref().unwrap_or("missing");
    let what = format!("is {state}, and has stored {list:?} for {:?}", saga.route);
    (!fits || done > saga.route.len()).then_some(("wrong route", what))
}

fn kin(
    child: &Saga,
    lists: &[&[u64]],
    (parent, place): (&Saga, usize),
    of_parent: &[&[u64]],
) -> Finding {
    let is_started = of_parent.first()?.contains(&(2 * place as u64));
    let fits = match parent.restored {
        // The operator terminates what a restore finds open.
        true => is_started || lists.iter().all(|list| list.is_empty()),
        false => child.state == parent.state.clone().filter(|_| is_started),
    };
    let [own, other] = [child, parent].map(|saga| saga.state.as_deref().unwrap_or("missing"));
    let what = format!("is {own}, its parent is {other}, and its step has committed: {is_started}");
    (!fits).then_some(("wrong child", what))
}
