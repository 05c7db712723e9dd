//! A Kubernetes API server with its etcd, on loopback. There are no controllers and no nodes, so no pod runs.

use std::path::{Path, PathBuf};
use std::process::Output;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;
use tokio::process::Command;
use triumvir_testkit::{PortLease, Process, ProcessGroup};
use triumvir_tests::wait;

/// Names the directory with `kube-apiserver`, `kubectl` and `etcd`.
const PROGRAMS: &str = "TRIUMVIR_TEST_KUBERNETES";

/// Both servers end when this is dropped.
pub(crate) struct ApiServer {
    processes: Vec<Process>,
    group: ProcessGroup,
    /// Of the API server, of etcd for clients, and of etcd for peers.
    ports: [PortLease; 3],
    programs: PathBuf,
    folder: TempDir,
}

impl ApiServer {
    pub(crate) async fn start() -> anyhow::Result<Self> {
        let advice = "run `cargo xtask test kubernetes::`, which installs the servers";
        let programs = std::env::var_os(PROGRAMS);
        let programs = programs.with_context(|| format!("{PROGRAMS} is not set: {advice}"))?;
        let mut server = Self {
            processes: Vec::new(),
            group: ProcessGroup::new()?,
            ports: [PortLease::take()?, PortLease::take()?, PortLease::take()?],
            programs: programs.into(),
            folder: tempfile::tempdir()?,
        };
        server.write_credentials()?;
        let [own, clients, peers] = server.ports.each_ref().map(PortLease::address);
        let etcd = format!(
            "--data-dir=etcd --listen-client-urls=http://{clients} --advertise-client-urls=http://{clients} \
             --listen-peer-urls=http://{peers} --initial-advertise-peer-urls=http://{peers} \
             --initial-cluster=default=http://{peers}"
        );
        server.spawn("etcd", &etcd)?;
        // Without the reconciler, it may advertise a loopback address.
        let api = format!(
            "--etcd-servers=http://{clients} --bind-address={0} --advertise-address={0} --secure-port={1} \
             --endpoint-reconciler-type=none --cert-dir=. --token-auth-file=tokens.csv --authorization-mode=RBAC \
             --service-account-key-file=accounts.pub --service-account-signing-key-file=accounts.key \
             --service-account-issuer=https://{own} --service-cluster-ip-range=10.0.0.0/24",
            own.ip(),
            own.port(),
        );
        server.spawn("kube-apiserver", &api)?;
        let ready = wait("the API server", async || {
            let ready = server.kubectl(&["get", "--raw=/readyz"]).await;
            Ok(ready)
        });
        ready.await.with_context(|| server.logs())?;
        Ok(server)
    }

    /// The directory in which `kubectl` runs.
    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Runs `kubectl`, which must succeed without a warning from the server. Returns what it prints.
    pub(crate) async fn kubectl(&self, args: &[&str]) -> anyhow::Result<String> {
        let mut kubectl = self.command("kubectl");
        kubectl.args(["--kubeconfig=kubeconfig", "--warnings-as-errors"]);
        let Output {
            status,
            stdout,
            stderr,
        } = kubectl.args(args).output().await?;
        let stderr = String::from_utf8_lossy(&stderr);
        ensure!(status.success(), "kubectl {args:?}: {stderr}");
        Ok(String::from_utf8(stdout)?)
    }

    /// Without the environment, no program finds another cluster, or a proxy.
    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(self.programs.join(program));
        command.env_clear().env("HOME", self.folder());
        command.current_dir(self.folder()).kill_on_drop(true);
        command
    }

    fn spawn(&mut self, program: &str, flags: &str) -> anyhow::Result<()> {
        let mut command = self.command(program);
        command.args(flags.split(' '));
        let process = Process::spawn(&mut command, &self.group, &self.folder().join("log"));
        self.processes
            .push(process.with_context(|| format!("starting {program}"))?);
        Ok(())
    }

    /// The server makes `apiserver.crt` itself.
    fn write_credentials(&self) -> anyhow::Result<()> {
        let (address, token) = (self.ports[0].address(), triumvir_client::draw_txn());
        let kubeconfig = serde_json::json!({
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": {
                "server": format!("https://{address}"),
                "certificate-authority": "apiserver.crt",
            }}],
            "users": [{"name": "test", "user": {"token": token.to_string()}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        });
        let key = rcgen::KeyPair::generate()?;
        for (name, text) in [
            ("kubeconfig", kubeconfig.to_string()),
            ("tokens.csv", format!("{token},test,test,system:masters\n")),
            ("accounts.key", key.serialize_pem()),
            ("accounts.pub", key.public_key_pem()),
        ] {
            std::fs::write(self.folder().join(name), text)?;
        }
        Ok(())
    }

    fn logs(&self) -> String {
        std::fs::read_to_string(self.folder().join("log")).unwrap_or_default()
    }
}
