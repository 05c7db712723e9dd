//! Checks that each saga has run all its steps once, or some steps and then their compensations in reverse order.

use std::collections::BTreeSet;

use super::{Anomaly, Check, End};
use crate::history::{END, History, Release, Saga, effects};

/// The lists that a saga may leave, after `start`, with the state in which it ends.
const COURSES: [(&str, &[&str]); 4] = [
    ("done", &["reserve", "pack", "ship"]),
    ("undone", &["reserve", "pack", "undo pack", "undo reserve"]),
    ("undone", &["reserve", "undo reserve"]),
    ("undone", &[]),
];

/// The kind of an anomaly, and the words that follow the saga's name.
pub(super) type Finding = Option<(&'static str, String)>;

/// No checks if the run had no sagas.
pub(super) fn check(history: &History, end: &End<'_>) -> Vec<Check> {
    let mut checks = [
        "every step of a saga is stored once, in order, and as its state says",
        "every call of a saga has one key, and is compensated if the saga is undone",
        "every acknowledged saga ends as it should",
    ]
    .map(Check::new);
    let mut keys = BTreeSet::new();
    let mut paths = Check::new("every saga under deploys ends, on a path that one release has");
    for saga in history.sagas.iter().filter(|saga| saga.route.is_empty()) {
        let anomaly = |(kind, what)| Anomaly::new(kind, format!("saga {} {what}", saga.name));
        if !saga.releases.is_empty() {
            paths.examine(path(saga).or_else(|| outcome(saga)).map(anomaly));
            continue;
        }
        let stores = saga.at.iter().filter_map(|at| end.at(at));
        let lists = stores.map(|store| store.lists.get(&saga.name).map_or(&[][..], Vec::as_slice));
        let lists: Vec<_> = lists.map(effects).collect();
        let findings = [
            steps(saga, &lists),
            calls(saga, &lists, &mut keys),
            outcome(saga),
        ];
        for (check, finding) in checks.iter_mut().zip(findings) {
            check.examine(finding.map(anomaly));
        }
    }
    checks
        .into_iter()
        .chain([paths])
        .filter(|one| one.examined > 0)
        .collect()
}

fn path(saga: &Saga) -> Finding {
    let end = (saga.state.as_deref() == Some("done")).then_some(END);
    let (first, later) = saga.path.split_first()?;
    let has_it = |steps: &Release| {
        let mut moves = saga
            .path
            .iter()
            .zip(later.iter().map(String::as_str).chain(end));
        steps.first().is_some_and(|(name, _)| name == first)
            && moves.all(|(from, to)| {
                steps
                    .iter()
                    .any(|(name, targets)| name == from && targets.iter().any(|one| one == to))
            })
    };
    let what = format!(
        "has taken the path {:?} under the releases {:?}",
        saga.path, saga.releases
    );
    (!saga.releases.iter().any(has_it)).then_some(("mixed path", what))
}

/// A restored cluster cannot know what a saga has done that it has lost.
pub(super) fn has_second_life(saga: &Saga) -> bool {
    saga.restored && saga.started_again
}

fn steps(saga: &Saga, lists: &[Vec<&str>]) -> Finding {
    let (list, other) = (lists.first()?, lists.last()?);
    if list != other {
        let at = saga.at.join(" and ");
        return Some(("half step", format!("has {list:?} and {other:?} at {at}")));
    }
    let state = saga.state.as_deref();
    let after_start = list.strip_prefix(&["start"]);
    let steps = after_start.unwrap_or(list);
    let fits = match state {
        Some(state @ ("done" | "undone")) => COURSES.contains(&(state, steps)),
        None if !saga.restored => list.is_empty(),
        _ => COURSES.iter().any(|(_, course)| course.starts_with(steps)),
    };
    // A restore keeps a saga whose start was undecided. The operator undoes it.
    let has_started = !steps.is_empty() || state == Some("undone") && !saga.restored;
    let kind = match () {
        () if has_second_life(saga) => return None,
        () if list.iter().collect::<BTreeSet<_>>().len() < list.len() => "repeated step",
        () if saga.in_transaction && after_start.is_none() && has_started => "start without commit",
        () if !fits => "wrong steps",
        () => return None,
    };
    let state = state.unwrap_or("missing");
    Some((kind, format!("is {state}, and has stored {list:?}")))
}

/// `keys` has those of the sagas before.
fn calls<'a>(saga: &'a Saga, lists: &[Vec<&str>], keys: &mut BTreeSet<&'a String>) -> Finding {
    let mut own = saga.charges.iter().chain(&saga.refunds);
    if let Some(key) = own.find(|key| !keys.insert(key)) {
        return Some((
            "shared key",
            format!("has got the key {key} of another call"),
        ));
    }
    let (charges, refunds) = (saga.charges.len(), saga.refunds.len());
    let state = saga.state.as_deref().unwrap_or("missing");
    let fits_state = match state {
        "done" => (charges, refunds) == (1, 0),
        "undone" => refunds == charges,
        _ => refunds <= charges,
    };
    let fits_steps = lists.iter().all(|list| match charges {
        0 => !list.contains(&"pack"),
        _ => list.contains(&"reserve"),
    });
    let is_right = charges <= 1 && fits_state && fits_steps || has_second_life(saga);
    let what = format!("is {state}, with {charges} charges and {refunds} refunds");
    (!is_right).then_some(("wrong calls", what))
}

/// A restore can lose sagas, signals and cancels.
pub(super) fn outcome(saga: &Saga) -> Finding {
    if let Some(why) = &saga.stuck {
        return Some(("stuck saga", format!("has needed an operator: {why}")));
    }
    match saga.state.as_deref() {
        None | Some("done" | "undone" | "terminated") if saga.restored => None,
        None => {
            let what = "was acknowledged, but the cluster does not have it";
            saga.acknowledged.then(|| ("lost saga", what.to_owned()))
        }
        Some(state @ ("done" | "undone")) => {
            let expected = saga.expected.as_ref().filter(|end| *end != state)?;
            Some(("wrong end", format!("is {state}, but must be {expected}")))
        }
        Some(state) => Some(("open saga", format!("is {state} at the end"))),
    }
}
