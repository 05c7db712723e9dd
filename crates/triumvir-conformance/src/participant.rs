//! The process of the participant under test, and the other commands of its file.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use nix::errno::Errno;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use procfs::process::{ProcState, Stat, all_processes};
use tokio::process::Command;
use tokio::time::{sleep, timeout};
use triumvir_testkit::{Process, ProcessGroup};

use crate::stop::Stop;

/// How long one step may take. Only a broken promise takes as long.
pub(crate) const STEP_MAX: Duration = Duration::from_secs(60);
/// How long `triumvir kv` waits for a locked key.
const READ_MAX: &str = "1s";

/// The participant under test: a name, a data folder, and a process that may be killed.
pub(crate) struct Participant {
    pub(crate) name: String,
    folder: PathBuf,
    variables: Vec<(&'static str, OsString)>,
    running: Option<(Process, ProcessGroup)>,
}

impl Participant {
    /// A participant that does not run yet.
    pub(crate) fn new(name: String, folder: PathBuf, replica: SocketAddr) -> anyhow::Result<Self> {
        // The commands find this program, also if it is not installed.
        let program = std::env::current_exe().context("finding the binary")?;
        let own = program.parent().map(Path::to_owned);
        let path = std::env::var_os("PATH").unwrap_or_default();
        let path = own.into_iter().chain(std::env::split_paths(&path));
        let variables = vec![
            ("PATH", std::env::join_paths(path)?),
            ("TRIUMVIR_NAME", name.clone().into()),
            ("TRIUMVIR_REPLICAS", replica.to_string().into()),
            ("TRIUMVIR_DATA", folder.clone().into()),
            ("TRIUMVIR_TIMEOUT", READ_MAX.into()),
            ("TRIUMVIR_TLS", "".into()),
            ("TRIUMVIR_OUTPUT", "table".into()),
        ];
        Ok(Self {
            name,
            folder,
            variables,
            running: None,
        })
    }

    /// The output of the process.
    pub(crate) fn log(&self) -> PathBuf {
        self.folder.with_extension("log")
    }

    fn shell(&self, line: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", line]).envs(self.variables.clone());
        command
    }

    /// Runs a command until it ends, and returns its output.
    pub(crate) async fn run(&self, line: &str) -> anyhow::Result<String> {
        let output = self.shell(line).kill_on_drop(true).output();
        let output = timeout(STEP_MAX, output).await;
        let output = output.with_context(|| format!("the command does not end: {line}"))??;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.success(),
            "the command failed ({}): {line}\n{}",
            output.status,
            stderr.trim()
        );
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Starts the process.
    pub(crate) fn start(&mut self, line: &str) -> anyhow::Result<()> {
        let group = ProcessGroup::new()?;
        let process = Process::spawn(&mut self.shell(line), &group, &self.log())?;
        self.running = Some((process, group));
        Ok(())
    }

    /// Kills the process and all that it has started, and waits until they are gone.
    pub(crate) async fn kill(&mut self) -> anyhow::Result<()> {
        if let Some((mut process, group)) = self.running.take() {
            signal(&group, Signal::SIGKILL)?;
            process.wait().await?;
            while is_alive(&group)? {
                sleep(Duration::from_millis(1)).await;
            }
        }
        Ok(())
    }

    /// Copies the data folder as it is at this moment, to `image`.
    pub(crate) async fn copy_folder(&self, image: &Path) -> anyhow::Result<()> {
        let Some((_, group)) = &self.running else {
            anyhow::bail!("the participant does not run");
        };
        ensure!(
            self.folder.is_dir(),
            "the participant must keep its data directory at $TRIUMVIR_DATA"
        );
        signal(group, Signal::SIGSTOP)?;
        let copied = replace(&self.folder, image).await;
        signal(group, Signal::SIGCONT)?;
        copied
    }

    /// Puts an older copy in place of the data folder. The process must not run.
    pub(crate) async fn restore_folder(&self, image: &Path) -> anyhow::Result<()> {
        replace(image, &self.folder).await
    }

    /// Waits for `step` while the process runs. `expected` says what the step is.
    pub(crate) async fn expect<T>(
        &mut self,
        expected: &str,
        step: impl Future<Output = T>,
    ) -> Result<T, Stop> {
        let step = timeout(STEP_MAX, step);
        let late = || format!("nothing after {} seconds", STEP_MAX.as_secs());
        let Some((process, _)) = &mut self.running else {
            return step.await.map_err(|_| Stop::broken(expected, late()));
        };
        let status = tokio::select! {
            done = step => return done.map_err(|_| Stop::broken(expected, late())),
            ended = process.wait() => ended.map_err(anyhow::Error::from)?,
        };
        let log = std::fs::read_to_string(self.log()).unwrap_or_default();
        let last = log.lines().next_back().unwrap_or("(empty)").trim();
        let seen = format!("the process ended by itself ({status}). The end of its log: {last}");
        Err(Stop::broken(expected, seen))
    }
}

fn signal(group: &ProcessGroup, signal: Signal) -> anyhow::Result<()> {
    match killpg(Pid::from_raw(group.id()), signal) {
        Ok(()) | Err(Errno::ESRCH) => Ok(()),
        Err(error) => Err(error).context("cannot signal the participant"),
    }
}

/// Whether a process of the group still runs. Its files and ports are free only afterwards.
fn is_alive(group: &ProcessGroup) -> anyhow::Result<bool> {
    let stats = all_processes()?.filter_map(|process| process.ok()?.stat().ok());
    let mut own = stats.filter(|stat| stat.pgrp == group.id());
    // The first thread of a killed process can be gone while another one still waits for the disk.
    let is_gone = |stat: &Stat| {
        stat.num_threads <= 1 && matches!(stat.state(), Ok(ProcState::Zombie | ProcState::Dead))
    };
    Ok(own.any(|stat| !is_gone(&stat)))
}

/// Makes the folder `to` a copy of `from`.
async fn replace(from: &Path, to: &Path) -> anyhow::Result<()> {
    if to.exists() {
        std::fs::remove_dir_all(to)?;
    }
    let copied = Command::new("cp")
        .arg("-a")
        .args([from, to])
        .status()
        .await?;
    ensure!(copied.success(), "cannot copy {}", from.display());
    Ok(())
}
