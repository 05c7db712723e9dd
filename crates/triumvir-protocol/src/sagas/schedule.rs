//! Schedules. Only the leader reads their expressions, because replicas can have different rules for time zones.

use std::sync::Arc;

use super::{SagaName, Sagas};
use crate::Rules;

/// How many schedules a cluster may have.
pub const SCHEDULES_MAX: usize = 1000;

/// Starts a saga at each time of a cron expression. It is named like a saga: `KIND/NAME`.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Schedule {
    /// The expression.
    pub cron: Arc<str>,
    /// The name of its time zone.
    pub zone: Arc<str>,
    /// The input of its sagas.
    pub input: Arc<str>,
    /// The first time that has no saga yet. `None` after a restore or a pause, until the leader has chosen one.
    pub next: Option<u64>,
    /// Without a policy, its sagas may overlap. Since feature level 12, as all that follow.
    pub overlap: Option<Overlap>,
    /// A time is left out if its saga would start later than this.
    pub catch_up: Option<u64>,
    /// It starts nothing.
    pub paused: bool,
    /// The only one of its sagas that can be open, if that is known.
    pub last: Option<SagaName>,
    /// When it last left out a time.
    pub left_out: Option<u64>,
}

/// What happens to a time while an earlier saga of the schedule is open.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Overlap {
    /// The saga starts.
    Allow,
    /// The time is left out.
    Skip,
    /// The time waits.
    Wait,
}

impl Schedule {
    pub(crate) fn is_exclusive(&self) -> bool {
        matches!(self.overlap, Some(Overlap::Skip | Overlap::Wait))
    }

    /// Whether its policy lets it start no saga now. The names of its sagas are `name`, `@` and a time.
    pub fn is_occupied(&self, rules: Rules, name: &SagaName, sagas: &Sagas) -> bool {
        if !self.is_exclusive() || rules.overlap_ignored() {
            return false;
        }
        if let Some(last) = &self.last {
            return sagas.find(last).is_some_and(|saga| saga.ended.is_none());
        }
        let prefix = format!("{name}@");
        let later = sagas.after(SagaName(prefix.as_str().into()), true);
        let mut own = later.take_while(|(name, _)| name.0.starts_with(&prefix));
        own.any(|(_, saga)| saga.ended.is_none())
    }

    /// Takes over what a declaration does not change. An instance with earlier code must not take a policy back.
    pub(crate) fn succeed(&mut self, rules: Rules, old: &Self) {
        if (&old.cron, &old.zone) == (&self.cron, &self.zone) && !rules.schedule_begins_anew() {
            self.next = old.next.or(self.next);
        }
        if rules.declaration_resets() {
            return;
        }
        if self.overlap.is_none() {
            (self.overlap, self.catch_up) = (old.overlap, self.catch_up.or(old.catch_up));
        }
        (self.paused, self.left_out) = (old.paused, old.left_out);
        self.last = old.last.clone().filter(|_| self.is_exclusive());
        self.next.take_if(|_| old.paused);
    }
}
