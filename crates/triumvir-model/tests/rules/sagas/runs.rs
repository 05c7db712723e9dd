//! The runs. Each has a few kinds of disturbances, in every order and at every moment.

use std::sync::Arc;

use triumvir_protocol::sagas::{Plan, Step, StepKind};
use triumvir_protocol::{Mode, Rules};

use super::clients::WAIT;
use super::run::{DAY, Event, Run, Slow};

macro_rules! any_of {
    ($($event:ident)|*) => {
        |event| matches!(event, $(Event::$event { .. })|*)
    };
}

fn step(name: &str) -> Step {
    let kind = match name {
        "charge" => StepKind::Call,
        WAIT => StepKind::Wait,
        _ => StepKind::Step,
    };
    Step {
        undo: ["reserve", "charge", "pack"].contains(&name),
        pivot: name == "ship",
        within: (name == WAIT).then_some(DAY),
        ..Step::new(name, kind)
    }
}

fn run(steps: &[&str], disturbances: usize, allows: fn(&Event) -> bool) -> Run {
    let steps = steps.iter().copied().map(step).collect();
    Run {
        rules: Rules::default(),
        plan: Arc::new(Plan {
            steps,
            within: None,
        }),
        mode: Mode::ThreePhase,
        participants: 2,
        is_atomic: false,
        is_started: true,
        slow: None,
        allows,
        disturbances,
    }
}

fn atomic(steps: &[&str], disturbances: usize, allows: fn(&Event) -> bool) -> Run {
    Run {
        is_atomic: true,
        ..run(steps, disturbances, allows)
    }
}

pub(super) fn commits(mode: Mode, participants: usize) -> Run {
    let allows: fn(&Event) -> bool = any_of! {
        AttemptTimesOut | Fails | Cancel | StoreRefuses | StoresFence | VoteTimesOut | LeaderChanges | HorizonPasses
    };
    Run {
        mode,
        participants,
        ..run(&["reserve", "pack"], 1, allows)
    }
}

pub(super) fn one_step(mode: Mode, participants: usize) -> Run {
    Run {
        mode,
        participants,
        ..run(&["reserve"], 2, commits(mode, participants).allows)
    }
}

pub(super) fn stray_work() -> Run {
    run(
        &["charge"],
        3,
        any_of!(CommitsWithoutResult | LeaderChanges),
    )
}

pub(super) fn overload(slow: Slow) -> Run {
    Run {
        slow: Some(slow),
        ..atomic(&["reserve", "ship"], 1, any_of!(Refuses))
    }
}

pub(super) fn calls() -> Run {
    atomic(
        &["reserve", "charge", "ship"],
        3,
        any_of!(AttemptTimesOut | Fails | Refuses | Cancel | DayPasses),
    )
}

pub(super) fn time_limit() -> Run {
    let mut run = atomic(
        &["charge", "ship", "mail"],
        3,
        any_of!(AttemptTimesOut | Refuses | DayPasses),
    );
    Arc::make_mut(&mut run.plan).within = Some(DAY);
    run
}

pub(super) fn waits() -> Run {
    atomic(
        &["reserve", WAIT, "ship"],
        4,
        any_of!(Signal | Cancel | Refuses | DayPasses),
    )
}

pub(super) fn operators() -> Run {
    let steps = ["reserve", "check", "pack", "ship", "mail"];
    atomic(
        &steps,
        4,
        any_of!(Refuses | Cancel | OperatorDoesTheStep | SkipIsRetried),
    )
}

pub(super) fn autocommits() -> Run {
    atomic(
        &["reserve", "ship"],
        3,
        any_of!(Autocommits | Cancel | Fails),
    )
}

pub(super) fn heuristics() -> Run {
    run(
        &["reserve", "ship"],
        2,
        any_of!(HeuristicRollback | Cancel | LeaderChanges),
    )
}

pub(super) fn starts() -> Run {
    let allows: fn(&Event) -> bool =
        any_of!(Start | StartInTransaction | Fails | StoresFence | LeaderChanges | HorizonPasses);
    Run {
        is_started: false,
        ..run(&["ship"], 2, allows)
    }
}

pub(super) fn many_starts() -> Run {
    Run {
        is_atomic: true,
        disturbances: 3,
        ..starts()
    }
}

pub(super) fn deployments() -> Run {
    atomic(
        &["reserve", "pack", "ship"],
        3,
        any_of!(ClaimsWithOtherCode | ClaimsWithOtherPlan | Cancel | Fails),
    )
}

pub(super) fn restores(mode: Mode, participants: usize) -> Run {
    Run {
        mode,
        participants,
        ..run(&["reserve", "ship"], 3, any_of!(Backup | Restore | Cancel))
    }
}

pub(super) fn restores_with_compensations() -> Run {
    atomic(
        &["reserve", "charge", "ship"],
        3,
        any_of!(Backup | Restore | Refuses | Cancel),
    )
}
