//! The runs. In each, the steps take all their choices, and a few kinds of disturbances come at every moment.

use std::sync::Arc;

use triumvir_protocol::Rules;
use triumvir_protocol::sagas::{Goto, NO_VALUE, Plan, Step, StepKind, Then, Wake};

use super::model::{ARCHIVE, Event, Run, name};

macro_rules! any_of {
    ($($event:ident)|*) => {
        |event: &Event| matches!(event, $(Event::$event { .. })|*)
    };
}

fn step(name: &str, kind: StepKind) -> Step {
    Step {
        undo: kind != StepKind::Wait,
        pivot: name == "pivot",
        ..Step::new(name, kind)
    }
}

fn plan(steps: impl IntoIterator<Item = Step>) -> Arc<Plan> {
    Arc::new(Plan {
        steps: steps.into_iter().collect(),
        ..Plan::default()
    })
}

fn list(kind: StepKind, names: &[&str]) -> Arc<Plan> {
    plan(names.iter().map(|name| step(name, kind)))
}

/// The empty name ends the saga.
fn go_to<const N: usize>(names: [&str; N]) -> Vec<Then> {
    let then = |name: &str| Then {
        goto: Some(if name.is_empty() {
            Goto::End
        } else {
            Goto::Step(name.into())
        }),
        ..Then::default()
    };
    [Then::default()]
        .into_iter()
        .chain(names.map(then))
        .collect()
}

fn start(children: &[usize]) -> Vec<Then> {
    vec![Then {
        children: children
            .iter()
            .map(|child| (name(*child), NO_VALUE.into()))
            .collect(),
        ..Then::default()
    }]
}

fn run(
    plans: Vec<Arc<Plan>>,
    choices: fn(&str) -> Vec<Then>,
    disturbances: usize,
    allows: fn(&Event) -> bool,
) -> Run {
    Run {
        rules: Rules::default(),
        deployed: None,
        plans,
        choices,
        steps_max: 3,
        allows,
        disturbances,
    }
}

pub(super) fn loops(kind: StepKind) -> Run {
    let allows = any_of!(Aborts | Refuses | LosesTheAnswer | Cancel);
    run(
        vec![list(kind, &["a", "b", "c"])],
        |_| go_to(["a", "c", ""]),
        2,
        allows,
    )
}

pub(super) fn pivots() -> Run {
    let plans = vec![list(StepKind::Call, &["a", "pivot", "c"])];
    Run {
        steps_max: 5,
        ..run(plans, |_| go_to(["a", "c"]), 1, any_of!(Refuses | Cancel))
    }
}

pub(super) fn skips() -> Run {
    let allows = any_of!(OperatorDoesTheStep | SkipIsRetried);
    run(
        vec![list(StepKind::Step, &["a", "b"])],
        |_| go_to(["a"]),
        3,
        allows,
    )
}

pub(super) fn unknown_steps() -> Run {
    let plans = vec![plan([
        step("a", StepKind::Step),
        step("b", StepKind::Call),
        step("c", StepKind::Step),
    ])];
    run(
        plans,
        |_| go_to(["nowhere"]),
        2,
        any_of!(Cancel | OperatorRetries),
    )
}

pub(super) fn endless(has_pivot: bool) -> Run {
    let (name, choices): (_, fn(&str) -> Vec<Then>) = match has_pivot {
        true => ("pivot", |_| go_to(["pivot"]).split_off(1)),
        false => ("a", |_| go_to(["a"]).split_off(1)),
    };
    run(vec![list(StepKind::Call, &[name])], choices, 0, |_| false)
}

pub(super) fn timers() -> Run {
    let choices = |_: &str| {
        let timed = |wake| {
            go_to(["a"])
                .into_iter()
                .map(move |then| Then { wake, ..then })
        };
        [None, Some(Wake::After(100)), Some(Wake::At(150))]
            .into_iter()
            .flat_map(timed)
            .collect()
    };
    let allows = any_of!(Cancel | OperatorRetries | LosesTheAnswer);
    run(vec![list(StepKind::Call, &["a", "b"])], choices, 2, allows)
}

fn with_wait(wait: Step, disturbances: usize, allows: fn(&Event) -> bool) -> Run {
    let choices = match *wait.name == *"add" {
        true => |_: &str| go_to(["add"]),
        false => |_: &str| go_to(["mail"]),
    };
    run(
        vec![plan([wait, step("read", StepKind::Call)])],
        choices,
        disturbances,
        allows,
    )
}

