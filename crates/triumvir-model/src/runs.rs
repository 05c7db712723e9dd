//! The runs that `cargo xtask model` executes, each with its name and bounds. No protocol rule is
//! switched off in them.

mod acceptances;

use triumvir_protocol::{Mode, Rules};

use crate::Inquiries::{AnyTime, BeforeFence, Never, Twice};
use crate::{Bounds, ClientCall, Content, Inquiries, Vote};

/// The name and bounds of a run.
pub type Named = (&'static str, Bounds);

fn two(with: impl FnOnce(&mut Bounds)) -> Bounds {
    of(2, with)
}

fn of(participants: u32, with: impl FnOnce(&mut Bounds)) -> Bounds {
    let mut bounds = Bounds::new(Rules::default(), participants);
    bounds.inquiries.fill(Never);
    bounds.conditions = true;
    bounds.memories = true;
    with(&mut bounds);
    bounds
}

/// Two contents under one transaction id. The first content is in three-phase mode, with the
/// participants `first`. The second content is in `mode`, with the participants `second`.
fn contents(mode: Mode, first: &[u32], second: &[u32]) -> Bounds {
    let participants = first.iter().chain(second).max();
    of(
        *participants.expect("a list of participants is not empty"),
        |b| {
            b.contents = vec![
                Content::text(b.rules, Mode::ThreePhase, first, "x"),
                Content::text(b.rules, mode, second, "x"),
            ];
            b.client_calls.push(ClientCall::Commit(1));
        },
    )
}

/// Like [`contents`], with two leaders that both receive both commit calls. The first `inquiries`
/// participants may run fence rounds.
fn contested(inquiries: usize, mode: Mode, first: &[u32], second: &[u32]) -> Bounds {
    let mut bounds = contents(mode, first, second);
    bounds.eager = true;
    bounds.inquiries[..inquiries].fill(Twice);
    bounds.leaders = 2;
    bounds.called_leaders = 2;
    bounds
}

/// An opening after which p1 has prepared the first content, and the second leader has started the
/// transaction with the second content.
fn prepared_at_one() -> Vec<String> {
    let steps = [
        "n1 is activated",
        "a client asks n1: commit a",
        "p1 receives n -> p1: CAN-COMMIT with work a",
        "p1 has prepared: Yes",
        "n2 is activated",
        "a client asks n2: commit b",
    ];
    steps.map(String::from).to_vec()
}

/// A run that starts when all participants have voted YES. The first `inquiries` participants can
/// run fence rounds. The run has `leaders` leaders, which are activated one after another.
fn fences(participants: u32, inquiries: usize, leaders: usize, rounds: u32) -> Bounds {
    of(participants, |b| {
        b.open_voted();
        b.eager = true;
        b.inquiries[..inquiries].fill(Twice);
        b.leaders = leaders;
        b.rounds = rounds;
    })
}

/// A run that starts when the pre-commit record is in the log and the first leader has applied it.
/// The run has `leaders` leaders, and ballots up to round 2.
fn recorded(leaders: usize) -> Bounds {
    let mut bounds = fences(2, 2, leaders, 2);
    let steps = [
        "n1 receives p1 -> n: YES a",
        "n1 receives p2 -> n: YES a",
        "the log appends PRE-COMMIT a voters [p1, p2]",
    ];
    bounds.opening.extend(steps.map(String::from));
    bounds
}

/// Sets when the inquire timers of the two participants can fire.
fn asking(timers: [Inquiries; 2], bounds: Bounds) -> Bounds {
    let inquiries = timers.to_vec();
    Bounds {
        inquiries,
        ..bounds
    }
}

/// Allows one crash of each participant.
fn crash(bounds: Bounds) -> Bounds {
    let all: Vec<_> = (1..=bounds.votes.len()).collect();
    crash_at(&all, bounds)
}

/// Allows one crash of each participant in `some`. Participants are numbered from 1.
fn crash_at(some: &[usize], bounds: Bounds) -> Bounds {
    let restarts = (1..=bounds.votes.len()).map(|at| some.contains(&at));
    Bounds {
        restarts: restarts.collect(),
        restarts_max: Some(1),
        ..bounds
    }
}

/// A run with a leader change in which work and vote timers can fire.
fn timers(inquiries: [Inquiries; 2]) -> Bounds {
    let bounds = two(|b| {
        b.timeouts = true;
        b.leaders = 2;
    });
    asking(inquiries, bounds)
}

/// The short runs. The checker visits all their states within minutes.
pub fn short() -> Vec<Named> {
    let mut runs = without_fences();
    runs.extend(horizons());
    runs.extend(restores());
    runs.extend(with_fences());
    runs.extend(pairs());
    runs.extend(acceptances::short());
    runs
}

/// Runs in which the horizon passes the transaction, each combined with one other event.
fn horizons() -> Vec<Named> {
    let horizon = |with: fn(&mut Bounds)| {
        two(|b| {
            b.horizon = true;
            with(b);
        })
    };
    let voted = horizon(|b| {
        b.leaders = 2;
        b.eager = true;
        b.open_voted();
    });
    let contents = |mode, second: &[u32]| Bounds {
        horizon: true,
        ..contents(mode, &[1, 2], second)
    };
    let reader = horizon(|b| {
        b.votes[1] = vec![Vote::Read];
        b.inquiries.fill(Twice);
    });
    vec![
        (
            "horizon, a leader change, a crash each",
            crash(voted.clone()),
        ),
        (
            "horizon, a leader change, polls",
            asking([Twice, Never], voted),
        ),
        ("horizon, a crash each", crash(horizon(|_| {}))),
        ("horizon, both modes", contents(Mode::TwoPhase, &[1, 2])),
        (
            "horizon, overlapping lists",
            contents(Mode::ThreePhase, &[2]),
        ),
        ("horizon, a READ voter", reader),
    ]
}

/// Runs in which all replicas are lost, and the cluster is restored from any earlier state.
fn restores() -> Vec<Named> {
    let restore = |with: fn(&mut Bounds)| {
        let mut bounds = fences(2, 1, 2, 1);
        bounds.restore = true;
        bounds.called_leaders = 2;
        with(&mut bounds);
        bounds
    };
    let two_phases = restore(|b| {
        b.contents = vec![Content::text(b.rules, Mode::TwoPhase, &[1, 2], "x")];
        b.client_calls.push(ClientCall::Abort);
    });
    let reader = restore(|b| {
        b.votes[1] = vec![Vote::Read];
        b.opening[5] = "p2 has prepared: Read".into();
    });
    vec![
        ("a restore", restore(|_| {})),
        (
            "a restore, a crash each",
            crash(restore(|b| b.inquiries.fill(Never))),
        ),
        ("a restore, two phases", two_phases),
        ("a restore, a READ voter", reader),
    ]
}

/// Runs that combine two features which no other run combines.
fn pairs() -> Vec<Named> {
    let three_phase = Mode::ThreePhase;
    // In these two runs, both contents have the same mode. Their lists of participants are equal in
    // the first run, and have no participant in common in the second.
    let mut equal = contested(0, three_phase, &[1, 2], &[1, 2]);
    equal.contents[1] = Content::text(equal.rules, three_phase, &[1, 2], "y");
    let disjoint = contested(0, three_phase, &[1], &[2]);
    let late = two(|b| {
        b.lag = true;
        b.leaders = 2;
        b.timeouts = true;
    });
    let client = |call| {
        two(|b| {
            b.open_voted();
            b.eager = true;
            b.leaders = 2;
            b.called_leaders = 2;
            b.client_calls.push(call);
        })
    };
    let mut reader = fences(2, 2, 2, 2);
    reader.votes[1] = vec![Vote::Read];
    reader.opening[5] = "p2 has prepared: Read".into();
    vec![
        ("equal lists, two leaders", equal),
        ("disjoint lists, two leaders", disjoint),
        (
            "lists that share one participant, two leaders",
            contested(0, three_phase, &[1, 2], &[2, 3]),
        ),
        (
            "late application, inquiries, timeouts",
            asking([Twice, Never], late),
        ),
        (
            "two leaders asked for the outcome",
            client(ClientCall::Outcome),
        ),
        (
            "two leaders asked to decide",
            client(ClientCall::OutcomeOrAbort),
        ),
        ("two leaders asked to abort", client(ClientCall::Abort)),
        ("a READ voter, ballots to round 2", reader),
    ]
}

fn without_fences() -> Vec<Named> {
    let votes = two(|b| {
        b.votes = vec![vec![Vote::Yes, Vote::Read, Vote::No]; 2];
        b.timeouts = true;
        b.restarts.fill(true);
        b.slow = true;
        b.lag = true;
        b.client_calls.extend([
            ClientCall::Outcome,
            ClientCall::OutcomeOrAbort,
            ClientCall::Abort,
        ]);
    });
    let epochs = two(|b| {
        b.leaders = 2;
        b.timeouts = true;
        b.epochs = true;
    });
    let leaders = two(|b| {
        b.leaders = 3;
        b.timeouts = true;
        b.restarts.fill(true);
    });
    let two_phases = two(|b| {
        b.contents = vec![Content::text(b.rules, Mode::TwoPhase, &[1, 2], "x")];
        b.inquiries.fill(AnyTime);
        b.leaders = 2;
        b.timeouts = true;
        b.restarts.fill(true);
    });
    let (two_phase, three_phase) = (Mode::TwoPhase, Mode::ThreePhase);
    vec![
        ("votes", votes),
        ("horizon", two(|b| b.horizon = true)),
        ("both modes", contents(two_phase, &[1, 2], &[1, 2])),
        ("overlapping lists", contents(three_phase, &[1, 2], &[2])),
        ("disjoint lists", contents(three_phase, &[1], &[2])),
        (
            "lists that share one participant",
            contents(three_phase, &[1, 2], &[2, 3]),
        ),
        ("epochs", epochs),
        ("two leader changes", leaders),
        ("two phases alone", two_phases),
        ("three participants", of(3, |b| b.restarts.fill(true))),
    ]
}

fn with_fences() -> Vec<Named> {
    let all = two(|b| {
        b.votes = vec![vec![Vote::Yes, Vote::Read, Vote::No]; 2];
        b.timeouts = true;
        b.restarts.fill(true);
        b.inquiries.fill(AnyTime);
    });
    let slow = Bounds {
        slow: true,
        ..crash(fences(2, 2, 1, 1))
    };
    let mut modes = contested(1, Mode::TwoPhase, &[1, 2], &[1, 2]);
    modes.opening = prepared_at_one();
    let lists = contested(1, Mode::ThreePhase, &[1, 2], &[2]);
    let mut reader = fences(3, 2, 2, 1);
    reader.votes[2] = vec![Vote::Read];
    reader.opening[7] = "p3 has prepared: Read".into();
    vec![
        ("fence rounds", all),
        (
            "fence rounds, slow resources, a crash each",
            asking([AnyTime, AnyTime], slow),
        ),
        ("fence rounds and all timers", timers([AnyTime, Never])),
        ("fence rounds, both modes", modes),
        ("fence rounds, overlapping lists", lists),
        (
            "fence rounds, a leader change",
            asking([BeforeFence, BeforeFence], fences(2, 2, 2, 1)),
        ),
        ("fence rounds, two leader changes", fences(2, 2, 3, 1)),
        (
            "two leader changes, inquiries at any moment at p1",
            asking([BeforeFence, Twice], fences(2, 2, 3, 1)),
        ),
        ("ballots to round 2", fences(2, 2, 1, 2)),
        ("ballots to round 2, a leader change", recorded(2)),
        (
            "three participants, two run fence rounds",
            fences(3, 2, 1, 1),
        ),
        (
            "three participants, one runs fence rounds, a leader change",
            fences(3, 1, 2, 1),
        ),
        (
            "three participants, one runs fence rounds, ballots to round 2",
            fences(3, 1, 1, 2),
        ),
        (
            "three participants, one READ, two run fence rounds, a leader change",
            reader,
        ),
    ]
}

/// The long runs. Some of them do not finish within ten minutes on two cores.
pub fn long() -> Vec<Named> {
    let modes = contested(1, Mode::TwoPhase, &[1, 2], &[1, 2]);
    let horizon = two(|b| b.horizon = true);
    let mut runs = vec![
        ("horizon, polls", asking([Twice, Never], horizon)),
        (
            "all timers at both participants",
            timers([AnyTime, AnyTime]),
        ),
        ("both modes from the beginning", modes),
        (
            "a leader change, a crash each, fence rounds",
            crash(fences(2, 2, 2, 1)),
        ),
        (
            "two leader changes, a crash each, fence rounds",
            crash(fences(2, 2, 3, 1)),
        ),
        (
            "two leader changes, inquiries at any moment",
            asking([BeforeFence, BeforeFence], fences(2, 2, 3, 1)),
        ),
        (
            "ballots to round 2, inquiries at any moment",
            asking([BeforeFence, BeforeFence], fences(2, 2, 1, 2)),
        ),
        (
            "a leader change from the votes on, ballots to round 2",
            fences(2, 2, 2, 2),
        ),
        ("two leader changes, ballots to round 2", recorded(3)),
        (
            "two leader changes, ballots to round 2, inquiries at p1",
            asking([Twice, Never], recorded(3)),
        ),
        (
            "a leader change, a crash each, ballots to round 2",
            crash(recorded(2)),
        ),
    ];
    runs.extend(long_of_three());
    runs.extend(acceptances::long());
    runs
}

/// The long runs with three participants.
fn long_of_three() -> Vec<Named> {
    vec![
        (
            "three participants, all run fence rounds",
            fences(3, 3, 1, 1),
        ),
        (
            "three participants, one runs fence rounds, two leader changes",
            fences(3, 1, 3, 1),
        ),
        (
            "three participants, one runs fence rounds, a leader change, a crash each",
            crash(fences(3, 1, 2, 1)),
        ),
        (
            "three participants, two run fence rounds, a leader change",
            fences(3, 2, 2, 1),
        ),
        (
            "three participants, two run fence rounds, a crash each",
            crash(fences(3, 2, 1, 1)),
        ),
        (
            "three participants, two run fence rounds, a leader change, a crash of p3",
            crash_at(&[3], fences(3, 2, 2, 1)),
        ),
        (
            "three participants, all run fence rounds, a crash of p1",
            crash_at(&[1], fences(3, 3, 1, 1)),
        ),
        (
            "three participants, two run fence rounds, ballots to round 2",
            fences(3, 2, 1, 2),
        ),
        (
            "three participants, lists that share one, one runs fence rounds",
            contested(1, Mode::ThreePhase, &[1, 2], &[2, 3]),
        ),
        (
            "three participants, all run fence rounds, a crash of p1 and of p2",
            crash_at(&[1, 2], fences(3, 3, 1, 1)),
        ),
        (
            "three participants, two run fence rounds, a leader change, a crash each",
            crash(fences(3, 2, 2, 1)),
        ),
        (
            "three participants, two run fence rounds, two leader changes",
            fences(3, 2, 3, 1),
        ),
        (
            "three participants, all run fence rounds, a crash each",
            crash(fences(3, 3, 1, 1)),
        ),
        (
            "three participants, all run fence rounds, a leader change",
            fences(3, 3, 2, 1),
        ),
    ]
}
