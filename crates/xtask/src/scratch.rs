//! The directory for the temporary files of one run of the tests.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

/// A file system in memory. It saves the CPU time of a disk's journal.
const MEMORY: &str = "/dev/shm";

/// The room that the tests need for each core, in KiB.
const ROOM: usize = 2 << 20;

/// It is removed when this is dropped, also what killed tests left in it.
pub(crate) struct Scratch(TempDir);

impl Scratch {
    /// In memory if that has room, unless `TMPDIR` says where.
    pub(crate) fn in_memory() -> anyhow::Result<Self> {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        if std::env::var_os("TMPDIR").is_some() || room().is_none_or(|room| room < cores * ROOM) {
            return Self::on_disk();
        }
        Self::within(Path::new(MEMORY))
    }

    /// Among the temporary files of the system.
    pub(crate) fn on_disk() -> anyhow::Result<Self> {
        Self::within(&std::env::temp_dir())
    }

    fn within(parent: &Path) -> anyhow::Result<Self> {
        let directory = TempDir::with_prefix_in("tv", parent)?;
        // Database servers run as other users.
        std::fs::set_permissions(directory.path(), Permissions::from_mode(0o1777))?;
        Ok(Self(directory))
    }

    /// Makes the tests use this directory. On a disk it has only the templates, so the logs of a failed test outlast the run.
    pub(crate) fn serve(&self, tests: &mut Command) {
        if self.0.path().starts_with(MEMORY) {
            tests.env("TMPDIR", self.0.path());
        }
        tests.env("TRIUMVIR_TEST_TEMPLATES", self.0.path());
    }
}

/// The free KiB in memory. `None` if the programs that tests build could not run from there.
fn room() -> Option<usize> {
    let mut mount = Command::new("findmnt");
    mount.args(["--noheadings", "--bytes", "--output=AVAIL,OPTIONS", MEMORY]);
    let mounts = String::from_utf8(mount.output().ok()?.stdout).ok()?;
    let (free, options) = mounts.lines().last()?.trim().split_once(' ')?;
    let free: usize = free.parse().ok()?;
    (!options.contains("noexec")).then_some(free / 1024)
}
