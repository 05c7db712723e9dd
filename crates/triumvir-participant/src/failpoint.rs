//! Failpoints for process tests: they kill or stop this participant, or drop a message, at a chosen
//! step of a transaction.
//!
//! This module exists only with the feature `failpoints`. A point does nothing unless the
//! environment variable `FAILPOINTS` names it; the binary reads that variable when it starts.
//!
//! A point is configured with fail-rs's `return` and one of these words: `kill` and `stop` send
//! SIGKILL or SIGSTOP to this process, `drop` drops the message. For example, `1*off->return(kill)`
//! kills the process when it reaches the point for the second time. The name of a failpoint of the
//! storage makes the disk fail there from now on, as in `return(storage::after-force)`.

use nix::sys::signal::{Signal, raise};
use triumvir_protocol::{Accepted, Answer, Ballot, BranchState, Force, Message, Target};

use crate::network::frames::Envelope;

const BEFORE_ACK: &str = "participant::before-ack-sent";

/// The word that is configured for `point`, if any.
fn configured(point: &str) -> Option<String> {
    fail::fail_point!(point, |word| Some(word.unwrap_or_default()));
    None
}

/// Carries out what is configured for `point`. Returns false if the message must be dropped.
///
/// # Panics
///
/// The point is configured with an unknown word.
pub fn reach(point: &str) -> bool {
    let Some(word) = configured(point) else {
        return true;
    };
    match word.as_str() {
        "kill" => loop {
            signal(point, Signal::SIGKILL);
        },
        "stop" => signal(point, Signal::SIGSTOP),
        "drop" => return false,
        disk if disk.starts_with("storage::") => {
            fail::cfg(disk, "return(5)").expect("the action is valid");
        }
        _ => panic!("failpoint {point}: unknown word {word:?}"),
    }
    true
}

fn signal(point: &str, signal: Signal) {
    tracing::warn!(point, %signal, "a failpoint signals this process");
    // To this thread. After a signal to the process, it would go on until another thread has taken the signal.
    raise(signal).expect("a process may signal itself");
}

/// Called before a record is written to the journal.
pub(crate) fn recording(force: &Force) {
    let Force::Branch(_, branch) = force else {
        return;
    };
    let unpromised = |promised: &Ballot, accepted: &Option<Accepted>| {
        *promised == Ballot::ZERO && accepted.is_none()
    };
    match &branch.state {
        BranchState::Prepared {
            promised, accepted, ..
        } if unpromised(promised, accepted) => {
            reach("participant::before-vote-forced");
        }
        BranchState::PreCommitted { .. } => {
            reach("participant::before-pre-committed-forced");
        }
        BranchState::Committed => {
            reach("participant::before-committed-forced");
        }
        _ => {}
    }
}

/// Whether the participant must do nothing else until `message` has reached its failpoint. An acknowledgement waits for
/// an fsync. Meanwhile that of another participant can decide the commit, which would then be applied before this step.
pub(crate) fn must_not_be_overtaken(message: &Message) -> bool {
    matches!(message, Message::Answer(Answer::Ack { .. }))
        && fail::list().iter().any(|(point, _)| point == BEFORE_ACK)
}

/// Called before messages are sent, when their records are on disk. Removes the messages to be
/// dropped.
pub(crate) fn sending(messages: &mut Vec<(Target, Envelope)>) {
    messages.retain(|(_, (_, _, message))| {
        let point = match message {
            Message::Answer(Answer::Yes { .. }) => "participant::before-vote-sent",
            Message::Answer(Answer::Ack { .. }) => BEFORE_ACK,
            Message::Answer(Answer::Committed { .. }) => "participant::before-committed-sent",
            Message::Visible => "participant::before-visible-sent",
            Message::Inquiry(_) => "participant::before-inquiry-sent",
            _ => return true,
        };
        reach(point)
    });
}
