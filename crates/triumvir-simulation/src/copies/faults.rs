//! What goes wrong with copies. Each fault waits for a statement, because few other moments matter.

use std::ops::Range;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::server::Statement;
use crate::faults::has_outbox;

/// The maximum number of faults of copies in one simulation.
pub(crate) const FAULTS_MAX: usize = 6;

/// What happens to the copy that has just sent a statement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// It is killed, and starts again at the end.
    Kill,
    /// It does not run. Afterwards it does not learn at once whether it still has the lock.
    Pause,
    /// Nothing arrives between it and the server.
    Cut,
    /// Nothing arrives on the connection with the lock. The others work.
    SilentLock,
    /// The answer to the statement is lost.
    LostAnswer,
    /// The server ends all sessions.
    Restart,
    /// The synchronous standby gets nothing, so commits are visible and not durable.
    SlowStandby,
    /// Nothing arrives between it and the replicas and peers.
    Isolation,
}

/// Some count twice, because only they lead to former holders that go on, and to commits that are not durable.
const KINDS: [Kind; 10] = [
    Kind::Kill,
    Kind::Pause,
    Kind::Pause,
    Kind::Cut,
    Kind::SilentLock,
    Kind::LostAnswer,
    Kind::Restart,
    Kind::SlowStandby,
    Kind::SlowStandby,
    Kind::Isolation,
];

/// A fault.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fault {
    pub(super) kind: Kind,
    /// It hits the first such statement between `from` and `to`.
    statement: Statement,
    from: Duration,
    to: Duration,
    pub(super) lasts: Duration,
    /// Whether the statement arrives only at the end of the fault.
    pub(super) is_late: bool,
    /// Whether the copy loses the connection, while the statement is still on its way.
    pub(super) resets: bool,
}

impl Fault {
    pub(super) fn hits(&self, statement: Statement, now: Duration) -> bool {
        self.statement == statement && (self.from..self.to).contains(&now)
    }
}

/// The faults of a simulation whose clients send in this `time`, for the copied participant in this `place`.
pub(crate) fn plan(seed: u64, place: usize, time: Range<Duration>) -> Vec<Fault> {
    let mut random = StdRng::seed_from_u64(seed.rotate_left(32) ^ place as u64);
    let statements = match has_outbox(seed) {
        true => [Statement::Write, Statement::Read, Statement::Change],
        false => [Statement::Write, Statement::Prepare, Statement::Commit],
    };
    let faults = (0..random.random_range(3..=FAULTS_MAX)).map(|_| {
        let longest = [300, 1500, 4000][random.random_range(0..3)];
        let kind = KINDS[random.random_range(0..KINDS.len())];
        Fault {
            kind,
            statement: statements[random.random_range(0..statements.len())],
            from: time.start + (time.end - time.start).mul_f64(random.random_range(0.0..0.7)),
            to: time.end,
            lasts: Duration::from_millis(random.random_range(0..longest)),
            is_late: random.random_bool(0.4),
            resets: random.random_bool(if kind == Kind::SlowStandby { 0.8 } else { 0.3 }),
        }
    });
    faults.collect()
}
