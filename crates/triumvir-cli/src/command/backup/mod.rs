//! `triumvir backup`: saves the state of the cluster, and makes a new cluster of it after a loss. Also marks moments for
//! the backups of databases.

mod archive;
mod earlier;
pub(crate) mod inspect;
pub(crate) mod point;
pub(crate) mod restore;
pub(crate) mod save;
pub(crate) mod undecided;

use std::io::Read as _;
use std::path::Path;

use triumvir_replica::recovery::{LastState, RecoveryError};

use crate::failure::Failure;

/// Reads the data folder of a stopped replica, or a file of `triumvir backup save`. `-` is stdin.
///
/// # Errors
///
/// It is neither of them, or unreadable.
fn read(source: &Path) -> Result<LastState, Failure> {
    if source == Path::new("-") {
        let mut file = Vec::new();
        let read = std::io::stdin().read_to_end(&mut file);
        read.map_err(|error| Failure::usage(format!("cannot read stdin: {error}")))?;
        return LastState::of_backup(file, "on stdin").map_err(|error| unreadable(&error));
    }
    if !source.is_dir() {
        return LastState::of_file(source).map_err(|error| unreadable(&error));
    }
    let scratch = tempfile::tempdir().map_err(|error| Failure::usage(error.to_string()))?;
    LastState::of_folder(source, scratch.path()).map_err(|error| unreadable(&error))
}

fn unreadable(error: &RecoveryError) -> Failure {
    let causes = std::iter::successors(Some(error as &dyn std::error::Error), |error| {
        error.source()
    });
    let causes: Vec<_> = causes.map(ToString::to_string).collect();
    let failure = Failure::usage(causes.join(": "));
    match error {
        RecoveryError::Open(triumvir_storage::OpenError::Locked { .. }) => {
            failure.next("stop the replica that runs on this directory")
        }
        _ => failure.next(
            "name the data directory of a stopped replica, or a file of `triumvir backup save`",
        ),
    }
}
