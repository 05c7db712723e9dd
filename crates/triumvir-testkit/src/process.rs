//! A child process that cannot outlive its [`Process`]: dropping it kills the child and waits for
//! its end.

use std::fs::OpenOptions;
use std::io;
use std::path::Path;
use std::process::{ExitStatus, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{Id, WaitPidFlag, waitid};
use nix::unistd::Pid;
use procfs::process::ProcState;
use tokio::process::{Child, Command};

use crate::Usage;
use crate::process_group::ProcessGroup;

/// A started process.
#[derive(Debug)]
pub struct Process {
    child: Child,
}

impl Process {
    /// Starts `command` in the process group. Its stdout and stderr are appended to the file `log`.
    ///
    /// # Errors
    ///
    /// The log cannot be opened or the command cannot be run.
    pub fn spawn(command: &mut Command, group: &ProcessGroup, log: &Path) -> io::Result<Self> {
        let output = OpenOptions::new().create(true).append(true).open(log)?;
        let child = command
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .process_group(group.id())
            .kill_on_drop(true)
            .spawn()?;
        Ok(Self { child })
    }

    /// The process id. `None` after the end was observed, since the id may then be reused.
    pub fn pid(&self) -> Option<i32> {
        self.child
            .id()
            .map(|pid| i32::try_from(pid).expect("a process id is an i32"))
    }

    /// Sends a signal. Does nothing after the end was observed.
    ///
    /// # Errors
    ///
    /// The signal could not be sent.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        match self.pid() {
            Some(pid) => kill(Pid::from_raw(pid), signal).map_err(io::Error::from),
            None => Ok(()),
        }
    }

    /// The exit status, if the process has ended.
    ///
    /// # Errors
    ///
    /// The status could not be read.
    pub fn exit_status(&mut self) -> io::Result<Option<ExitStatus>> {
        self.child.try_wait()
    }

    /// Waits for the end of the process.
    ///
    /// # Errors
    ///
    /// The status could not be read.
    pub async fn wait(&mut self) -> io::Result<ExitStatus> {
        self.child.wait().await
    }

    /// The processor time used so far.
    ///
    /// # Errors
    ///
    /// The process has ended.
    pub fn usage(&self) -> io::Result<Usage> {
        let pid = self
            .pid()
            .ok_or_else(|| io::Error::other("the process has ended"))?;
        Usage::of_process(pid)
    }
}

/// Removes the settings of this process from the environment of `command`: the variables `TRIUMVIR_…`, except those
/// in `kept`.
pub fn remove_settings(command: &mut Command, kept: &[&str]) {
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("TRIUMVIR_") && !kept.contains(&&*text) {
            command.env_remove(&name);
        }
    }
}

/// Whether every thread of the process `pid` is stopped, as by SIGSTOP.
pub(crate) fn is_stopped(pid: i32) -> bool {
    let process = procfs::process::Process::new(pid);
    let threads = process.and_then(|process| process.tasks());
    threads.is_ok_and(|mut threads| {
        threads.all(|thread| {
            let state = thread.and_then(|thread| thread.stat()?.state());
            state.is_ok_and(|state| state == ProcState::Stopped)
        })
    })
}

impl Drop for Process {
    fn drop(&mut self) {
        // SIGKILL also ends a stopped process. WNOWAIT leaves the zombie to tokio, which reaps it.
        if let Some(pid) = self.pid()
            && self.child.start_kill().is_ok()
        {
            let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT;
            let _ = waitid(Id::Pid(Pid::from_raw(pid)), flags);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt as _;

    use super::*;

    fn shell(script: &str, folder: &Path) -> (ProcessGroup, Process) {
        let group = ProcessGroup::new().unwrap();
        let mut command = Command::new("sh");
        let log = folder.join("log");
        let process = Process::spawn(command.args(["-c", script]), &group, &log).unwrap();
        (group, process)
    }

    fn state(pid: i32) -> Option<ProcState> {
        procfs::process::Process::new(pid)
            .ok()?
            .stat()
            .ok()?
            .state()
            .ok()
    }

    #[tokio::test]
    async fn the_log_has_both_outputs_and_the_exit_status_is_returned() {
        let folder = tempfile::tempdir().unwrap();
        let (_leash, mut process) = shell("echo out; echo err >&2; exit 3", folder.path());
        assert_eq!(process.wait().await.unwrap().code(), Some(3));
        assert_eq!(process.pid(), None);
        process.signal(Signal::SIGKILL).unwrap();
        let log = std::fs::read_to_string(folder.path().join("log")).unwrap();
        assert_eq!(log, "out\nerr\n");
    }

    #[tokio::test]
    async fn a_stopped_process_can_be_resumed_and_killed() {
        let folder = tempfile::tempdir().unwrap();
        let (_leash, mut process) = shell("exec sleep 600", folder.path());
        let pid = process.pid().unwrap();
        process.signal(Signal::SIGSTOP).unwrap();
        while state(pid) != Some(ProcState::Stopped) {
            tokio::task::yield_now().await;
        }
        process.signal(Signal::SIGCONT).unwrap();
        while state(pid) == Some(ProcState::Stopped) {
            tokio::task::yield_now().await;
        }
        assert!(process.exit_status().unwrap().is_none());
        process.signal(Signal::SIGSTOP).unwrap();
        process.signal(Signal::SIGKILL).unwrap();
        assert_eq!(process.wait().await.unwrap().signal(), Some(9));
    }

    #[tokio::test]
    async fn dropping_a_process_kills_it() {
        let folder = tempfile::tempdir().unwrap();
        let (_leash, process) = shell("exec sleep 600", folder.path());
        let pid = process.pid().unwrap();
        assert!(process.usage().is_ok());
        drop(process);
        assert!(matches!(state(pid), None | Some(ProcState::Zombie)));
    }
}
