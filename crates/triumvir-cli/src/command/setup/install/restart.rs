//! Remembers that the replica needs a restart, from before the change until that restart. So a retry does not leave it out.

use std::path::{Path, PathBuf};
use std::{fs, io};

use procfs::process::Process;

use super::source::Source;
use super::target::ROOT;
use crate::command::setup::files;
use crate::failure::Failure;

/// The process of the replica.
pub(super) struct Running {
    /// What tells it from its successors. In a container, all have the same process id.
    start: String,
    /// Whether its program's file has been replaced since.
    pub(super) is_outdated: bool,
}

impl Running {
    pub(super) async fn find(source: &Source) -> Option<Self> {
        let pid = source.own_status(&source.client().ok()?).await?.pid;
        let process = Process::new(pid.try_into().ok()?).ok();
        let stat = process.as_ref().and_then(|process| process.stat().ok());
        let program = process.and_then(|process| process.exe().ok());
        Some(Self {
            start: format!("{pid} {}", stat.map_or(0, |stat| stat.starttime)),
            // Linux adds "(deleted)" to that path.
            is_outdated: program.is_some_and(|path| !path.exists()),
        })
    }
}

fn marker() -> PathBuf {
    Path::new(ROOT).join(".restart")
}

/// Name the `process` once all files are in place, if the operator must restart it.
pub(super) fn owe(process: Option<&Running>) -> Result<(), Failure> {
    let start = process.map_or("", |process| &process.start);
    files::write(&marker(), start.as_bytes()).map(drop)
}

pub(super) fn is_owed() -> bool {
    marker().exists()
}

/// Forgets the restart if the operator has done it.
pub(super) fn settle(process: Option<&Running>) -> io::Result<()> {
    match fs::read_to_string(marker()).ok().zip(process) {
        Some((owed, process)) if !owed.is_empty() && owed != process.start => forget(),
        _ => Ok(()),
    }
}

pub(super) fn forget() -> io::Result<()> {
    match is_owed() {
        true => fs::remove_file(marker()),
        false => Ok(()),
    }
}
