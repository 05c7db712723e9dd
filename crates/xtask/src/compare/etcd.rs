//! Compares with three local etcd nodes under the same load as in `triumvir bench`. Only the cluster encrypts
//! its connections.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};

use super::{Args, json, number, table};
use crate::process::{ETCD_LOAD, TRIUMVIR, build_release, root};

/// The result of one run.
struct Measured {
    per_second: f64,
    p50_millis: f64,
}

pub(super) fn run(args: &Args) -> anyhow::Result<()> {
    let (shipped, installed) = (args.build()?, build_release(TRIUMVIR)?);
    let load = build_release(ETCD_LOAD)?;
    let columns = [
        ("etcd puts/s", 0),
        ("p50 ms", 2),
        ("three-phase/s", 0),
        ("ratio", 2),
        ("ratio of p50", 2),
        ("two-phase/s", 0),
        ("ratio", 2),
        ("ratio of p50", 2),
        ("three-phase/s of cargo install", 0),
        ("ratio", 2),
        ("ratio of p50", 2),
    ];
    table::print(columns, &args.clients, args.pairs, |clients, reversed| {
        let bench = |program, mode| bench(program, clients, args.seconds, mode);
        let ((two, three), (etcd, installed)) = table::in_turn(
            reversed,
            || {
                table::in_turn(
                    reversed,
                    || bench(&shipped, "two-phase"),
                    || bench(&shipped, "three-phase"),
                )
            },
            || {
                table::in_turn(
                    reversed,
                    || etcd(&load, clients, args.seconds),
                    || bench(&installed, "three-phase"),
                )
            },
        )?;
        Ok([
            etcd.per_second,
            etcd.p50_millis,
            three.per_second,
            three.per_second / etcd.per_second,
            three.p50_millis / etcd.p50_millis,
            two.per_second,
            two.per_second / etcd.per_second,
            two.p50_millis / etcd.p50_millis,
            installed.per_second,
            installed.per_second / etcd.per_second,
            installed.p50_millis / etcd.p50_millis,
        ])
    })
}

fn bench(ours: &Path, clients: u32, seconds: u32, mode: &str) -> anyhow::Result<Measured> {
    let mut command = Command::new(ours);
    command.args(["bench", "--local", "--warmup", "3s", "--output", "json"]);
    command.args(["--clients", &clients.to_string(), "--mode", mode]);
    command.args(["--duration", &format!("{seconds}s")]);
    let report = json(&mut command)?;
    let round = &report["rounds"][0];
    Ok(Measured {
        per_second: number(&round["commits_per_second"])?,
        p50_millis: number(&round["latency_millis"]["p50"])?,
    })
}

fn etcd(load: &Path, clients: u32, seconds: u32) -> anyhow::Result<Measured> {
    let cluster = Etcd::start(load)?;
    let mut command = Command::new(load);
    command.args(["--endpoints", &cluster.endpoints()]);
    command.args(["--clients", &clients.to_string()]);
    command.args(["--seconds", &seconds.to_string()]);
    let report = json(&mut command)?;
    Ok(Measured {
        per_second: number(&report["puts_per_second"])?,
        p50_millis: number(&report["p50_millis"])?,
    })
}

/// Three etcd nodes. Dropping them removes their data.
pub(super) struct Etcd {
    nodes: Vec<Child>,
    folder: PathBuf,
}

impl Etcd {
    const CLIENT_PORTS: [u16; 3] = [23791, 23792, 23793];
    const PEER_PORTS: [u16; 3] = [23801, 23802, 23803];

    /// `load` is the program `etcd-load`.
    pub(super) fn start(load: &Path) -> anyhow::Result<Self> {
        let version = Command::new("etcd").arg("--version").output();
        version.context("etcd is not installed: apt-get install etcd-server")?;
        let folder = root().join(format!("target/etcd-{}", std::process::id()));
        let mut cluster = Self {
            nodes: Vec::new(),
            folder,
        };
        for node in 0..3 {
            let child = Self::node(&cluster.folder, node)?;
            cluster.nodes.push(child);
        }
        let began = Instant::now();
        while !cluster.answers(load) {
            ensure!(
                began.elapsed() < Duration::from_secs(30),
                "etcd does not start"
            );
            std::thread::sleep(Duration::from_millis(100));
        }
        Ok(cluster)
    }

    fn node(folder: &Path, node: usize) -> anyhow::Result<Child> {
        let url = |port: u16| format!("http://127.0.0.1:{port}");
        let peer = |at: usize| format!("n{at}={}", url(Self::PEER_PORTS[at]));
        let mut command = Command::new("etcd");
        command.args(["--name", &format!("n{node}")]);
        command
            .arg("--data-dir")
            .arg(folder.join(format!("n{node}")));
        command.args(["--listen-peer-urls", &url(Self::PEER_PORTS[node])]);
        command.args([
            "--initial-advertise-peer-urls",
            &url(Self::PEER_PORTS[node]),
        ]);
        command.args(["--listen-client-urls", &url(Self::CLIENT_PORTS[node])]);
        command.args(["--advertise-client-urls", &url(Self::CLIENT_PORTS[node])]);
        command.args([
            "--initial-cluster",
            &(0..3).map(peer).collect::<Vec<_>>().join(","),
        ]);
        command.args(["--initial-cluster-state", "new", "--log-level", "error"]);
        command.stdout(Stdio::null()).stderr(Stdio::null());
        command.spawn().context("cannot start etcd")
    }

    pub(super) fn endpoints(&self) -> String {
        Self::CLIENT_PORTS
            .map(|port| format!("127.0.0.1:{port}"))
            .join(",")
    }

    /// Whether a put succeeds.
    fn answers(&self, load: &Path) -> bool {
        let mut probe = Command::new(load);
        probe.args(["--endpoints", &self.endpoints(), "--clients", "1"]);
        probe.args(["--seconds", "0", "--warmup", "0"]);
        json(&mut probe).is_ok()
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            // The node may have ended already.
            let _ = node.kill();
            let _ = node.wait();
        }
        if let Err(error) = std::fs::remove_dir_all(&self.folder) {
            eprintln!("{}: {error}", self.folder.display());
        }
    }
}