pub(super) fn queues() -> Run {
    let wait = Step {
        signals: vec!["add".into(), "stop".into()],
        ..step("mail", StepKind::Wait)
    };
    with_wait(
        wait,
        4,
        any_of!(Signal | SignalInTransaction | SenderAborts | Cancel),
    )
}

pub(super) fn late_signals() -> Run {
    let mut run = Run {
        allows: any_of!(Signal),
        disturbances: 3,
        ..queues()
    };
    run.deployed = Some(run.plans[0].clone());
    Arc::make_mut(&mut run.plans[0]).steps[0].signals.pop();
    run
}

pub(super) fn plain_waits() -> Run {
    with_wait(
        step("add", StepKind::Wait),
        3,
        any_of!(Signal | SignalInTransaction | SenderAborts),
    )
}

fn parent(join: Option<Step>) -> Arc<Plan> {
    plan(
        [step("fork", StepKind::Step)]
            .into_iter()
            .chain(join)
            .chain([step("last", StepKind::Call)]),
    )
}

fn join(within: Option<u64>, otherwise: Option<&str>) -> Step {
    Step {
        joins: true,
        within,
        otherwise: otherwise.map(Into::into),
        ..step("join", StepKind::Wait)
    }
}

fn fork(step: &str) -> Vec<Then> {
    start(if step == "fork" { &[1, 2] } else { &[] })
}

pub(super) fn children(otherwise: Option<&str>) -> Run {
    let parent = parent(Some(join(Some(500), otherwise)));
    let plans = vec![
        parent,
        list(StepKind::Step, &["x"]),
        list(StepKind::Call, &["x", "y"]),
    ];
    run(plans, fork, 2, any_of!(Aborts | Refuses | Cancel))
}

pub(super) fn unjoined() -> Run {
    let plans = vec![
        parent(None),
        list(StepKind::Step, &["x"]),
        list(StepKind::Call, &["x"]),
    ];
    run(plans, fork, 2, any_of!(Refuses | Cancel | Terminate))
}

pub(super) fn lost_children() -> Run {
    let plans = vec![
        parent(Some(join(None, None))),
        list(StepKind::Step, &["pivot"]),
        list(StepKind::Call, &["x"]),
    ];
    run(
        plans,
        fork,
        2,
        any_of!(Refuses | Cancel | Terminate | OperatorRetries),
    )
}

/// One child waits after its pivot, until it is told to go on.
pub(super) fn late_children(otherwise: Option<&str>) -> Run {
    let slow = plan([
        step("pivot", StepKind::Step),
        step("release", StepKind::Wait),
        step("y", StepKind::Step),
    ]);
    let plans = vec![
        parent(Some(join(Some(500), otherwise))),
        slow,
        list(StepKind::Call, &["x"]),
    ];
    let allows: fn(&Event) -> bool = match otherwise {
        Some(_) => any_of!(ChildIsReleased | OperatorRetries),
        None => any_of!(ChildIsReleased | OperatorRetries | Cancel),
    };
    run(plans, fork, 2, allows)
}

pub(super) fn grandchildren() -> Run {
    let middle = plan([step("split", StepKind::Call), join(None, None)]);
    let choices = |step: &str| match step {
        "fork" => start(&[1]),
        "split" => start(&[2]),
        _ => start(&[]),
    };
    let plans = vec![parent(None), middle, list(StepKind::Step, &["x"])];
    run(plans, choices, 2, any_of!(Refuses | Cancel | Terminate))
}

pub(super) fn long_calls() -> Run {
    let allows =
        any_of!(Postpones | Beats | EarlierBeatArrives | LosesTheAnswer | HorizonPasses | Cancel);
    Run {
        steps_max: 1,
        ..run(
            vec![list(StepKind::Call, &["a", "b"])],
            |_| go_to(["a"]),
            4,
            allows,
        )
    }
}

pub(super) fn refused_results() -> Run {
    Run {
        allows: any_of!(ResultIsRefused | OperatorRetries | OperatorRefusesTheStep | Cancel),
        ..long_calls()
    }
}

pub(super) fn histories() -> Run {
    let mut plan = list(StepKind::Step, &["a", "b"]);
    Arc::make_mut(&mut plan).history = Some(ARCHIVE.into());
    run(
        vec![plan],
        |_| go_to([""]),
        3,
        any_of!(Refuses | Cancel | Terminate | OperatorRetries),
    )
}
