//! The container engine: runs `docker` and Compose, and removes everything at the end of a test.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use tokio::process::Command;
use triumvir_tests::wait;

use super::image;

const COMPOSE_FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/compose.yaml");
/// Settings with which no outcome depends on the speed of the machine.
const TEST_FILE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/operations/containers/compose.yaml"
);
/// The deadline of every command. It only ends a test that hangs.
const DEADLINE: Duration = Duration::from_secs(180);

pub(crate) const REPLICAS: [&str; 3] = ["tv1", "tv2", "tv3"];

/// The containers of one test. They are removed when this is dropped.
#[derive(Debug)]
pub(crate) struct Containers {
    /// The name of the Compose project and of its image.
    project: String,
    compose: Vec<&'static str>,
}

impl Containers {
    /// Builds the image, and starts three replicas and two participants.
    pub(crate) async fn start() -> anyhow::Result<Self> {
        let project = format!("triumvir-test-{}", std::process::id());
        image::build(&project).await?;
        let plugin = run(Command::new("docker").args(["compose", "version"])).await;
        let compose = match plugin {
            Ok(_) => vec!["docker", "compose"],
            Err(_) => vec!["docker-compose"],
        };
        let containers = Self { project, compose };
        let services = [&REPLICAS[..], &triumvir_tests::PARTICIPANTS].concat();
        containers
            .compose(&[&["up", "--detach"], &services[..]].concat())
            .await?;
        for service in services {
            containers.wait_healthy(service).await?;
        }
        Ok(containers)
    }

    /// Runs Compose for this project, and returns what it printed.
    pub(crate) async fn compose(&self, line: &[&str]) -> anyhow::Result<String> {
        let mut command = Command::from(self.compose_command());
        run(command.args(line)).await
    }

    fn compose_command(&self) -> std::process::Command {
        let mut command = std::process::Command::new(self.compose[0]);
        command.args(&self.compose[1..]);
        command.args(["--project-name", &self.project]);
        command.args(["--file", COMPOSE_FILE, "--file", TEST_FILE]);
        command.env("TRIUMVIR_IMAGE", &self.project);
        // Any free port, so that tests can run beside each other.
        for replica in 1..=REPLICAS.len() {
            command.env(format!("TRIUMVIR_PORT_{replica}"), "0");
        }
        command
    }

    /// The id of the container of a service.
    pub(crate) async fn id(&self, service: &str) -> anyhow::Result<String> {
        let id = self.compose(&["ps", "--all", "--quiet", service]).await?;
        ensure!(!id.is_empty(), "{service} has no container");
        Ok(id)
    }

    /// Starts a program of the image in another container of the same network, with the certificate of `who`.
    /// `line` begins with options of `docker run`.
    async fn run_beside(
        &self,
        who: &str,
        line: &[&str],
        arguments: &[&str],
    ) -> anyhow::Result<String> {
        let network = self.network();
        let replicas = "TRIUMVIR_REPLICAS=tv1:7401,tv2:7401,tv3:7401";
        let certificate = format!("{}_tls-{who}:/certs:ro", self.project);
        let first = [
            "run",
            "--network",
            &network,
            "--env",
            replicas,
            "--env",
            "TRIUMVIR_TLS=/certs",
            "--volume",
            &certificate,
        ];
        docker(&[&first, line, &[&self.project], arguments].concat()).await
    }

    /// Runs a `triumvir` command in a container of its own, and returns its JSON.
    pub(crate) async fn triumvir(&self, line: &[&str]) -> anyhow::Result<Value> {
        let json = ["--output", "json", "--timeout", "60s"];
        let line = [line, &json].concat();
        let printed = self.run_beside("operator", &["--rm"], &line).await?;
        serde_json::from_str(&printed).with_context(|| printed)
    }

    /// Starts a client that commits transactions until [`Containers::end_load`]. Returns the id of its
    /// container.
    pub(crate) async fn start_load(&self) -> anyhow::Result<String> {
        let label = format!("com.docker.compose.project={}", self.project);
        let line = ["--detach", "--label", &label, "--entrypoint", "/load"];
        self.run_beside("web", &line, &[]).await
    }

    /// Waits until the client has committed more transactions.
    pub(crate) async fn wait_progress(&self, load: &str) -> anyhow::Result<()> {
        let committed = async || -> anyhow::Result<u64> {
            let log = docker(&["logs", "--tail", "1", load]).await?;
            Ok(log.parse().unwrap_or(0))
        };
        let target = committed().await? + 20;
        wait("transactions to be committed", async || {
            match committed().await? {
                count if count >= target => Ok(Ok(())),
                count => Ok(Err(format!("{count} of {target}"))),
            }
        })
        .await
    }

