//! The command line of `triumvir chaos`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use futures::future::BoxFuture;
use humantime_serde::re::humantime::parse_duration;
use serde::Serialize;
use triumvir_client::Credentials;
use triumvir_terminal::exit::Exit;
use triumvir_terminal::failure::Failure;
use triumvir_terminal::output::Output;

use crate::check::{Verdict, judge};
use crate::faults::{Kind, LOST_MAJORITY, kind};
use crate::history::History;
use crate::{local, report, run, store};

/// What `--help` prints after the options.
pub const HELP: &str = "\
The command runs transactions on a cluster while it kills, pauses and disturbs processes. At
the end it checks that each transaction is at all of its participants or at none. With
--watch it makes no faults, so that you can do the damage yourself. A few sagas run, too:
each of their steps must happen once.

It can break a running cluster only if all processes were started with --allow-chaos.

The participants can be key-value stores and databases. PostgreSQL needs --allow-sql. The
command uses only keys that begin with `triumvir-chaos/`, and in each database one table of
its own. It removes its data at the end. Others, such as message brokers, need --other.

With --outbox, it also writes rows to the outbox of a database, in ordinary transactions.
Each committed row must arrive once, and in the order of its key.

The exit status is 0 only if the verdict is good.

Examples:
  triumvir chaos --local --for 10m --seed 7
  triumvir chaos --local --fault lost-machine --participant ledger=postgres://localhost/ledger
  triumvir chaos --at orders --at stock --for 10m
  triumvir chaos --watch --at orders --at stock --for 10m
  triumvir chaos check triumvir-chaos-2026-03-01T12-00-00";

/// The name of the report in the run's folder.
const REPORT_FILE: &str = "report.html";

/// Arguments of `triumvir chaos`.
#[derive(Clone, Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct Args {
    #[command(subcommand)]
    command: Option<ChaosCommand>,
    #[command(flatten)]
    run: RunArgs,
}

impl Args {
    /// The names and URLs of the participants that `--local` adds.
    #[must_use]
    pub fn participants(&self) -> &[(String, String)] {
        &self.run.participant
    }

    /// Lets the replicas host the one with this `name`. Its database must be able to hold the journal. Otherwise it gets a
    /// process with a data directory.
    pub fn host(&mut self, name: &str) {
        self.run.hosted.insert(name.to_owned());
    }
}

#[derive(Clone, Debug, clap::Subcommand)]
enum ChaosCommand {
    /// Judge the history of an earlier run again
    Check {
        /// The directory of the run
        folder: PathBuf,
    },
}

/// Reads how long to run.
fn time(text: &str) -> Result<Duration, String> {
    match parse_duration(text) {
        Ok(time) if time < Duration::from_secs(1) => {
            Err("a run needs at least a second".to_owned())
        }
        parsed => parsed.map_err(|error| error.to_string()),
    }
}

/// Reads a database and the destinations of its outbox.
fn outbox(text: &str) -> Result<(String, String), &'static str> {
    let (name, list) = text.split_once('=').ok_or("expected NAME=LIST")?;
    Ok((name.to_owned(), list.to_owned()))
}

