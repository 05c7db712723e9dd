//! Writers that change two PostgreSQL databases on two servers, each its own account in both. If a reader finds two
//! different numbers in an account, it has seen half of a transaction.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use futures::future::try_join_all;
use tokio::sync::watch;
use tokio::task::JoinSet;
use triumvir_client::{Client, CommitError, Failure, draw_txn, prepare_statement, prepared};
use triumvir_postgres::Console;
use triumvir_testkit::{Cluster, Postgres};
use triumvir_tests::{DEADLINE, PARTICIPANTS, Setup, System};

/// Takes a snapshot, which lasts until the next transaction of the connection.
const BEGIN: &str = "rollback; begin isolation level repeatable read read only; select 1";
const READ: &str = "select string_agg(id || ':' || n, ' ' order by id) from account";

pub(crate) struct Accounts {
    /// Declared before the servers, so that it ends first.
    pub(crate) system: System,
    pub(crate) servers: [Postgres; 2],
    writers: JoinSet<anyhow::Result<()>>,
    /// By writer: how long each of its commits took.
    commits: Vec<watch::Receiver<Vec<Duration>>>,
}

impl Accounts {
    /// Starts the servers, a cluster and some writers.
    pub(crate) async fn open(writers: u32) -> anyhow::Result<Self> {
        let (first, second) = tokio::try_join!(Postgres::start(&[]), Postgres::start(&[]))?;
        let servers = [first, second];
        for server in &servers {
            let account = format!(
                "create table account as select id, 0 as n from generate_series(1, {writers}) id"
            );
            server.psql("postgres", &[&account]).await?;
        }
        let urls = PARTICIPANTS.into_iter().zip(&servers);
        let urls = urls.map(|(name, server)| (name.to_owned(), server.url("postgres")));
        // On a busy machine, a second can be too short.
        let setup = Setup::new().replicas_with(&["--hold-max", "10s"]);
        let setup = setup.environment(
            "TRIUMVIR_LOG",
            "info,triumvir_replica::owner::parts::holds=debug",
        );
        let mut accounts = Self {
            system: System::start_with(setup.databases(urls)).await?,
            servers,
            writers: JoinSet::new(),
            commits: Vec::new(),
        };
        for id in 1..=writers {
            let (client, consoles) = (accounts.system.client.clone(), accounts.consoles().await?);
            let (times, commits) = watch::channel(Vec::new());
            accounts.commits.push(commits);
            accounts.writers.spawn(async move {
                loop {
                    let took = write(&client, &consoles, id).await?;
                    times.send_modify(|times| times.extend(took));
                }
            });
        }
        Ok(accounts)
    }

    /// A connection to each database.
    pub(crate) async fn consoles(&self) -> anyhow::Result<Vec<Console>> {
        let open = async |server: &Postgres| {
            let opened = Console::connect(&server.url("postgres"), DEADLINE).await;
            opened.map_err(anyhow::Error::msg)
        };
        try_join_all(self.servers.iter().map(open)).await
    }

    /// Runs a command with `--at` for both databases. On a busy machine, it repeats the command as its status demands.
    pub(crate) fn run(
        &self,
        line: &[&str],
        rest: &[&str],
    ) -> impl Future<Output = anyhow::Result<String>> + use<> {
        let options = self.system.cluster.command_options();
        let mut line: Vec<_> = line.iter().map(ToString::to_string).collect();
        let at = PARTICIPANTS.iter().zip(&self.servers);
        line.extend(at.map(|(name, server)| format!("--at={name}={}", server.url("postgres"))));
        line.extend(rest.iter().map(ToString::to_string));
        async move {
            let options = options?;
            let line: Vec<_> = options.iter().chain(&line).map(String::as_str).collect();
            loop {
                let ran = triumvir_tests::run(&line).await?;
                match ran.status {
                    Some(0) => return Ok(ran.stdout),
                    Some(6) => {}
                    _ => anyhow::bail!("{ran:?}"),
                }
            }
        }
    }

