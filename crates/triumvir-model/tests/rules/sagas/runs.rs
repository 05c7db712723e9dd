//! The runs. Each has a few kinds of disturbances, in every order and at every moment.

use std::sync::Arc;

use triumvir_protocol::sagas::{Claimant, Plan, Policy, Step, StepKind};
use triumvir_protocol::{Mode, Rules};

use super::clients::WAIT;
use super::run::{DAY, Event, LEASE, Run, Slow};

macro_rules! any_of {
    ($($event:ident)|*) => {
        |event| matches!(event, $(Event::$event { .. })|*)
    };
}

fn step(name: &str) -> Step {
    let kind = match name {
        "charge" | "pay" => StepKind::Call,
        "book" | "file" => StepKind::Local,
        WAIT => StepKind::Wait,
        _ => StepKind::Step,
    };
    Step {
        undo: ["reserve", "charge", "pack", "book"].contains(&name),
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
            ..Plan::default()
        }),
        offered: None,
        outdated: None,
        declared: Vec::new(),
        by: None,
        refusal_unmarked: false,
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

/// Workers declare their plans, have leases, and give a step up after so many `attempts`.
fn with_terms(attempts: Option<u32>, run: Run) -> Run {
    let by = Some(Claimant {
        ahead: 0,
        deployed: None,
        worker: "w".into(),
        lease: Some(LEASE),
        policy: Policy {
            attempts,
            ..Policy::default()
        },
    });
    Run { by, ..run }
}

/// The run's plan after `change`.
fn changed(run: &Run, change: impl FnOnce(&mut Plan)) -> Option<Arc<Plan>> {
    let mut plan = Plan::clone(&run.plan);
    change(&mut plan);
    Some(plan.into())
}

pub(super) fn leases() -> Run {
    with_terms(
        Some(2),
        run(
            &["reserve"],
            2,
            any_of!(LeaseLapses | LeaderChanges | Cancel),
        ),
    )
}

pub(super) fn blocked_renewals() -> Run {
    with_terms(None, overload(Slow::Renewal))
}

pub(super) fn given_up(steps: &[&str]) -> Run {
    let allows: fn(&Event) -> bool =
        any_of!(Fails | FailsForGood | LeaseLapses | AttemptTimesOut | Cancel);
    with_terms(Some(2), atomic(steps, 3, allows))
}

pub(super) fn impatient_operators() -> Run {
    let allows: fn(&Event) -> bool = any_of!(LeaseLapses | OperatorRetries);
    with_terms(Some(1), atomic(&["charge", "ship"], 3, allows))
}

pub(super) fn local_steps() -> Run {
    let allows: fn(&Event) -> bool =
        any_of!(Fails | FailsForGood | LeaseLapses | Refuses | Cancel | DayPasses);
    with_terms(Some(2), atomic(&["book", "file"], 3, allows))
}

pub(super) fn skipped_local_steps() -> Run {
    let allows: fn(&Event) -> bool =
        any_of!(FailsForGood | LeaseLapses | AttemptTimesOut | OperatorDoesTheStep);
    with_terms(None, atomic(&["book", "file"], 3, allows))
}

pub(super) fn restored_local_steps() -> Run {
    with_terms(
        None,
        atomic(&["book", "file"], 3, any_of!(Backup | Restore | Cancel)),
    )
}

/// The step `check` is new, and so is this version.
pub(super) fn rolling_deploy(version: u32) -> Run {
    let allows: fn(&Event) -> bool = any_of!(ClaimsWithOutdatedPlan | LeaderChanges | Cancel);
    let mut run = with_terms(None, atomic(&["reserve", "check", "ship"], 3, allows));
    run.outdated = changed(&run, |plan| drop(plan.steps.remove(1)));
    Arc::make_mut(&mut run.plan).version = version;
    run
}

pub(super) fn late_compensations() -> Run {
    let mut run = with_terms(
        None,
        atomic(&["reserve", "charge", "ship"], 2, any_of!(Refuses | Cancel)),
    );
    run.offered = changed(&run, |plan| {
        plan.steps.iter_mut().for_each(|step| step.undo = false)
    });
    run
}

/// The saga's plan is from before `ship` was the pivot.
pub(super) fn late_pivots() -> Run {
    let mut run = with_terms(
        None,
        atomic(&["reserve", "ship", "mail"], 2, any_of!(Refuses | Cancel)),
    );
    run.offered = changed(&run, |plan| plan.steps[1].pivot = false);
    run
}

/// The first worker knows only the names of the steps.
pub(super) fn services() -> Run {
    let allows: fn(&Event) -> bool = any_of!(Signal | Refuses | Cancel | Fails);
    let mut run = with_terms(
        Some(1),
        atomic(&["charge", WAIT, "ship", "mail"], 3, allows),
    );
    run.offered = changed(&run, |plan| {
        for step in &mut plan.steps {
            *step = Step::new(&step.name, StepKind::Elsewhere);
        }
    });
    run
}

/// The plan of a service that runs only its `own` steps.
fn service(version: u32, steps: &[&str], own: &[&str]) -> Plan {
    let steps = steps.iter().map(|name| match own.contains(name) {
        true => step(name),
        false => Step::new(name, StepKind::Elsewhere),
    });
    Plan {
        steps: steps.collect(),
        version,
        ..Plan::default()
    }
}

/// One service has added `check`. The other one raises its version twice, and knows that step only the second time.
pub(super) fn services_that_deploy_apart() -> Run {
    let (all, own) = (["reserve", "check", "ship"], ["reserve", "ship"]);
    let mut run = with_terms(
        None,
        atomic(&all, 2, any_of!(ClaimsWithOutdatedPlan | Cancel)),
    );
    run.declared = vec![service(2, &all, &["check"]).into()];
    run.outdated = Some(service(3, &own, &own).into());
    run.offered = Some(service(4, &all, &own).into());
    run
}

/// One service has retired `check`, which the other one still lists.
pub(super) fn retired_steps() -> Run {
    let steps = ["reserve", "ship"];
    let mut run = with_terms(None, atomic(&steps, 2, any_of!(Refuses | Cancel)));
    let mut owner = service(1, &steps, &["reserve"]);
    owner.retired.push(step("check"));
    run.declared = vec![owner.into()];
    run.offered = Some(service(1, &["reserve", "check", "ship"], &["ship"]).into());
    run
}

/// One service has the time limit, and the other one a higher version.
pub(super) fn shared_time_limit() -> Run {
    let (steps, mut run) = (["charge", "ship", "mail"], with_terms(None, time_limit()));
    let mut limited = service(1, &steps, &["charge"]);
    limited.within = run.plan.within;
    run.declared = vec![limited.into()];
    run.offered = Some(service(2, &steps, &["ship", "mail"]).into());
    run
}

/// The version before had a compensation for `check`.
pub(super) fn removed_compensations() -> Run {
    let mut run = with_terms(
        None,
        atomic(&["reserve", "check", "ship"], 2, any_of!(Refuses | Cancel)),
    );
    run.declared
        .extend(changed(&run, |plan| plan.steps[1].undo = true));
    Arc::make_mut(&mut run.plan).version = 1;
    run
}

pub(super) fn misspelt_signals() -> Run {
    with_terms(
        None,
        atomic(&["reserve", WAIT], 2, any_of!(Signal | MisspeltSignal)),
    )
}

pub(super) fn terminations() -> Run {
    with_terms(
        None,
        run(&["reserve", "ship"], 2, any_of!(Terminate | LeaderChanges)),
    )
}
