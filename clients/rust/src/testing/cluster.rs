//! Three replicas for the tests of an application.

use std::io::{BufRead as _, BufReader};
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use tempfile::TempDir;

use super::{participant_options, without_credentials};
use crate::{Builder, Credentials, Triumvir};

/// Where to look for free ports.
const PORTS: std::ops::Range<u16> = 21_000..21_900;
/// `triumvir dev` uses these ports above the first one. The first three are for gRPC.
const USED: [u16; 6] = [0, 1, 2, 100, 101, 102];
/// Stops the cluster as soon as nobody holds the other end of its standard input, even if the tests are killed.
const GUARD: &str =
    r#"exec 3<&0; "$@" 3<&- </dev/null & { read _; kill $!; } <&3 >/dev/null & wait %1"#;
/// How long the end of the cluster waits for prepared work to be rolled back.
const DRAIN_MAX: Duration = Duration::from_secs(30);

/// Three replicas on this machine, which end when this is dropped. The program `triumvir` must be in `PATH`.
///
/// A database can be in only one cluster at a time, so tests that run in parallel need a database each.
#[derive(Debug)]
pub struct LocalCluster {
    dev: Child,
    replicas: Vec<String>,
    databases: Vec<String>,
    _leases: Vec<UdpSocket>,
    _directory: TempDir,
}

impl LocalCluster {
    /// Returns when the cluster is ready. Each participant is a name with a URL or `kv`, as for `triumvir dev`.
    ///
    /// # Errors
    ///
    /// The cluster does not start. The error has its log.
    pub async fn start(participants: &[(&str, &str)]) -> anyhow::Result<Self> {
        Self::start_with(participants, &[]).await
    }

    /// The same with further options of `triumvir dev`, such as `--outbox=orders=events`.
    ///
    /// # Errors
    ///
    /// As for [`Self::start`].
    pub async fn start_with(
        participants: &[(&str, &str)],
        options: &[&str],
    ) -> anyhow::Result<Self> {
        let (directory, (port, leases)) = (TempDir::with_prefix("triumvir-")?, lease_ports()?);
        let log = directory.path().join("dev.log");
        let dev = without_credentials("sh")
            .args([
                "-c",
                GUARD,
                "sh",
                "triumvir",
                "dev",
                &format!("--port={port}"),
                "--data",
            ])
            .arg(directory.path().join("data"))
            .args(participant_options(participants))
            .args(options)
            // `triumvir dev` remembers there which directory has last used a database, and this one does not stay.
            .env("XDG_STATE_HOME", directory.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(std::fs::File::create(&log)?)
            .process_group(0)
            .spawn()?;
        let replicas = USED[..3]
            .iter()
            .map(|above| format!("127.0.0.1:{}", port + above));
        let mut cluster = Self {
            dev,
            replicas: replicas.collect(),
            databases: Vec::new(),
            _leases: leases,
            _directory: directory,
        };
        // It prints its guide when the cluster is ready.
        let mut guide = BufReader::new(cluster.dev.stdout.take().context("no output")?);
        let read = move || (guide.fill_buf().is_ok_and(|text| !text.is_empty()), guide);
        let (is_ready, guide) = tokio::task::spawn_blocking(read).await?;
        cluster.dev.stdout = Some(guide.into_inner());
        anyhow::ensure!(
            is_ready,
            "`triumvir dev` does not start: {}",
            std::fs::read_to_string(log)?
        );
        let is_database = |url: &str| {
            ["postgres", "mysql", "mariadb"]
                .iter()
                .any(|it| url.starts_with(it))
        };
        let databases = participants.iter().filter(|(_, url)| is_database(url));
        cluster.databases = databases.map(|(name, _)| (*name).to_owned()).collect();
        Ok(cluster)
    }

    /// The gRPC addresses of the replicas.
    #[must_use]
    pub fn replicas(&self) -> &[String] {
        &self.replicas
    }

    /// The settings for a client of this cluster.
    pub fn builder(&self) -> Builder {
        Triumvir::builder()
            .replicas(&self.replicas)
            .credentials(Credentials::default())
    }

    /// Rolls back what the tests have left prepared. It would keep its locks, and the database could not be dropped.
    fn drain(&self, name: &str) -> std::io::Result<()> {
        let mut drain = without_credentials("triumvir")
            .args([
                "participant",
                "drain",
                name,
                "--replicas",
                &self.replicas.join(","),
            ])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        let until = Instant::now() + DRAIN_MAX;
        while drain.try_wait()?.is_none() && Instant::now() < until {
            std::thread::sleep(Duration::from_millis(10));
        }
        drain.kill()?;
        drain.wait().map(drop)
    }
}

impl Drop for LocalCluster {
    fn drop(&mut self) {
        for name in &self.databases {
            if let Err(error) = self.drain(name) {
                tracing::warn!(name, %error, "prepared work may be left in this database");
            }
        }
        // This closes the standard input first.
        let _ = self.dev.wait();
    }
}

/// The cluster binds its ports only later, and tests run in parallel. So the UDP ports of the same numbers are its lease.
fn lease_ports() -> anyhow::Result<(u16, Vec<UdpSocket>)> {
    let lease = |port| {
        let lease = UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).ok()?;
        TcpListener::bind((Ipv4Addr::LOCALHOST, port))
            .ok()
            .map(|_| lease)
    };
    let mut tries = (0..100).map(|_| rand::random_range(PORTS));
    let leased = tries.find_map(|port| {
        Some((
            port,
            USED.iter()
                .map(|above| lease(port + above))
                .collect::<Option<_>>()?,
        ))
    });
    leased.with_context(|| format!("there are no free ports in {PORTS:?}"))
}
