//! Failpoints: process tests kill or stop this replica, or drop a message, at a chosen step of a
//! transaction. The module exists only with the feature `failpoints`. The binary reads the active
//! failpoints from the variable `FAILPOINTS` when it starts.
//!
//! A failpoint's action is fail-rs's `return` with one of these words: `kill` and `stop` send SIGKILL or
//! SIGSTOP to this process; `drop` drops a message, and `drop NAME` only if it is to or from that
//! participant. For example, `1*off->return(kill)` kills the process when it reaches the failpoint for
//! the second time.

use nix::sys::signal::{Signal, raise};
use triumvir_protocol::{
    Answer, CoordinatorOutputs, Decision, Message, Milestone, Record, Request,
};

use crate::state::view::Directory;

/// The action configured for `point`, if any.
fn action(point: &str) -> Option<String> {
    fail::fail_point!(point, |word| Some(word.unwrap_or_default()));
    None
}

/// Whether the tests of a package want the adapters to vote. Unlike `FAILPOINTS`, this variable reaches the replicas of
/// `triumvir dev`.
pub(crate) fn withholds_offers() -> bool {
    std::env::var_os("WITHHOLD_OFFERS").is_some()
}

/// Whether the step at `point` is left out.
pub(crate) fn skips(point: &str) -> bool {
    action(point).is_some_and(|word| word == "skip")
}

/// Carries out the action of `point`, a failpoint at which there is no message to drop.
pub(crate) fn reach(point: &str) {
    lets_pass(point, None);
}

/// Carries out the action of `point` for a message to or from `participant`. Returns false if the
/// message must be dropped.
fn lets_pass(point: &str, participant: Option<&str>) -> bool {
    let Some(word) = action(point) else {
        return true;
    };
    match word.split_once(' ') {
        None if word == "kill" => end(point),
        None if word == "stop" => {
            signal(point, Signal::SIGSTOP);
            true
        }
        None if word == "drop" => participant.is_none(),
        Some(("drop", name)) => participant != Some(name),
        _ => panic!("failpoint {point}: unknown action {word:?}"),
    }
}

/// Kills this process.
fn end(point: &str) -> ! {
    loop {
        signal(point, Signal::SIGKILL);
    }
}

fn signal(point: &str, signal: Signal) {
    tracing::warn!(point, %signal, "a failpoint signals this process");
    // To this thread. After a signal to the process, it would go on until another thread has taken the signal.
    raise(signal).expect("a process may signal itself");
}

/// The coordinator has returned `out`, and nothing of it is carried out yet. Removes the requests that a
/// failpoint drops.
pub(crate) fn conducted(out: &mut CoordinatorOutputs, directory: &Directory) {
    for (_, milestone) in &out.milestones {
        match milestone {
            Milestone::Voted(..) => reach("leader::after-vote"),
            Milestone::Prepared => reach("leader::after-all-votes"),
            Milestone::Decided(Decision::Commit, _) => reach("leader::after-decision"),
            _ => {}
        }
    }
    if out
        .propose
        .iter()
        .any(|record| matches!(record, Record::End { .. }))
    {
        reach("leader::before-end");
    }
    out.send.retain(|(to, _, _, request)| {
        let point = match request {
            Request::CanCommit { .. } => "leader::before-can-commit",
            Request::Accept {
                value: Decision::Commit,
                ..
            } => "leader::before-pre-commit",
            Request::DoCommit => "leader::before-do-commit",
            _ => return true,
        };
        lets_pass(point, Some(&directory.name(*to)))
    });
}

/// A participant's message has arrived and is not handled yet. Returns false if the message must be
/// dropped.
pub(crate) fn accepts(participant: &str, message: &Message) -> bool {
    let Message::Answer(answer) = message else {
        return true;
    };
    let point = match answer {
        Answer::Yes { .. } | Answer::Read { .. } | Answer::No { .. } => "leader::on-vote",
        Answer::Ack { .. } => "leader::on-ack",
        Answer::Committed { .. } => "leader::on-committed",
        _ => return true,
    };
    lets_pass(point, Some(participant))
}

/// Records were handed to Raft.
pub(crate) fn proposed(records: &[Record]) {
    if records
        .iter()
        .any(|record| matches!(record, Record::PreCommit { .. }))
    {
        reach("leader::after-proposal");
    }
}

/// A committed record is about to be applied here, at the leader or a follower.
pub(crate) fn applying(record: &Record) {
    if matches!(record, Record::PreCommit { .. }) {
        reach("replica::before-pre-commit-applied");
    }
}
