//! What the code of each release has been seen to do. A plan does not say which of its steps choose the next one.

use super::{Saga, Step};

/// A kind remembers so many lists of steps.
const TRAILS_MAX: usize = 1024;

/// The steps of one list, each as the bit of its position.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Trail {
    /// See [`list_of`].
    pub list: u64,
    /// Those that have let the next step of the list follow.
    pub followed: u32,
    /// Those that have chosen, set a timer or started children.
    pub chosen: u32,
}

/// The trails of one kind, oldest first.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Trails(pub Vec<Trail>);

/// What stands for the names of these steps in the log: their FNV-1a hash.
pub fn list_of<'a>(steps: impl IntoIterator<Item = &'a Step>) -> u64 {
    let bytes = steps
        .into_iter()
        .flat_map(|step| step.name.bytes().chain(*b"/"));
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

pub(super) fn bit(at: usize) -> u32 {
    1_u32.checked_shl(at as u32).unwrap_or_default()
}

impl Trail {
    pub(super) fn has_chosen(self, at: usize) -> bool {
        self.chosen & bit(at) != 0
    }

    /// Whether the step at this position has run, and has never chosen.
    pub(super) fn is_straight(self, at: usize) -> bool {
        self.followed & !self.chosen & bit(at) != 0
    }
}

impl Trails {
    pub(super) fn of(&self, list: u64) -> Trail {
        self.0
            .iter()
            .rfind(|one| one.list == list)
            .copied()
            .unwrap_or_default()
    }

    pub(super) fn have_choices(&self) -> bool {
        self.0.iter().any(|one| one.chosen != 0)
    }

    /// Whether the current step of `saga` has chosen in some saga with the same list.
    pub fn chooses(&self, saga: &Saga) -> bool {
        let at = saga.path.position().filter(|_| !saga.path.back);
        at.is_some_and(|at| self.of(list_of(saga.steps())).has_chosen(at))
    }

    /// A worker with this list has run the step at this position.
    pub(crate) fn note(&mut self, (list, at): (u64, usize), has_chosen: bool) {
        let known = self.0.iter().rposition(|one| one.list == list);
        let index = known.unwrap_or_else(|| {
            self.0.drain(..self.0.len().saturating_sub(TRAILS_MAX - 1));
            self.0.push(Trail {
                list,
                ..Trail::default()
            });
            self.0.len() - 1
        });
        match has_chosen {
            true => self.0[index].chosen |= bit(at),
            false => self.0[index].followed |= bit(at),
        }
    }
}
