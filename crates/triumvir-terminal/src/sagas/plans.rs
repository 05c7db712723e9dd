//! Plans and schedules in words.

use triumvir_wire::sagas::{PlanView, ScheduleView, StepView};

use crate::view;

/// So many workers of a plan are named.
const WORKERS_NAMED: usize = 10;

/// Its steps in their order, and then the retired ones.
pub fn steps(plan: &PlanView) -> String {
    let retired = plan.retired.iter().map(|name| format!("{name} (retired)"));
    let steps: Vec<_> = plan.steps.iter().map(step).chain(retired).collect();
    steps.join(", ")
}

/// `running: shop-1, shop-2`, or `gone`.
pub fn workers(plan: &PlanView) -> String {
    let (named, others) = plan.workers.split_at(plan.workers.len().min(WORKERS_NAMED));
    match (named, &plan.worker) {
        _ if !plan.running => "gone".to_owned(),
        ([], None) => "running".to_owned(),
        ([], Some(name)) => format!("running, such as {name}"),
        _ if others.is_empty() => format!("running: {}", named.join(", ")),
        _ => format!("running: {} and others", named.join(", ")),
    }
}

/// Whether new sagas get it, or why not.
pub fn for_new_sagas(plan: &PlanView) -> String {
    plan.objection
        .as_ref()
        .map_or("yes".to_owned(), |why| format!("no: {why}"))
}

/// How late a saga of the schedule may start.
pub fn catch_up(schedule: &ScheduleView) -> String {
    schedule
        .catch_up_millis
        .map_or("no limit".to_owned(), view::millis)
}

/// Its next time as `moment` writes it, or `paused`.
pub fn next_time(schedule: &ScheduleView, moment: impl Fn(u64) -> String) -> String {
    match schedule.next_millis {
        _ if schedule.paused => "paused".to_owned(),
        Some(at) if at < u64::MAX => moment(at),
        _ => String::new(),
    }
}

/// `ship`, or `charge (call, undo)`.
fn step(step: &StepView) -> String {
    let signals = format!("for {}", step.signals.join(" or "));
    let marks = [
        (step.kind, step.kind != "step"),
        (&signals, !step.signals.is_empty()),
        ("for children", step.children),
        ("undo", step.undo),
        ("pivot", step.pivot),
    ];
    let marks: Vec<_> = marks
        .iter()
        .filter_map(|(mark, has)| has.then_some(*mark))
        .collect();
    match marks.is_empty() {
        true => step.name.clone(),
        false => format!("{} ({})", step.name, marks.join(", ")),
    }
}
