//! A cancel undoes its saga, or is known to have come too late. This is rule S37.

use super::{ChildState, Declared, Move, Refusal, Saga, StepKind};
use crate::Rules;

/// What has become of the last cancel.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Cancel {
    /// The saga is undone, unless [that is uncertain](Saga::is_cancel_uncertain).
    Accepted,
    /// It was refused, or a step that had begun has taken the saga past its pivot.
    TooLate,
}

impl Saga {
    pub(crate) fn cancel(&mut self, rules: Rules) -> Result<(), Refusal> {
        let answer = if self.ended.is_some() && !self.path.back {
            Err(Refusal::Ended)
        } else if self.is_past_pivot() && !rules.undo_after_pivot() {
            Err(Refusal::NoWayBack)
        } else if rules.deploys && self.cause.is_none() && self.is_in_pivot_call() {
            Err(Refusal::CancelTooLate)
        } else {
            self.cause.get_or_insert_with(|| "cancelled".into());
            Ok(())
        };
        if rules.deploys {
            self.cancel = Some(answer.map_or(Cancel::TooLate, |()| Cancel::Accepted));
        }
        answer
    }

    /// It has passed its pivot, so nothing undoes it any more.
    pub(super) fn drop_cause(&mut self, rules: Rules) {
        self.cause = None;
        if !rules.late_cancel_unreported() {
            self.cancel = self.cancel.map(|_| Cancel::TooLate);
        }
    }

    /// Whether the answer of a call decides alone how it ends. That is not known of a last call, which may choose another step.
    fn is_in_pivot_call(&self) -> bool {
        let is_it = self
            .current()
            .is_some_and(|step| step.kind == StepKind::Call && step.pivot);
        is_it && self.step.called.is_some() && !self.restored
    }

    /// Whether an accepted cancel can still fail: for a step that has begun, or for a child that may have passed its pivot.
    #[doc(hidden)]
    pub fn is_cancel_uncertain(&self) -> bool {
        let mut begun = self.current().into_iter().chain(self.reached());
        let mut children = self.family.children.iter().map(|child| child.state);
        let is_in_doubt = !self.path.back && begun.any(|step| step.pivot || !step.undo)
            || children.any(|state| !matches!(state, ChildState::Finished | ChildState::Undone));
        self.cancel == Some(Cancel::Accepted) && self.ended.is_none() && is_in_doubt
    }

    /// Whether its next attempt only finds out if a local step must be compensated.
    pub(crate) fn is_closing(&self) -> bool {
        self.step.given_up.is_some() && self.cause.is_some()
    }

    fn compensates(&self, rules: Rules, declared: &Declared, visit: &Move) -> bool {
        self.steps()
            .get(visit.step)
            .is_some_and(|step| declared.has_undo(rules, step))
    }

    /// Whether it was cancelled before its last step ended, and can compensate that step.
    pub(super) fn undoes_last(&self, rules: Rules, declared: &Declared) -> bool {
        self.cancel == Some(Cancel::Accepted)
            && !self.is_past_marked_pivot()
            && !rules.last_step_beats_cancel()
            && self
                .path
                .visits()
                .next_back()
                .is_some_and(|last| self.compensates(rules, declared, last))
    }

    /// Whether it is cancelled in a call whose answer makes no difference, because there is nothing to compensate.
    pub(super) fn only_stops(&self, rules: Rules, declared: &Declared) -> bool {
        self.cancel == Some(Cancel::Accepted)
            && self.family.children.is_empty()
            && self
                .current()
                .is_some_and(|step| step.kind == StepKind::Call && !declared.has_undo(rules, step))
            && !self
                .path
                .visits()
                .any(|one| self.compensates(rules, declared, one))
    }
}
