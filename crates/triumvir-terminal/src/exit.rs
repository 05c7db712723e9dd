//! Exit statuses. They are a stable interface: a number never changes its meaning.

use std::process::ExitCode;

/// How the program ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum Exit {
    /// The command succeeded. For a transaction: it is committed.
    Ok = 0,
    /// A bug, or a problem of the machine, such as a full disk.
    Internal = 1,
    /// The command line, a file that it names, or the configuration is wrong. Nothing was done.
    Usage = 2,
    /// The transaction is aborted: nothing of it is or will be applied.
    Aborted = 3,
    /// The outcome is not known yet, or is no longer kept.
    Unknown = 4,
    /// The cluster refused the request. Nothing was applied.
    Refused = 5,
    /// No replica answered in time, or commits could not be held back as asked. Nothing was applied.
    Unreachable = 6,
    /// The result is not the expected one: `demo`, `chaos` or `conformance` found an error, the
    /// transaction to abort is already committed, a participant did not follow the decision, or a
    /// command that this one runs has failed.
    Check = 7,
}

impl Exit {
    /// The number.
    pub fn code(self) -> u8 {
        self as u8
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.code())
    }
}

/// The table of exit statuses, for `--help`.
pub const TABLE: &str = "\
Exit status:
  0  success; for a transaction: committed
  1  internal error, or a process that cannot start or continue
  2  wrong usage or configuration; nothing was done
  3  the transaction is aborted: nothing of it is or will be applied
  4  the outcome is unknown: retry the command with the same transaction id
  5  the cluster refused the request; nothing was applied
  6  no answer from the cluster in time, or the moment for `snapshot`, `backup point` or
     `hold` was too short; nothing was applied
  7  unexpected result: `demo`, `chaos` or `conformance` found an error, the transaction to
     abort is already committed, a participant did not commit or abort as decided, or the
     command that `snapshot` or `hold` runs has failed";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_names_every_status() {
        let all = [
            Exit::Ok,
            Exit::Internal,
            Exit::Usage,
            Exit::Aborted,
            Exit::Unknown,
            Exit::Refused,
            Exit::Unreachable,
            Exit::Check,
        ];
        for exit in all {
            assert!(
                TABLE.contains(&format!("\n  {}  ", exit.code())),
                "{exit:?}"
            );
        }
    }
}
