//! What has become of the cancels of many sagas.

use serde::Serialize;
use triumvir_terminal::sagas::{self, number};
use triumvir_wire::sagas::SagaView;

#[derive(Default, Serialize)]
pub(super) struct Cancels {
    /// Those that were not refused, which is the sum of the next five.
    cancelled: u64,
    undoing: u64,
    awaiting_call: u64,
    awaiting_attempt: u64,
    uncertain: u64,
    stuck: u64,
    pub(super) too_late: u64,
}

impl Cancels {
    /// Counts the answer to a cancel.
    pub(super) fn add(&mut self, saga: &SagaView) {
        self.cancelled += 1;
        match saga.state {
            "undone" | "undoing" => self.undoing += 1,
            "stuck" => self.stuck += 1,
            _ if sagas::may_give_up(saga) => self.awaiting_call += 1,
            _ if saga.cancel == Some("accepted") => self.awaiting_attempt += 1,
            _ => self.uncertain += 1,
        }
    }

    pub(super) fn text(&self, remark: &str) -> String {
        let all = self.cancelled + self.too_late;
        let verb = if self.undoing == all {
            "cancelled"
        } else {
            "asked to cancel"
        };
        let groups = [
            (self.undoing, "undone, or being undone"),
            (
                self.awaiting_call,
                "still waiting for the answer of a call; `triumvir saga skip --as refused` gives it up, and loses no compensation",
            ),
            (
                self.awaiting_attempt,
                "to be undone when a worker has ended the current step",
            ),
            (
                self.uncertain,
                "uncertain: a step has begun that may make the cancel too late; for a call that keeps failing and has had no effect, use `triumvir saga skip --as refused`",
            ),
            (
                self.stuck,
                "still stuck; `triumvir saga show` says what to do",
            ),
            (self.too_late, "refused, because it was too late"),
        ];
        let mut text = format!("{verb} {}{remark}", number(all));
        for (count, words) in groups.into_iter().filter(|(count, _)| *count > 0) {
            text += &format!("\n  {count} {words}");
        }
        text
    }
}