/// The settings of a run.
#[derive(Clone, Debug, clap::Args)]
pub struct RunArgs {
    /// Start a cluster on this machine for the run, and remove it at the end
    #[arg(long)]
    pub(crate) local: bool,
    /// With --local: a database, a message broker or a service that participates, too, such as
    /// NAME=postgres://HOST/DATABASE. Repeat the flag for several
    #[arg(long, visible_alias = "postgres", value_name = "NAME=URL", requires = "local",
        value_parser = local::participant)]
    pub(crate) participant: Vec<(String, String)>,
    /// Those of them that the replicas host.
    #[arg(skip)]
    pub(crate) hosted: BTreeSet<String>,
    /// A message broker, a service or another participant that gets only the ids of transactions. The file says how
    #[arg(long, value_name = "NAME=FILE", value_parser = store::other)]
    pub(crate) other: Vec<(String, store::Other)>,
    /// A participant of the running cluster that participates. Name at least two
    #[arg(long, value_name = "NAME", conflicts_with = "local")]
    pub(crate) at: Vec<String>,
    /// Also write rows to the outbox of this database, such as ledger=events,saga.chaos. A destination is a broker of
    /// --other, or saga.chaos
    #[arg(long, value_name = "NAME=LIST", value_parser = outbox)]
    pub(crate) outbox: Option<(String, String)>,
    /// The URL of that database, if the cluster is running already
    #[arg(
        long,
        value_name = "URL",
        requires = "outbox",
        conflicts_with = "local"
    )]
    pub(crate) outbox_url: Option<String>,
    /// With --local: half of the clients work on their own connections to the databases in MariaDB, and carry the votes
    #[arg(long, requires = "local")]
    pub(crate) carry: bool,
    /// Make no faults: only run transactions and judge them
    #[arg(long, conflicts_with = "local")]
    pub(crate) watch: bool,
    /// Make only faults of this kind. Repeat the flag for several kinds
    #[arg(long = "fault", value_name = "KIND", conflicts_with = "watch", value_parser = kind())]
    pub(crate) faults: Vec<Kind>,
    /// Also make faults that stop the whole cluster, such as killing a majority of the replicas
    #[arg(long, conflicts_with = "watch")]
    pub(crate) beyond_majority: bool,
    /// How long to run
    #[arg(long = "for", value_name = "TIME", default_value = "1m", value_parser = time)]
    pub(crate) time: Duration,
    /// How many transactions to send in a second, at most
    #[arg(long, value_name = "N", default_value_t = 100,
        value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) rate: u32,
    /// Determines the faults and the transactions. Default: a random number
    #[arg(long, value_name = "N")]
    pub(crate) seed: Option<u64>,
    /// The directory for the report, which must not exist yet. Default: triumvir-chaos-TIME
    #[arg(long, value_name = "DIR")]
    pub(crate) folder: Option<PathBuf>,
    /// Keep the history even if the verdict is good
    #[arg(long)]
    pub(crate) keep: bool,
}

impl RunArgs {
    /// The URLs of the databases whose votes applications are to carry.
    pub(crate) fn carrying(&self) -> BTreeMap<String, String> {
        let all = self.participant.iter();
        all.filter(|(_, url)| self.carry && url.starts_with("mysql:"))
            .cloned()
            .collect()
    }

    /// A run without faults of its own. The cluster may forget outcomes while it goes on.
    pub(crate) fn watch(time: Duration, rate: u32) -> Self {
        Self {
            local: false,
            participant: Vec::new(),
            hosted: BTreeSet::new(),
            other: Vec::new(),
            at: Vec::new(),
            outbox: None,
            outbox_url: None,
            carry: false,
            watch: true,
            faults: vec![LOST_MAJORITY],
            beyond_majority: false,
            time,
            rate,
            seed: None,
            folder: None,
            keep: true,
        }
    }
}

/// The result in JSON.
#[derive(Serialize)]
struct Summary<'a> {
    seed: u64,
    folder: String,
    #[serde(flatten)]
    verdict: &'a Verdict,
}

/// Runs the command on the cluster with these `replicas`. `timeout` is the timeout of one transaction.
///
/// # Errors
///
/// The cluster is not healthy at the start, a participant does not exist, or the history cannot be
/// written or read. If the verdict is bad, the exit status says so.
pub fn run<'a>(
    args: &'a Args,
    replicas: Vec<String>,
    credentials: Credentials,
    timeout: Duration,
    output: &'a Output,
) -> BoxFuture<'a, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        let (folder, keep) = match &args.command {
            Some(ChaosCommand::Check { folder }) => (folder.clone(), true),
            None => {
                let folder = run::run(&args.run, replicas, credentials, timeout, output).await?;
                (folder, args.run.keep)
            }
        };
        let history = History::read(&folder).map_err(|error| {
            let next =
                "name the directory of a run. After a good verdict it has a history only with --keep";
            Failure::usage(error.to_string()).next(next)
        })?;
        let verdict = judge(&history);
        let page = folder.join(REPORT_FILE);
        let written = report::page(&history, &verdict)?;
        std::fs::write(&page, written).with_context(|| format!("writing {}", page.display()))?;
        let summary = Summary {
            seed: history.run.seed,
            folder: folder.display().to_string(),
            verdict: &verdict,
        };
        output.show(&summary, || report::text(&history, &verdict, output))?;
        output.note(format!("\nreport: {}", page.display()));
        if verdict.good {
            if !keep {
                run::remove_evidence(&folder)
                    .with_context(|| format!("tidying {}", folder.display()))?;
            }
            return Ok(Exit::Ok.into());
        }
        output.note(format!(
            "{0} also has the history and the logs. `triumvir chaos check {0}` judges them again",
            folder.display()
        ));
        Ok(Exit::Check.into())
    })
}
