//! Idempotency keys. A restored cluster gives the same work the key that the lost one gave it, and other work another.

use sha2::{Digest as _, Sha256};

use super::{Saga, SagaName};
use crate::Rules;

/// Which work a visit is, after a signal that queues or comes in a loop.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Heard {
    /// It stands for the last such signal.
    pub mark: u64,
    /// How many visits of the step have come since.
    pub repeats: u32,
}

impl Saga {
    /// The idempotency key of the current step or compensation: the same for all its attempts, in every version.
    pub fn key(&self, name: &SagaName) -> u128 {
        self.key_of(name, self.path.back)
    }

    /// The key of the current step, or with `undo` that of its compensation.
    pub fn key_of(&self, name: &SagaName, undo: bool) -> u128 {
        let step = self.current().map_or("", |step| &step.name);
        let first = format!("{}/{step}/{undo}/{name}", self.origin());
        match (self.heard(), self.path.current_repeats()) {
            (None, 0) => hash(&first),
            (None, repeats) => hash(&format!("{repeats}#{first}")),
            (Some(Heard { mark, repeats }), _) => hash(&format!("{mark}!{repeats}#{first}")),
        }
    }

    /// What tells it from other sagas that have had its name.
    pub(super) fn origin(&self) -> u64 {
        self.seed.unwrap_or(self.started)
    }

    /// The seed of the children of the current step.
    pub(crate) fn children_seed(&self, rules: Rules, name: &SagaName) -> Option<u64> {
        (!rules.child_keys_by_time()).then(|| self.key(name) as u64)
    }

    /// The seed of its history, whose name says enough.
    pub(crate) fn history_seed(rules: Rules) -> Option<u64> {
        (!rules.history_keys_by_time()).then_some(0)
    }

    /// That of the current visit.
    pub(super) fn heard(&self) -> Option<Heard> {
        if self.path.back {
            return self.path.undoing()?.heard;
        }
        let mark = self.path.visits().next_back()?.heard?.mark;
        let before = self
            .path
            .visits()
            .rfind(|one| Some(one.step) == self.path.position());
        let before = before
            .and_then(|one| one.heard)
            .filter(|one| one.mark == mark);
        let repeats = before.map_or(0, |one| one.repeats.saturating_add(1));
        Some(Heard { mark, repeats })
    }

    /// What stands for the signal `value` of the current plain wait. Its first one has nothing, so that an operator can
    /// send that again after a restore.
    pub(super) fn plain_mark(&self, value: &str) -> Option<u64> {
        let (before, step) = (
            self.heard().map_or(0, |one| one.mark),
            self.path.position()?,
        );
        (self.path.repeats > 0)
            .then(|| hash(&format!("{before}/{step}/{}/{value}", self.path.repeats)) as u64)
    }

    /// The wait that has just ended has taken the signal for which `mark` stands.
    pub(super) fn hear(&mut self, rules: Rules, mark: u64) {
        let wait = self.path.moves.last_mut();
        if let Some(wait) = wait.filter(|_| !rules.keys_ignore_signals()) {
            let mark = mark
                ^ u64::from(if rules.keys_by_visit() {
                    wait.repeats << 8
                } else {
                    0
                });
            wait.heard = Some(Heard { mark, repeats: 0 });
        }
    }
}

/// The first half of SHA-256.
pub fn hash(text: &str) -> u128 {
    let digest = Sha256::digest(text);
    digest
        .iter()
        .take(16)
        .fold(0, |hash, byte| hash << 8 | u128::from(*byte))
}
