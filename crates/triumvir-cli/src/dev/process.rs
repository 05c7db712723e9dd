//! One process of the development cluster.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;

use nix::sys::signal::Signal;
use tokio::process::Command;
use tokio::time::timeout;
use triumvir_testkit::{Process, ProcessGroup, remove_settings};

use super::{Hosted, Participant, Store};
use crate::exit::Exit;
use crate::failure::Failure;
use crate::settings::database_variable;

/// How long a process may take to stop after SIGTERM.
const STOP_MAX: Duration = Duration::from_secs(10);

/// The value of `--orphan-after`. It is longer than the default, because a person types the
/// commands.
const ORPHAN_AFTER: &str = "10m";

/// The value of `--takeover-after`. A developer's machine stalls more often than a holder hangs.
const TAKEOVER_AFTER: &str = "10s";

/// The settings of `triumvir dev` that its processes get, too: secrets of brokers and services, the log filter,
/// the check of local steps, and how long a slow participant is waited for.
const INHERITED: [&str; 9] = [
    "TRIUMVIR_VOTE_TIMEOUT",
    "TRIUMVIR_AWAY_AFTER",
    "TRIUMVIR_APPLIED_WAIT",
    "TRIUMVIR_UNCLAIMED_WAIT",
    "TRIUMVIR_SAGAS_CHECK_DATABASES",
    "TRIUMVIR_SECRET",
    "TRIUMVIR_SECRET_FILE",
    "TRIUMVIR_USER_FILE",
    "TRIUMVIR_LOG",
];

/// What a process runs.
#[derive(Clone, Debug)]
pub(super) enum Role {
    /// With its id.
    Replica(u16, Hosted),
    Participant(Participant),
}

/// A process with its data folder.
#[derive(Debug)]
pub(super) struct DevProcess {
    role: Role,
    replicas: Vec<String>,
    folder: PathBuf,
    process: Process,
}

impl DevProcess {
    pub(super) fn start(
        role: Role,
        replicas: &[String],
        data: &Path,
        group: &ProcessGroup,
    ) -> anyhow::Result<Self> {
        let folder = data.join(role.folder());
        let process = spawn(&role, replicas, &folder, group)?;
        Ok(Self {
            role,
            replicas: replicas.to_vec(),
            folder,
            process,
        })
    }

    pub(super) fn restart(&mut self, group: &ProcessGroup) -> anyhow::Result<()> {
        self.process = spawn(&self.role, &self.replicas, &self.folder, group)?;
        Ok(())
    }

    pub(super) fn name(&self) -> String {
        self.role.name()
    }

    /// Waits until the process exits. Returns the exit status as text.
    pub(super) async fn exited(&mut self) -> String {
        match self.process.wait().await {
            Ok(status) => status.to_string(),
            Err(error) => error.to_string(),
        }
    }

    pub(super) fn terminate(&self) -> anyhow::Result<()> {
        Ok(self.process.signal(Signal::SIGTERM)?)
    }

    /// Waits for the exit after [`DevProcess::terminate`]. Kills a process that hangs: no data is
    /// lost.
    pub(super) async fn wait_or_kill(&mut self) -> anyhow::Result<()> {
        if timeout(STOP_MAX, self.process.wait()).await.is_err() {
            self.process.signal(Signal::SIGKILL)?;
            self.process.wait().await?;
        }
        Ok(())
    }

    /// The failure of a process that has exited, with the last lines of its log.
    pub(super) fn failure(&mut self) -> Option<Failure> {
        let status = self.process.exit_status().ok()??;
        let log = log(&self.folder);
        let text = std::fs::read_to_string(&log).unwrap_or_default();
        let lines: Vec<_> = text.lines().rev().take(6).collect();
        let last: Vec<_> = lines.into_iter().rev().collect();
        let message = format!("{} exited ({status}):\n{}", self.name(), last.join("\n"));
        let next = format!("read the whole log: {}", log.display());
        Some(Failure::new(Exit::Internal, message).next(next))
    }
}

impl Role {
    fn name(&self) -> String {
        match self {
            Self::Replica(id, _) => format!("replica {id}"),
            Self::Participant(participant) => participant.name.clone(),
        }
    }

    /// The name of the data folder.
    pub(super) fn folder(&self) -> String {
        self.name().replace(' ', "-")
    }
}

fn log(folder: &Path) -> PathBuf {
    folder.with_extension("log")
}

/// The path of this program, read once. If the file is replaced while the cluster runs, Linux no
/// longer reports its path.
static PROGRAM: LazyLock<std::io::Result<PathBuf>> = LazyLock::new(std::env::current_exe);

fn spawn(
    role: &Role,
    replicas: &[String],
    folder: &Path,
    group: &ProcessGroup,
) -> anyhow::Result<Process> {
    let program = PROGRAM.as_ref();
    let program = program.map_err(|error| anyhow::anyhow!("cannot find this program: {error}"))?;
    let mut command = Command::new(program);
    remove_settings(&mut command, &INHERITED);
    // No URL is on the command line, because other users of the machine could read it.
    match role {
        Role::Replica(id, hosted) => {
            let members = replicas.iter().zip(1..);
            let members = members.map(|(address, replica)| format!("{replica}={address}"));
            let members: Vec<_> = members.collect();
            command.args(["server", "--replica", &id.to_string()]);
            command.args(["--initial-cluster", &members.join(",")]);
            command.args(["--adapters-dev", &hosted.id, "--adapters-allow-sql"]);
            command.args(["--adapters-orphan-after", ORPHAN_AFTER]);
            command.args(["--adapters-takeover-after", TAKEOVER_AFTER]);
            for one in &hosted.outboxes {
                command.arg(format!("--outbox={}={}", one.database, one.destinations));
            }
            for (name, url) in &hosted.databases {
                command.env(database_variable(name), url);
            }
        }
        Role::Participant(Participant { name, store }) => {
            let (kind, url) = match store {
                Store::KeyValue => ("kv", None),
                Store::Postgres(url) => ("postgres", Some(url)),
                Store::Mariadb(url) => ("mariadb", Some(url)),
                Store::Broker(broker, url) => (broker.kind, Some(url)),
                Store::Service(url) => ("service", Some(url)),
            };
            command.args(["participant", kind, "--name", name]);
            command.args(["--replicas", &replicas.join(",")]);
            if kind == "postgres" {
                command.arg("--allow-sql");
            }
            if matches!(kind, "postgres" | "mariadb") {
                command.args(["--orphan-after", ORPHAN_AFTER]);
                // The replicas may have hosted it before.
                command.args((!folder.exists()).then_some("--replace-lost-folder"));
            }
            command.envs(url.map(|url| ("TRIUMVIR_URL", url)));
        }
    }
    command.arg("--data").arg(folder);
    Ok(Process::spawn(&mut command, group, &log(folder))?)
}