    /// Waits until every writer has committed some more transactions.
    pub(crate) async fn wait_progress(&mut self) -> anyhow::Result<()> {
        let counts = || self.commits.iter().map(|times| times.borrow().len());
        let before: Vec<_> = counts().collect();
        let probe = async |_: &mut Cluster| {
            let now: Vec<_> = counts().collect();
            if now.iter().zip(&before).all(|(now, was)| *now >= was + 3) {
                return Ok(());
            }
            Err(format!("commits: {before:?}, then {now:?}"))
        };
        let cluster = &mut self.system.cluster;
        tokio::select! {
            waited = cluster.wait_until("the writers to go on", probe) => Ok(waited?),
            ended = self.writers.join_next() => anyhow::bail!("a writer has ended: {ended:?}"),
        }
    }

    /// How long each successful commit request of the writers took.
    pub(crate) fn commits(&self) -> Vec<Duration> {
        let writers = self.commits.iter();
        writers.flat_map(|times| times.borrow().clone()).collect()
    }

    /// How long each hold has held commits back, according to the logs of the leaders.
    pub(crate) fn pauses(&self) -> anyhow::Result<Vec<Duration>> {
        let mut pauses = Vec::new();
        for replica in self.system.cluster.replicas() {
            for line in std::fs::read_to_string(replica.log())?.lines() {
                if let Some((_, took)) = line.split_once("commits were held back took=") {
                    pauses.push(duration(took).with_context(|| format!("no time in {line}"))?);
                }
            }
        }
        Ok(pauses)
    }
}

/// Parses a duration as `Debug` writes it.
fn duration(text: &str) -> Option<Duration> {
    let units = [("ns", 1e-9), ("µs", 1e-6), ("ms", 1e-3), ("s", 1.0)];
    units.into_iter().find_map(|(unit, seconds)| {
        let count: f64 = text.strip_suffix(unit)?.parse().ok()?;
        Some(Duration::from_secs_f64(count * seconds))
    })
}

/// Adds 1 to the account `id` in both databases. Returns how long the commit request took, unless it was aborted.
async fn write(client: &Client, consoles: &[Console], id: u32) -> anyhow::Result<Option<Duration>> {
    let txn = draw_txn();
    for (name, console) in PARTICIPANTS.iter().zip(consoles) {
        let prepare = prepare_statement(name, txn, "");
        let work = format!("begin; update account set n = n + 1 where id = {id}; {prepare}");
        console.run(&work).await.map_err(anyhow::Error::msg)?;
    }
    let transaction = client.transaction().id(txn).at("orders", prepared());
    let asked = Instant::now();
    match transaction.at("stock", prepared()).commit().await {
        Ok(_) => Ok(Some(asked.elapsed())),
        Err(CommitError::Aborted { .. }) => Ok(None),
        Err(error) => Err(error).context("a commit"),
    }
}

/// Reads both databases in snapshots that begin during a hold. The consoles are pairs, one for each database.
///
/// # Errors
///
/// The outer one: the databases do not answer. The inner one: the snapshots are not good.
pub(crate) async fn read(
    client: &Client,
    consoles: &[Console],
) -> anyhow::Result<Result<(), Failure>> {
    let hold = match client.hold(PARTICIPANTS, Duration::MAX).await {
        Ok(hold) => hold,
        Err(refused) => return Ok(Err(refused)),
    };
    let run = async |sql: &str| {
        let running = consoles.iter().map(|console| console.run(sql));
        try_join_all(running).await.map_err(anyhow::Error::msg)
    };
    run(BEGIN).await?;
    if let Err(refused) = hold.end().await {
        return Ok(Err(refused));
    }
    let found = run(READ).await?;
    for pair in found.chunks(2) {
        ensure!(pair[0] == pair[1], "half a transaction is seen: {pair:?}");
    }
    Ok(Ok(()))
}
