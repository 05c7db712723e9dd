//! Runs with participants whose commit is their acceptance. A crash stands for a takeover.

use super::{Named, asking, crash, fences, recorded, two};
use crate::Inquiries::{Never, Twice};
use crate::{Bounds, Vote};

/// Lets the participants in `some` accept commit by committing. They are numbered from 1.
fn accepting(some: &[usize], mut bounds: Bounds) -> Bounds {
    for at in some {
        bounds.commit_is_acceptance[at - 1] = true;
    }
    bounds
}

/// Only p1 runs fence rounds, and only p2 crashes, any number of times.
fn overtaken() -> Bounds {
    let mut bounds = asking([Twice, Never], recorded(1));
    bounds.restarts[1] = true;
    bounds
}

pub(super) fn short() -> Vec<Named> {
    let horizon = two(|b| {
        b.open_voted();
        b.eager = true;
        b.horizon = true;
        b.restarts[0] = true;
    });
    vec![
        (
            "commit as acceptance, a crash each",
            accepting(&[1, 2], crash(fences(2, 1, 1, 1))),
        ),
        (
            "commit as acceptance, crashes, ballots to round 2",
            accepting(&[2], overtaken()),
        ),
        (
            "commit as acceptance, crashes, horizon",
            accepting(&[1], horizon),
        ),
    ]
}

pub(super) fn long() -> Vec<Named> {
    let votes = two(|b| {
        b.votes = vec![vec![Vote::Yes, Vote::Read, Vote::No]; 2];
        b.timeouts = true;
        b.restarts.fill(true);
        b.inquiries.fill(Twice);
    });
    vec![
        (
            "commit as acceptance, all votes and timers",
            accepting(&[1, 2], votes),
        ),
        (
            "commit as acceptance, a crash each, ballots to round 2",
            accepting(&[1, 2], crash(recorded(1))),
        ),
        (
            "commit as acceptance, a crash each, a leader change",
            accepting(&[1, 2], crash(fences(2, 1, 2, 1))),
        ),
    ]
}
