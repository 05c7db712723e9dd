//! Two nodes of a real Patroni. Its own Raft store stands in for etcd.

use std::net::SocketAddr;
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, User, geteuid};
use serde_json::json;
use tempfile::TempDir;
use tokio::process::Command;
use triumvir_testkit::{PortLease, Postgres, Process, ProcessGroup, Response, get};
use triumvir_tests::{path, wait};

/// The servers do not run as root, so they need an interpreter and packages that every user can read.
const PYTHON: &str = "/usr/bin/python3";

/// The name of the cluster, as in the manual.
const SCOPE: &str = "CLUSTER";

pub(super) struct Patroni {
    pub(super) nodes: Vec<Node>,
    _store: (Process, PortLease),
    group: ProcessGroup,
    home: Home,
}

pub(super) struct Node {
    process: Option<Process>,
    postgres: PortLease,
    api: PortLease,
    data: PathBuf,
}

/// The directory and the user of all processes.
struct Home {
    folder: TempDir,
    user: Option<User>,
}

impl Home {
    async fn install() -> anyhow::Result<Self> {
        let folder = tempfile::tempdir()?;
        let mut pip = Command::new(path("target/python/bin/python"));
        pip.args([
            "-m",
            "pip",
            "--python",
            PYTHON,
            "install",
            "--quiet",
            "--requirement",
        ]);
        pip.arg(path("tests/databases/postgres/patroni/requirements.txt"));
        let installed = pip
            .arg("--target")
            .arg(folder.path().join("python"))
            .output()
            .await?;
        ensure!(installed.status.success(), "{installed:?}");
        let mut user = None;
        if geteuid().is_root() {
            let nobody = user.insert(User::from_name("nobody")?.context("no user nobody")?);
            chown(folder.path(), Some(nobody.uid.as_raw()), None)?;
        }
        Ok(Self { folder, user })
    }

    fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(self.file("python/bin").join(program));
        command
            .current_dir(self.folder.path())
            .env("HOME", self.folder.path());
        command
            .env("PYTHONPATH", self.file("python"))
            .kill_on_drop(true);
        if let Some(user) = &self.user {
            command.uid(user.uid.as_raw()).gid(user.gid.as_raw());
        }
        command
    }

    fn spawn(&self, program: &str, name: &str, group: &ProcessGroup) -> anyhow::Result<Process> {
        let (mut command, log) = (self.command(program), self.file(&format!("{name}.log")));
        Ok(Process::spawn(
            command.arg(format!("{name}.yml")),
            group,
            &log,
        )?)
    }
}

impl Patroni {
    /// Returns when one node is the primary, and the other a replica.
    pub(super) async fn start() -> anyhow::Result<Self> {
        let (home, group, store) = (
            Home::install().await?,
            ProcessGroup::new()?,
            PortLease::take()?,
        );
        let settings = json!({"raft": {"self_addr": store.address(), "data_dir": "store"}});
        std::fs::write(home.file("store.yml"), settings.to_string())?;
        let postgres = Postgres::start(&[]).await?.program_path("postgres");
        let programs = postgres.parent().context("no directory")?;
        let mut nodes = Vec::new();
        for name in ["db0", "db1"] {
            let node = Node {
                process: None,
                postgres: PortLease::take()?,
                api: PortLease::take()?,
                data: home.file(name),
            };
            let settings = node.settings(name, store.address(), programs);
            std::fs::write(home.file(&format!("{name}.yml")), settings)?;
            nodes.push(node);
        }
        let mut patroni = Self {
            nodes,
            _store: (
                home.spawn("patroni_raft_controller", "store", &group)?,
                store,
            ),
            group,
            home,
        };
        for (node, role) in [(0, "/primary"), (1, "/replica")] {
            patroni.restart(node)?;
            patroni.wait_role(node, role).await?;
        }
        Ok(patroni)
    }

    fn restart(&mut self, node: usize) -> anyhow::Result<()> {
        let process = self
            .home
            .spawn("patroni", &format!("db{node}"), &self.group)?;
        self.nodes[node].process = Some(process);
        Ok(())
    }

    /// Waits until this health check of a node succeeds.
    pub(super) async fn wait_role(&self, node: usize, check: &str) -> anyhow::Result<()> {
        wait(&format!("{check} at db{node}"), async || {
            Ok(match get(self.nodes[node].api.address(), check).await {
                Ok(answer) if answer.status == 200 => Ok(()),
                _ => Err(std::fs::read_to_string(
                    self.home.file(&format!("db{node}.log")),
                )?),
            })
        })
        .await
    }

    /// Waits until `patronictl list` would show *Pending restart* for both nodes.
    pub(super) async fn wait_pending_restart(&self) -> anyhow::Result<()> {
        wait("pending restarts", async || {
            let cluster = get(self.nodes[0].api.address(), "/cluster").await;
            let pending =
                |answer: &Response| answer.body.matches("\"pending_restart\"").count() == 2;
            Ok(if cluster.as_ref().is_ok_and(pending) {
                Ok(())
            } else {
                Err(cluster)
            })
        })
        .await
    }

    /// Runs `patronictl` with these arguments, and answers its questions with yes.
    pub(super) async fn control(&self, arguments: &str) -> anyhow::Result<()> {
        let mut control = self.home.command("patronictl");
        control
            .args(["--config-file", "db0.yml"])
            .args(arguments.split_whitespace());
        let output = control.arg("--force").output().await?;
        let failed = String::from_utf8_lossy(&output.stdout)
            .to_lowercase()
            .contains("failed");
        ensure!(
            output.status.success() && !failed,
            "{arguments}: {output:?}"
        );
        Ok(())
    }

    /// A URL with both nodes.
    pub(super) fn url(&self, role: &str, database: &str) -> String {
        let [first, second] = [0, 1].map(|node| self.nodes[node].postgres.address());
        format!("postgres://{role}:secret@{first},{second}/{database}")
    }
}

impl Drop for Patroni {
    fn drop(&mut self) {
        self.nodes.iter_mut().for_each(Node::crash);
    }
}

impl Node {
    /// Ends Patroni and its server at once.
    pub(super) fn crash(&mut self) {
        if self.process.take().is_none() {
            return;
        }
        // The server has left the process group.
        let file = std::fs::read_to_string(self.data.join("postmaster.pid")).unwrap_or_default();
        if let Some(pid) = file.lines().next().and_then(|pid| pid.parse().ok()) {
            let _ = kill(Pid::from_raw(pid), Signal::SIGQUIT);
        }
    }

    fn settings(&self, name: &str, store: SocketAddr, programs: &Path) -> String {
        let (api, postgres) = (self.api.address(), self.postgres.address());
        let login = |name: &str| json!({"username": name, "password": "secret"});
        let settings = json!({
            "scope": SCOPE,
            "name": name,
            "raft": {"partner_addrs": [store]},
            "restapi": {"listen": api, "connect_address": api},
            "watchdog": {"mode": "off"},
            "bootstrap": {"dcs": {"ttl": 30, "loop_wait": 2, "postgresql": {"use_pg_rewind": true}}},
            "postgresql": {
                "listen": postgres,
                "connect_address": postgres,
                "data_dir": self.data,
                "bin_dir": programs,
                "pgpass": self.data.with_extension("pgpass"),
                "authentication": {"superuser": login("postgres"), "replication": login("replicator")},
                "basebackup": {"checkpoint": "fast"},
                "parameters": {"unix_socket_directories": "."},
                "pg_hba": ["host replication replicator 127.0.0.1/32 md5", "host all all 127.0.0.1/32 md5"],
            },
        });
        settings.to_string()
    }
}
