//! `triumvir backup restore`: makes the data folder of a new cluster from the last known state of a lost one.

use std::io::{IsTerminal as _, stdin};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use futures::future::join_all;
use humantime_serde::re::humantime::parse_duration;
use serde::Serialize;
use tokio::net::TcpStream;
use tokio::time::timeout;
use triumvir_replica::recovery::{FOUNDER_MAX, LastState, NewReplica, PARTIAL};

use super::super::members::{new_replica, quoted};
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::Output;
use crate::view;

pub(crate) const HELP: &str = "\
Use this if a majority of the replicas is lost for good. If they are only unreachable, repair
the network instead. With two of three replicas left, use `triumvir cluster remove` and `add`.

The new cluster begins with one replica, under an id that was never used. Former replicas can
never run again, also if they come back. Participants come back by themselves, and finish what
they have prepared. Clients that ask for a transaction of which only the lost cluster knew the
outcome hear that it has expired (TV0004, outcome unknown), never that it is aborted.

The directory or file that you restore from does not change.

Examples:
  triumvir backup restore /var/lib/triumvir/server --data /var/lib/triumvir/new --replica 4=tv3:7401
  triumvir backup restore /backup/triumvir --data new --replica 4=tv3:7401
  triumvir backup restore --nothing --cluster production --data new --replica 101=tv1:7401";

/// How long a former replica may take to accept a connection.
const CONNECT_TIME: Duration = Duration::from_secs(2);

/// Arguments of `triumvir backup restore`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The data directory of a replica that is left, or a file of `triumvir backup save`. `-` reads stdin
    #[arg(
        value_name = "DIR|FILE",
        required_unless_present = "nothing",
        conflicts_with = "nothing"
    )]
    source: Option<PathBuf>,
    /// Nothing is left but the participants
    #[arg(long, requires = "cluster")]
    nothing: bool,
    /// The name of the cluster, with --nothing
    #[arg(long, value_name = "NAME", requires = "nothing")]
    cluster: Option<String>,
    /// The directory to make. It must not exist, or be empty
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// The new replica: an id that was never used, and its address. With --nothing, 101 is a good id
    #[arg(long, value_name = "ID=HOST:PORT", value_parser = new_replica)]
    replica: (u64, String),
    /// For so long, ids that applications make themselves are refused, because the lost cluster may have used them. If it
    /// has not answered for five minutes, 0s is enough
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = parse_duration)]
    ids_ahead: Duration,
    /// Do not ask
    #[arg(long)]
    yes: bool,
}

#[derive(Debug, Serialize)]
struct Report {
    cluster: String,
    source: String,
    data: PathBuf,
    /// Ids up to this time belong to the lost cluster.
    ids_until: String,
    /// The sagas that were open.
    stuck_sagas: usize,
    /// The command that starts the new cluster.
    command: String,
}

/// Makes the data folder of a new cluster.
///
/// # Errors
///
/// A former replica still answers, the arguments do not fit, or the folder cannot be written.
pub(crate) async fn run(args: &Args, output: &Output) -> anyhow::Result<ExitCode> {
    check_empty(&args.data)?;
    let state = match (&args.source, &args.cluster) {
        (Some(source), _) => super::read(source)?,
        (None, cluster) => LastState::nothing(cluster.clone().unwrap_or_default()),
    };
    let (replica, address) = args.replica.clone();
    check_id(replica, &state)?;
    refuse_if_answered(&state).await?;
    output.say(given_up(&state, args))?;
    if !args.yes {
        confirm(&state.cluster, output)?;
    }
    let (cluster, source) = (state.cluster.clone(), state.source.clone());
    let stuck_sagas = state.open_sagas();
    let new = NewReplica {
        replica,
        address: address.clone(),
        data: args.data.clone(),
        ids_ahead: args.ids_ahead,
        by: user(),
    };
    let until = state.restore(&new).await;
    let until = until.map_err(|error| super::unreadable(&error))?;
    let command = format!(
        "triumvir server --replica {replica} --cluster {} --initial-cluster {replica}={} --data {}",
        quoted(&cluster),
        quoted(&address),
        quoted(&args.data.display().to_string())
    );
    let report = Report {
        cluster,
        source,
        data: args.data.clone(),
        ids_until: view::instant(until.saturating_mul(1000)),
        stuck_sagas,
        command,
    };
    output.show(&report, || report.text())?;
    Ok(Exit::Ok.into())
}

