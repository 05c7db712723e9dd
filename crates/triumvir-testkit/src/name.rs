//! Names of the processes of a cluster.

use std::fmt;

/// Comes before the number of a [copy](ProcessName::copy).
const COPY: char = '@';

/// The participant that the process with this name runs.
pub(crate) fn participant_of(process: &str) -> &str {
    process.split(COPY).next().unwrap_or(process)
}

/// Names one process of a cluster, running or not.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum ProcessName {
    /// The coordinator replica with this replica id. Ids start at 1.
    Replica(u64),
    /// The participant with this name.
    Participant(String),
}

impl ProcessName {
    /// The participant `name`.
    pub fn participant(name: impl Into<String>) -> Self {
        Self::Participant(name.into())
    }

    /// A further copy of the participant `name`, whose journal is in a database.
    #[must_use]
    pub fn copy(name: &str, number: u32) -> Self {
        Self::Participant(format!("{name}{COPY}{number}"))
    }

    pub(crate) fn is_replica(&self) -> bool {
        matches!(self, Self::Replica(_))
    }

    /// The name of the process's data folder and of its log file.
    pub(crate) fn file_name(&self) -> String {
        match self {
            Self::Replica(id) => format!("replica-{id}"),
            Self::Participant(name) => format!("participant-{name}"),
        }
    }
}

impl fmt::Display for ProcessName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Replica(id) => write!(f, "replica {id}"),
            Self::Participant(name) => write!(f, "participant {name}"),
        }
    }
}
