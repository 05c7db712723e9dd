//! What the errors of the servers mean. docs/use/contract.md lists those that are retried.

use std::time::Duration;

/// [`Driver::cause`](super::Driver::cause).
pub(crate) type Classify = fn(&(dyn std::error::Error + 'static)) -> Option<Cause>;

/// The error of a driver, without its type.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Cause {
    /// PostgreSQL has sent this SQLSTATE.
    State(String),
    /// MariaDB or MySQL has sent this error number.
    Number(u16),
    /// NOWAIT has refused a lock.
    NoWait,
    /// The connection has failed, or none could be opened.
    Lost,
}

impl Cause {
    /// For an error of PostgreSQL. Its field `routine` tells NOWAIT from a lock timeout.
    #[must_use]
    pub fn postgres(state: &str, routine: Option<&str>) -> Self {
        match state == "55P03" && routine.is_some_and(|it| it != "ProcessInterrupts") {
            true => Self::NoWait,
            false => Self::State(state.to_owned()),
        }
    }

    pub(crate) fn of(error: &anyhow::Error, classify: Classify) -> Option<Self> {
        error.chain().filter_map(classify).last()
    }

    /// Whether the same work may succeed later. Its attempt has taken the time `spent`.
    pub(crate) fn is_transient(&self, spent: Duration) -> bool {
        const STATES: [&str; 7] = ["08", "40", "53", "55P03", "57P01", "57P02", "57P03"];
        // MariaDB and MySQL lack disk, memory, connections, locks or transactions, as in PostgreSQL's class 53.
        const EXHAUSTED: [u16; 9] = [1021, 1037, 1041, 1114, 1135, 1203, 1206, 1226, 1637];
        match self {
            // A wrong number of parameters is a "protocol violation".
            Self::State(state) => state != "08P01" && STATES.iter().any(|it| state.starts_with(it)),
            // MariaDB has this number for NOWAIT, too. No lock timeout is shorter than a second.
            Self::Number(1205) => spent >= Duration::from_secs(1),
            Self::Number(number) => {
                matches!(
                    number,
                    1020 | 1040 | 1053 | 1213 | 1402 | 1613 | 1614 | 1927 | 4031
                ) || EXHAUSTED.contains(number)
            }
            Self::NoWait => false,
            Self::Lost => true,
        }
    }

    /// Whether no rollback to a savepoint cures it: the snapshot stays, or the whole transaction is gone.
    pub(crate) fn spoils_attempt(&self) -> bool {
        self.is("40001", &[1020, 1213])
    }

    /// Whether the server may be a former primary.
    pub(crate) fn is_read_only(&self) -> bool {
        self.is("25006", &[1290, 1792, 1836])
    }

    pub(crate) fn is_lock_timeout(&self) -> bool {
        self.is("55P03", &[1205])
    }

    pub(crate) fn is_missing_table(&self) -> bool {
        self.is("42P01", &[1146])
    }

    pub(crate) fn is_denied(&self) -> bool {
        self.is("42501", &[1142])
    }

    /// Whether NOT NULL is violated, which is how the insert of a marker refuses its time.
    pub(crate) fn is_null(&self) -> bool {
        self.is("23502", &[1048])
    }

    /// Whether a branch cannot begin because the server has changed, or the connection had an open transaction.
    pub(crate) fn is_wrong_start(&self) -> bool {
        self.is_wrong_value() || self.is("25P02", &[])
    }

    /// Whether a setting has refused its value, which is how the first statements of a branch assert.
    pub(crate) fn is_wrong_value(&self) -> bool {
        self.is("22023", &[1231])
    }

    pub(crate) fn is(&self, state: &str, numbers: &[u16]) -> bool {
        match self {
            Self::State(own) => own == state,
            Self::Number(own) => numbers.contains(own),
            Self::NoWait | Self::Lost => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Proves: the crate retries after the same errors of MariaDB and MySQL as the other packages.
    #[test]
    fn the_shared_errors_are_told_apart() {
        let shared: serde_json::Value =
            serde_json::from_str(include_str!("../../../statements.json")).unwrap();
        for (list, is_transient) in [("transient", true), ("final", false)] {
            for number in shared["errors"][list].as_array().unwrap() {
                let cause = Cause::Number(serde_json::from_value(number.clone()).unwrap());
                assert_eq!(cause.is_transient(Duration::ZERO), is_transient, "{number}");
            }
        }
    }
}
