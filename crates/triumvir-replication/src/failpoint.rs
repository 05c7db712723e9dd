//! Failpoints are named steps. Tests with real processes use them to kill or stop this replica in
//! the middle of a membership change. Compiled only with the feature `failpoints`. The binary reads
//! the environment variable `FAILPOINTS` at its start; a failpoint that the variable does not name
//! does nothing.
//!
//! A failpoint is configured with the action `return` of the crate `fail` and the word `kill` or
//! `stop`. The process then sends itself SIGKILL or SIGSTOP at that step.

use nix::sys::signal::{Signal, raise};
use openraft::EntryPayload;

use crate::types::{Entry, Membership, StoredMembership};

/// The argument of the action configured for `point`.
fn configured(point: &str) -> Option<String> {
    fail::fail_point!(point, |word| Some(word.unwrap_or_default()));
    None
}

fn reach(point: &str) {
    match configured(point).as_deref() {
        None => {}
        Some("kill") => loop {
            signal(point, Signal::SIGKILL);
        },
        Some("stop") => signal(point, Signal::SIGSTOP),
        Some(word) => panic!("failpoint {point}: {word:?} is neither `kill` nor `stop`"),
    }
}

fn signal(point: &str, signal: Signal) {
    tracing::warn!(point, %signal, "a failpoint signals this process");
    // To this thread. After a signal to the process, it would go on until another thread has taken the signal.
    raise(signal).expect("a process may signal itself");
}

fn is_joint(membership: &Membership) -> bool {
    membership.get_joint_config().len() > 1
}

/// Whether one of these entries starts a change of voters.
pub(crate) fn has_joint(entries: &[Entry]) -> bool {
    entries.iter().any(|entry| match &entry.payload {
        EntryPayload::Membership(membership) => is_joint(membership),
        EntryPayload::Blank | EntryPayload::Normal(_) => false,
    })
}

/// Reached when an entry that starts a change of voters is in the log in memory and submitted to
/// the disk. This replica cannot have sent the entry to a peer yet, because the log is locked.
pub(crate) fn joint_appended() {
    reach("replica::joint-members-appended");
}

/// Reached before a committed joint membership is applied, on the leader and on followers. The
/// leader has not yet proposed the second step of the change.
pub(crate) fn applying(members: &[StoredMembership]) {
    if members.iter().any(|members| is_joint(members.membership())) {
        reach("replica::before-joint-members-applied");
    }
}
