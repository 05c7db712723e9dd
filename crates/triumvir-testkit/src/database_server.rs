//! The process of a database server or a message broker for tests, with a temporary folder and a port of its own.

use std::fs::Permissions;
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, User, geteuid};
use tempfile::TempDir;
use tokio::process::Command;
use tokio::time::{Instant, sleep};

use crate::ports::PortLease;
use crate::process::{Process, is_stopped};
use crate::process_group::ProcessGroup;

/// How long a server may take to start.
const START_MAX: Duration = Duration::from_secs(300);

/// The arguments with which `sh` runs database.sh. The demo has no checkout, so they contain its text.
pub(crate) const SCRIPT: [&str; 4] = ["-c", include_str!("database.sh"), "database.sh", "--light"];

/// An operation on a database server failed.
#[derive(Debug, thiserror::Error)]
pub enum DatabaseServerError {
    /// The server is not installed.
    #[error(
        "no {server} server is installed: `cargo xtask test --all` installs one, or run \
         `apt-get install {package}`"
    )]
    NotInstalled {
        /// The server's name.
        server: &'static str,
        /// Its Debian package.
        package: &'static str,
    },
    /// The test runs as root, and there is no other user to run the server.
    #[error("a database server does not run as root, and there is no other user, such as `nobody`")]
    NoUser,
    /// A program failed.
    #[error("{program}: {stderr}")]
    Failed {
        /// The program.
        program: String,
        /// Its stderr.
        stderr: String,
    },
    /// The server did not answer in time.
    #[error("the server does not answer; its log ends with:\n{0}")]
    Silent(String),
    /// No port could be reserved.
    #[error(transparent)]
    Port(#[from] crate::ClusterError),
    /// An I/O error.
    #[error(transparent)]
    System(#[from] io::Error),
}

/// The process of a server. After it was killed it can be started again.
#[derive(Debug)]
pub(crate) struct DatabaseServer {
    // Declared before `folder`, so that the process ends before its files are removed.
    process: Option<Process>,
    group: ProcessGroup,
    port: PortLease,
    /// The user that runs the server if the test runs as root, because servers refuse to run as root.
    /// Else `None`.
    user: Option<User>,
    folder: TempDir,
}

impl Drop for DatabaseServer {
    fn drop(&mut self) {
        // Children that are paused would never notice that the server has ended.
        let _ = self.signal_all(Signal::SIGKILL);
    }
}

impl DatabaseServer {
    /// An empty folder and a port. `name` is the server's usual user, and part of the folder's name.
    pub(crate) fn new(name: &str) -> Result<Self, DatabaseServerError> {
        Self::new_in(&std::env::temp_dir(), name)
    }

    /// The same below the directory `parent`.
    pub(crate) fn new_in(parent: &Path, name: &str) -> Result<Self, DatabaseServerError> {
        let folder = tempfile::Builder::new()
            .prefix(&format!("triumvir-{name}-"))
            .tempdir_in(parent)?;
        let user = if geteuid().is_root() {
            let known = |name| User::from_name(name).ok().flatten();
            let user = known(name).or_else(|| known("nobody"));
            let user = user.ok_or(DatabaseServerError::NoUser)?;
            let (uid, gid) = (user.uid.as_raw(), user.gid.as_raw());
            chown(folder.path(), Some(uid), Some(gid))?;
            Some(user)
        } else {
            None
        };
        Ok(Self {
            process: None,
            group: ProcessGroup::new()?,
            port: PortLease::take()?,
            user,
            folder,
        })
    }

    /// Writes a file that only the server may read.
    pub(crate) fn write_private(&self, path: &Path, text: &str) -> std::io::Result<()> {
        std::fs::write(path, text)?;
        std::fs::set_permissions(path, Permissions::from_mode(0o600))?;
        match &self.user {
            Some(user) => chown(path, Some(user.uid.as_raw()), Some(user.gid.as_raw())),
            None => Ok(()),
        }
    }

    /// A command that runs as this process's user in the server's folder.
    pub(crate) fn own_command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.stdin(Stdio::null()).current_dir(self.folder.path());
        command
    }

    /// A command that runs as the server's user in its folder.
    pub(crate) fn command(&self, program: &Path) -> Command {
        let mut command = self.own_command(program);
        if let Some(user) = &self.user {
            command.uid(user.uid.as_raw()).gid(user.gid.as_raw());
            // That of this process's user is closed to the server's user.
            command.env("HOME", self.folder.path());
        }
        command
    }

    /// Starts `server` and waits until `ready` succeeds. If the server exits and its log contains
    /// `retry`, starts it again.
    pub(crate) async fn start(
        &mut self,
        mut server: Command,
        mut ready: Command,
        retry: &str,
    ) -> Result<(), DatabaseServerError> {
        let until = Instant::now() + START_MAX;
        ready.stdout(Stdio::null()).stderr(Stdio::null());
        loop {
            self.process = Some(Process::spawn(&mut server, &self.group, &self.log())?);
            while self.is_running()? {
                if matches!(ready.status().await, Ok(status) if status.success()) {
                    return Ok(());
                }
                if Instant::now() > until {
                    return Err(DatabaseServerError::Silent(self.log_tail()));
                }
                sleep(Duration::from_millis(100)).await;
            }
            if Instant::now() > until || !self.log_tail().contains(retry) {
                return Err(DatabaseServerError::Silent(self.log_tail()));
            }
            sleep(Duration::from_millis(50)).await;
        }
    }

    fn is_running(&mut self) -> io::Result<bool> {
        match &mut self.process {
            Some(process) => Ok(process.exit_status()?.is_none()),
            None => Ok(false),
        }
    }

    /// The address that the server listens on.
    pub(crate) fn address(&self) -> SocketAddr {
        self.port.address()
    }

    /// Kills the server and all its child processes, like a crash.
    pub(crate) async fn kill(&mut self) -> Result<(), DatabaseServerError> {
        let pids = self.pids()?;
        self.signal_all(Signal::SIGKILL)?;
        self.ended().await?;
        // Until then a child can still accept connections, and look like the next server.
        while pids.iter().copied().any(is_alive) {
            sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }

    /// Sends a signal that makes the server shut down, and waits for its end.
    pub(crate) async fn stop(&mut self, signal: Signal) -> Result<(), DatabaseServerError> {
        if let Some(process) = &self.process {
            process.signal(signal)?;
        }
        self.ended().await
    }

    async fn ended(&mut self) -> Result<(), DatabaseServerError> {
        if let Some(mut process) = self.process.take() {
            process.wait().await?;
        }
        Ok(())
    }

    /// The server and its children. The children are found by their parent's process id,
    /// since each may have its own process group.
    fn pids(&self) -> io::Result<Vec<i32>> {
        let own = self.process.as_ref().and_then(Process::pid);
        let own = own.ok_or_else(|| io::Error::other("the server does not run"))?;
        // The parent comes first. Otherwise it would replace killed children.
        let mut pids = vec![own];
        let processes = procfs::process::all_processes().map_err(io::Error::other)?;
        let stats = processes.filter_map(|process| process.ok()?.stat().ok());
        pids.extend(stats.filter(|stat| stat.ppid == own).map(|stat| stat.pid));
        Ok(pids)
    }

    /// Stops the server and its children. Blocks until no thread of the server can answer any more.
    pub(crate) fn pause(&self) -> Result<(), DatabaseServerError> {
        let server = self.pids()?[0];
        self.signal_all(Signal::SIGSTOP)?;
        while is_alive(server) && !is_stopped(server) {
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }

    /// Signals the server and its children.
    pub(crate) fn signal_all(&self, signal: Signal) -> Result<(), DatabaseServerError> {
        for pid in self.pids()? {
            // The process may have ended in the meantime.
            let _ = kill(Pid::from_raw(pid), signal);
        }
        Ok(())
    }

    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// The folder with the server's data.
    pub(crate) fn data(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    /// Copies the data folder of a server that is stopped, or puts the copy in its place.
    pub(crate) async fn copy_data(&self, back: bool) -> Result<(), DatabaseServerError> {
        let (data, copy) = (self.data(), self.data().with_extension("copy"));
        let (from, to) = if back { (copy, data) } else { (data, copy) };
        // Not as the server's user: MySQL runs as this process's user. As root, `cp` keeps the owner.
        run(self.own_command(Path::new("rm")).arg("-rf").arg(&to)).await?;
        let mut copying = self.own_command(Path::new("cp"));
        run(copying.arg("--archive").arg(from).arg(to)).await?;
        Ok(())
    }

    /// The server's log file.
    pub(crate) fn log(&self) -> PathBuf {
        self.folder.path().join("log")
    }

    fn log_tail(&self) -> String {
        crate::log::tail(&self.log(), 0)
    }
}

/// The path of a program that belongs to this kind of database server, if it is installed.
pub(crate) fn find(kind: &str, name: &str) -> io::Result<Option<PathBuf>> {
    let mut script = std::process::Command::new("sh");
    let output = script.args(SCRIPT).args(["find", kind, name]).output()?;
    let path = String::from_utf8_lossy(&output.stdout);
    Ok(path.lines().next().map(PathBuf::from))
}

/// The first of these programs that exists. A name without a folder is searched in `PATH`.
pub(crate) fn installed(programs: &[&str]) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders: Vec<PathBuf> = std::env::split_paths(&path).collect();
    let places = programs
        .iter()
        // An absolute path replaces the folder.
        .flat_map(|program| folders.iter().map(move |folder| folder.join(program)));
    places.into_iter().find(|place| place.exists())
}

/// Whether a thread of the process has not exited yet.
fn is_alive(pid: i32) -> bool {
    let stat = procfs::process::Process::new(pid).and_then(|process| process.stat());
    stat.is_ok_and(|stat| stat.state != 'Z' || stat.num_threads > 1)
}

/// A command that succeeds when `server` accepts connections, for a server without a client program.
pub(crate) fn accepts(server: &DatabaseServer) -> Command {
    let port = server.address().port();
    let mut connect = Command::new("bash");
    connect.args(["-c", &format!("exec 3<>/dev/tcp/127.0.0.1/{port}")]);
    connect
}

/// Runs a program. Fails if the program fails.
pub(crate) async fn run(command: &mut Command) -> Result<Output, DatabaseServerError> {
    let output = command.output().await?;
    if output.status.success() {
        return Ok(output);
    }
    let stderr = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    let program = Path::new(command.as_std().get_program());
    let program = program.file_name().unwrap_or_default().to_string_lossy();
    Err(DatabaseServerError::Failed {
        program: program.into_owned(),
        stderr,
    })
}