fn check_empty(data: &Path) -> Result<(), Failure> {
    let mut files = std::fs::read_dir(data).into_iter().flatten().flatten();
    // A new file system has `lost+found`.
    if files.all(|file| file.file_name() == "lost+found" || file.file_name() == PARTIAL) {
        return Ok(());
    }
    let message = format!("{} is not empty", data.display());
    Err(Failure::usage(message).next("name a new directory with --data"))
}

fn check_id(replica: u64, state: &LastState) -> Result<(), Failure> {
    let highest = state.highest_replica();
    if replica > highest && replica <= FOUNDER_MAX {
        return Ok(());
    }
    let message =
        format!("the id {replica} cannot be used: the lost cluster has used ids up to {highest}");
    Err(Failure::usage(message).next(format!("use --replica {}=HOST:PORT", highest + 1)))
}

/// Refuses if something answers at the address of a former replica: the cluster may still run.
async fn refuse_if_answered(state: &LastState) -> Result<(), Failure> {
    let members = state.members();
    let answers = members.values().map(|address| async move {
        let connected = timeout(CONNECT_TIME, TcpStream::connect(address)).await;
        matches!(connected, Ok(Ok(_))).then(|| address.clone())
    });
    let answered: Vec<_> = join_all(answers).await.into_iter().flatten().collect();
    if answered.is_empty() {
        return Ok(());
    }
    let message = format!("a former replica still answers at {}", answered.join(", "));
    Err(Failure::new(Exit::Refused, message).next(
        "if a majority still runs, nothing is lost: repair the others. Otherwise stop this replica first",
    ))
}

fn given_up(state: &LastState, args: &Args) -> String {
    let members = state.members();
    let replicas: Vec<_> = members.keys().map(ToString::to_string).collect();
    let replicas = match replicas.is_empty() {
        true => "all".to_owned(),
        false => replicas.join(", "),
    };
    let newest = state.newest_millis();
    let newest = newest.map_or("none".to_owned(), |at| {
        view::instant(at.saturating_mul(1000))
    });
    format!(
        "cluster {}, from {}; newest transaction: {newest}\n\
         given up:\n  \
           former replicas  {replicas}: they can never run again\n  \
           outcomes         those that are not in this state. Participants finish them; clients hear that they are \
         unknown (expired, TV0004)\n  \
           sagas            open ones ({}) are stuck until you retry them. Any that started later are lost, perhaps \
         half done\n  \
           revocations      hosted adapters repeat later ones. Without any, repeat them as soon as the new replica runs\n  \
           new ids          for {}, only the cluster makes valid ones (see --ids-ahead)\n\
         If the other replicas are only unreachable, stop here and repair the network.",
        view::plain(&state.cluster),
        view::plain(&state.source),
        state.open_sagas(),
        view::duration(args.ids_ahead),
    )
}

fn confirm(cluster: &str, output: &Output) -> Result<(), Failure> {
    if !stdin().is_terminal() {
        return Err(Failure::usage("nothing was done: --yes is missing"));
    }
    output.note("Type the name of the cluster to go on:");
    let mut line = String::new();
    match stdin().read_line(&mut line) {
        Ok(_) if line.trim() == cluster => Ok(()),
        _ => Err(Failure::usage(
            "nothing was done: this is not the name of the cluster",
        )),
    }
}

/// The user of the operating system.
fn user() -> String {
    let names = ["SUDO_USER", "USER", "LOGNAME"];
    let name = names.into_iter().find_map(|name| std::env::var(name).ok());
    name.unwrap_or_default()
}

impl Report {
    fn text(&self) -> String {
        let sagas = match self.stuck_sagas {
            0 => String::new(),
            stuck => format!(
                "\n\nstuck sagas: {stuck}. The lost cluster may have run further steps. After `triumvir backup close`:\n  \
                 triumvir saga list --stuck            compare them with your data\n  \
                 triumvir saga skip …                  for each step that has happened, or it happens twice\n  \
                 triumvir saga retry --restored --yes"
            ),
        };
        format!(
            "\nthe new cluster is in {}. Start it:\n  {}\nThen add replicas: with `triumvir cluster update` if you have the cluster's directory, and \
             otherwise with `triumvir cluster add`{sagas}\n\nSagas that started after this state are lost. When the databases are \
             back, list those that have run a local step:\n  triumvir saga lost",
            self.data.display(),
            self.command
        )
    }
}
