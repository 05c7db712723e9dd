//! The shop in deploy/examples/shop, as its README describes it, while everything is killed.

use std::collections::BTreeSet;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;
use tokio::process::Command;
use triumvir_testkit::{PortLease, Process, ProcessGroup};
use triumvir_tests::{binary, python, remove_variables, wait};

/// Parts of the command lines of the processes that are killed, one after the other.
const VICTIMS: [&str; 10] = [
    "server --replica 1",
    "server --replica 2",
    "server --replica 3",
    "participant service",
    "participant nats",
    "payments.py",
    "shipping.py",
    "nats-server",
    "bin/postgres",
    // With it, all replicas and adapters end at the same time.
    "triumvir dev",
];
/// The ports that run.py derives from the first one: for the replicas, for PostgreSQL, NATS and the payment
/// service, and for the HTTP interfaces of the replicas.
const PORTS: [u16; 9] = [0, 1, 2, 10, 11, 12, 100, 101, 102];
/// Where the port of PostgreSQL is in [`PORTS`].
const POSTGRES: usize = 3;
/// How many orders are placed between two crashes.
const ORDERS: usize = 2;

/// The running shop. It ends when this is dropped.
struct Shop {
    // Declared before `folder`, so that the processes end before their files are removed.
    _process: Process,
    _group: ProcessGroup,
    /// See [`PORTS`].
    ports: Vec<PortLease>,
    folder: TempDir,
}

impl Shop {
    fn open() -> anyhow::Result<Self> {
        let folder = tempfile::tempdir()?;
        // PostgreSQL runs as another user if the test runs as root.
        std::fs::set_permissions(folder.path(), Permissions::from_mode(0o755))?;
        let group = ProcessGroup::new()?;
        let ports = PortLease::take_together(&PORTS)?;
        let mut run = Self::command(&folder, &ports)?;
        let process = Process::spawn(&mut run, &group, &folder.path().join("output"))?;
        Ok(Self {
            _process: process,
            _group: group,
            ports,
            folder,
        })
    }

    /// run.py, without an argument that says what to do.
    fn command(folder: &TempDir, ports: &[PortLease]) -> anyhow::Result<Command> {
        let line = python("deploy/examples/shop/run.py")?;
        let mut command = Command::new(&line[0]);
        remove_variables(&mut command);
        let programs = binary().parent().context("a folder")?.to_owned();
        let path = std::env::var_os("PATH").unwrap_or_default();
        let path = [programs].into_iter().chain(std::env::split_paths(&path));
        command
            .args(&line[1..])
            .args(["--port", &ports[0].address().port().to_string()])
            .arg("--data")
            .arg(folder.path().join("data"))
            .env("PATH", std::env::join_paths(path)?)
            .env(
                "PYTHONPATH",
                triumvir_tests::path("clients/python/client/src"),
            )
            .env("PYTHONDONTWRITEBYTECODE", "1")
            .kill_on_drop(true);
        Ok(command)
    }

    /// The orders that the shop has reported as placed.
    fn placed(&self) -> anyhow::Result<BTreeSet<u32>> {
        let output = std::fs::read_to_string(self.folder.path().join("output"))?;
        let numbers = output.lines().filter_map(|line| {
            let number = line.strip_prefix("order ")?.strip_suffix(" is placed")?;
            number.parse().ok()
        });
        Ok(numbers.collect())
    }

    async fn wait_more_orders(&self) -> anyhow::Result<()> {
        let target = self.placed()?.len() + ORDERS;
        wait(&format!("{target} orders"), async || {
            let count = self.placed()?.len();
            Ok(if count >= target { Ok(()) } else { Err(count) })
        })
        .await
    }

    /// Waits until an order is prepared in PostgreSQL, and not committed yet.
    async fn wait_prepared(&self) -> anyhow::Result<()> {
        let query = "do $$ begin while not exists (select from pg_prepared_xacts) \
                     loop perform pg_sleep(0.001); end loop; end $$";
        let postgres = self.ports[POSTGRES].address();
        let mut psql = Command::new("psql");
        psql.args([
            "--host",
            "127.0.0.1",
            "--username",
            "shop",
            "--dbname",
            "orders",
        ]);
        psql.args(["--port", &postgres.port().to_string(), "--command", query]);
        let output = psql.kill_on_drop(true).output().await?;
        ensure!(output.status.success(), "{output:?}");
        Ok(())
    }

    /// Signals the shop's process that has `part` in its command line. Waits until there is one.
    async fn signal(&self, part: &str, signal: Signal) -> anyhow::Result<()> {
        // All of them work in this folder.
        let data: PathBuf = self.folder.path().join("data").canonicalize()?;
        let pid = wait(&format!("a process {part}"), async || {
            let mut processes = procfs::process::all_processes()?.flatten();
            let found = processes.find(|process| {
                let line = process.cmdline().unwrap_or_default().join(" ");
                let is_ours = process.cwd().is_ok_and(|folder| folder.starts_with(&data));
                is_ours && line.contains(part)
            });
            Ok(found.map(|process| process.pid).ok_or("none"))
        })
        .await?;
        Ok(kill(Pid::from_raw(pid), signal)?)
    }
}

/// Proves: every order that the shop reports as placed has exactly one payment, one event and one parcel, and a
/// refused order has none, although each process of the shop is killed while orders are placed.
#[tokio::test(flavor = "multi_thread")]
async fn a_shop_loses_and_repeats_nothing_while_everything_is_killed() -> anyhow::Result<()> {
    let shop = Shop::open()?;
    shop.wait_more_orders().await?;
    ensure!(shop.placed()?.contains(&1), "the first order was refused");
    for victim in VICTIMS {
        shop.signal(victim, Signal::SIGKILL).await?;
        shop.wait_more_orders().await?;
        shop.wait_prepared().await?;
        shop.signal("shop.py", Signal::SIGKILL).await?;
    }
    // The process that was just killed may still be in the list. If it got this signal, the next one would place
    // more orders.
    shop.wait_more_orders().await?;
    shop.signal("shop.py", Signal::SIGSTOP).await?;
    let reported = shop.placed()?.len();
    let mut audit = Shop::command(&shop.folder, &shop.ports)?;
    let audit = audit.arg("audit").output().await?;
    ensure!(audit.status.success(), "{audit:?}");
    let found = String::from_utf8(audit.stdout)?;
    let placed = found.split(' ').next().unwrap_or_default().parse::<usize>();
    // The last order may be placed, but not reported.
    let placed = placed.with_context(|| found.clone())?;
    ensure!(
        (reported..=reported + 1).contains(&placed),
        "{reported} orders are reported as placed. The audit says: {found}"
    );
    Ok(())
}
