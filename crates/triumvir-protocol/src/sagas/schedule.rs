//! Schedules. Only the leader reads their expressions, because replicas can have different rules for time zones.

use std::sync::Arc;

/// How many schedules a cluster may have.
pub const SCHEDULES_MAX: usize = 1000;

/// Starts a saga at each time of a cron expression. It is named like a saga: `KIND/NAME`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Schedule {
    /// The expression.
    pub cron: Arc<str>,
    /// The name of its time zone.
    pub zone: Arc<str>,
    /// The input of its sagas.
    pub input: Arc<str>,
    /// The first time that has no saga yet. `None` after a restore, until the leader has chosen one.
    pub next: Option<u64>,
}