    /// Ends the client, which then checks that nothing is lost, aborted or applied twice.
    pub(crate) async fn end_load(&self, load: &str) -> anyhow::Result<()> {
        docker(&["kill", "--signal", "TERM", load]).await?;
        let status = docker(&["wait", load]).await?;
        let mut logs = std::process::Command::new("docker");
        let output = logs.args(["logs", "--tail", "5", load]).output()?;
        ensure!(
            status == "0",
            "the client ended with status {status}: {output:?}"
        );
        docker(&["rm", "--volumes", load]).await?;
        Ok(())
    }

    /// Waits until the health check of a service succeeds.
    pub(crate) async fn wait_healthy(&self, service: &str) -> anyhow::Result<()> {
        let id = self.id(service).await?;
        let line = ["inspect", "--format", "{{json .State}}", &id];
        wait(&format!("{service} to be healthy"), async || {
            let state: Value = serde_json::from_str(&docker(&line).await?)?;
            Ok(match state["Health"]["Status"] == "healthy" {
                true => Ok(()),
                false => Err(state),
            })
        })
        .await
    }

    /// The service of the replica that leads.
    pub(crate) async fn leader(&self) -> anyhow::Result<String> {
        wait("a leader", async || {
            // The command fails while no replica can store decisions.
            let status = match self.triumvir(&["cluster", "status"]).await {
                Ok(status) => status,
                Err(error) => return Ok(Err(format!("{error:#}"))),
            };
            let mut replicas = status["replicas"].as_array().into_iter().flatten();
            let leader = replicas.find(|replica| replica["role"] == "leader");
            let address = leader.and_then(|leader| leader["address"].as_str());
            let service = address.and_then(|address| address.split(':').next());
            Ok(service.map(str::to_owned).ok_or_else(|| status.to_string()))
        })
        .await
    }

    /// The names of the files that a service sees in its folder of certificates.
    pub(crate) async fn certificates(&self, service: &str) -> anyhow::Result<Vec<String>> {
        let folder = tempfile::tempdir()?;
        let copy = folder.path().join("certs");
        let source = format!("{}:/certs", self.id(service).await?);
        docker(&["cp", &source, &copy.to_string_lossy()]).await?;
        let mut names = Vec::new();
        for entry in std::fs::read_dir(copy)? {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.sort();
        Ok(names)
    }

    /// Removes a service's container, and the volume with its data.
    pub(crate) async fn remove_with_volume(&self, service: &str) -> anyhow::Result<()> {
        self.compose(&["rm", "--stop", "--force", service]).await?;
        docker(&["volume", "rm", &format!("{}_{service}", self.project)]).await?;
        Ok(())
    }

    /// Makes a new replica a voter, as soon as it has caught up.
    pub(crate) async fn promote(&self, id: &str) -> anyhow::Result<()> {
        wait("the promotion", async || {
            let promoted = self.triumvir(&["cluster", "promote", id]).await;
            Ok(promoted.map(drop).map_err(|error| error.to_string()))
        })
        .await
    }

    /// Cuts a service off from all others.
    pub(crate) async fn cut_off(&self, service: &str) -> anyhow::Result<()> {
        let id = self.id(service).await?;
        docker(&["network", "disconnect", &self.network(), &id]).await?;
        Ok(())
    }

    /// Connects the service again, under its name.
    pub(crate) async fn reconnect(&self, service: &str) -> anyhow::Result<()> {
        let id = self.id(service).await?;
        let network = self.network();
        docker(&["network", "connect", "--alias", service, &network, &id]).await?;
        Ok(())
    }

    fn network(&self) -> String {
        format!("{}_default", self.project)
    }
}

impl Drop for Containers {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let _ = self
                .compose_command()
                .args(["logs", "--tail", "30"])
                .status();
        }
        let label = format!("label=com.docker.compose.project={}", self.project);
        let list = ["ps", "--all", "--quiet", "--filter", &label];
        if let Ok(output) = std::process::Command::new("docker").args(list).output() {
            let listed = String::from_utf8_lossy(&output.stdout).into_owned();
            let mut remove = std::process::Command::new("docker");
            remove
                .args(["rm", "--force", "--volumes"])
                .args(listed.split_whitespace());
            let _ = remove.stdout(Stdio::null()).status();
        }
        let _ = self.compose_command().args(["down", "--volumes"]).output();
        let mut remove = std::process::Command::new("docker");
        let _ = remove.args(["rmi", "--force", &self.project]).output();
    }
}

/// Runs `docker` and returns what it printed.
pub(crate) async fn docker(line: &[&str]) -> anyhow::Result<String> {
    run(Command::new("docker").args(line)).await
}

async fn run(command: &mut Command) -> anyhow::Result<String> {
    command.stdin(Stdio::null()).kill_on_drop(true);
    let output = tokio::time::timeout(DEADLINE, command.output()).await;
    let output = output.with_context(|| format!("{command:?} does not end"))??;
    ensure!(output.status.success(), "{command:?} failed: {output:?}");
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}
