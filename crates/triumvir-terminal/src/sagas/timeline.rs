//! The path of a saga, step by step.

use triumvir_wire::sagas::{ChildView, EventView, SagaView};

use super::{directed, events, position, state, steps};

/// A step or a compensation in the timeline.
#[derive(Debug)]
pub struct Line {
    /// As [`directed`] gives it, with the number of a later visit: `charge #2`.
    pub step: String,
    /// How it has ended, or the saga's [`state`], or `to do`.
    pub state: &'static str,
    /// Its kind, its failures, and who has run or skipped it.
    pub note: String,
    /// When it has ended.
    pub at_millis: Option<u64>,
    /// Its last attempt.
    pub transaction: Option<String>,
    /// Those that it has started.
    #[doc(hidden)]
    pub children: Vec<ChildView>,
}

/// What has happened, the current step, and those that follow, as far as that is known.
pub fn timeline(saga: &SagaView) -> Vec<Line> {
    let past = events(saga).iter().map(|event| Line {
        step: visited(&event.step, event.kind == "undone", event.visit),
        state: event.kind,
        note: note(
            saga,
            &event.step,
            event.failures,
            event.skipped,
            event.worker.as_deref(),
        ),
        at_millis: Some(event.at_millis),
        transaction: event.transaction.clone(),
        children: children(saga, event),
    });
    let Some(current) = &saga.step else {
        return past.collect();
    };
    let open = |(step, visit): (&str, u32), failures, worker| Line {
        step: visited(step, saga.undo, visit),
        state: if saga.ended_millis.is_some() {
            "not run"
        } else {
            "to do"
        },
        note: note(saga, step, failures, false, worker),
        at_millis: None,
        transaction: None,
        children: Vec::new(),
    };
    let visit = (current.as_str(), saga.visit.unwrap_or(1));
    let now = Line {
        state: state(saga),
        transaction: saga.transaction.clone(),
        ..open(visit, saga.failures, saga.worker.as_deref())
    };
    let later = later(saga, visit).into_iter().map(|one| open(one, 0, None));
    past.chain([now]).chain(later).collect()
}

/// The visits after the `current` one. Where a saga goes that has left its list is not known.
fn later<'a>(saga: &'a SagaView, current: (&str, u32)) -> Vec<(&'a str, u32)> {
    let happened = events(saga)
        .iter()
        .filter(|one| matches!(one.kind, "done" | "given-up"));
    let mut visits: Vec<_> = happened.map(|one| (one.step.as_str(), one.visit)).collect();
    let (before, from) = steps(saga).split_at(position(saga));
    if saga.undo {
        visits.truncate(
            visits
                .iter()
                .position(|one| *one == current)
                .unwrap_or_default(),
        );
        visits.retain(|(name, _)| {
            steps(saga)
                .iter()
                .any(|step| step.undo && step.name == *name)
        });
        visits.reverse();
        return visits;
    }
    let is_linear = before.iter().map(|step| (step.name.as_str(), 1)).eq(visits);
    let rest = from.iter().skip(1).filter(|_| is_linear);
    rest.map(|step| (step.name.as_str(), 1)).collect()
}

fn children(saga: &SagaView, event: &EventView) -> Vec<ChildView> {
    let all = saga.details.iter().flat_map(|details| &details.children);
    let is_own = |child: &&ChildView| {
        event.kind == "done" && (&child.step, child.visit) == (&event.step, event.visit)
    };
    all.filter(is_own).cloned().collect()
}

fn visited(step: &str, undo: bool, visit: u32) -> String {
    match visit {
        0 | 1 => directed(step, undo),
        _ => format!("{} #{visit}", directed(step, undo)),
    }
}

fn note(saga: &SagaView, step: &str, failures: u32, skipped: bool, worker: Option<&str>) -> String {
    let by = worker.map(|name| format!("by {name}"));
    let step = steps(saga).iter().find(|one| one.name == step);
    let failed = format!("{failures} failure{}", if failures == 1 { "" } else { "s" });
    let words = [
        step.map(|step| if step.children { "join" } else { step.kind })
            .filter(|kind| *kind != "step"),
        step.filter(|step| step.pivot).map(|_| "pivot"),
        (failures > 0).then_some(&*failed),
        skipped.then_some("skipped by an operator"),
        by.as_deref(),
    ];
    words.into_iter().flatten().collect::<Vec<_>>().join(", ")
}
