//! `triumvir install`: makes this machine a replica of a prepared cluster.

mod majority;
mod readiness;
mod restart;
mod service;
mod source;
mod target;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use self::readiness::Demand;
use self::restart::Running;
use self::service::Action;
use self::source::Source;
use self::target::{ROOT, Target};
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::Output;

pub(crate) const HELP: &str = "\
Run it as root. It runs `triumvir check` as the user triumvir, copies the files into
/etc/triumvir, and enables and starts the replica and its hourly backup. A replica that runs
is restarted only if it cannot reload the changes, or if its program was upgraded, and only
while the others keep a majority. Without systemd, the command prints what to run. It refuses
the directory of another machine or cluster.

Exit status: 0 if the replica is ready, or waits for the other machines of a new cluster.
2 if nothing was installed. 6 if the directory is installed, but the replica is not ready or
keeps former settings that --tolerate does not excuse: then do not go on with the next
machine.

Examples:
  triumvir install tv1.example.com
  triumvir install --replace tv1.example.com";

/// Arguments of `triumvir install`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// This machine's directory from `triumvir cluster init`: a copy of machines/HOST
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Replace the files in /etc/triumvir that differ
    #[arg(long)]
    replace: bool,
    /// Go on although these participants do not work: their server is down, or does not have the new password yet
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    tolerate: Vec<String>,
    /// Go on whatever `triumvir check` finds
    #[arg(long)]
    ignore_check: bool,
    /// Go on although the machine's name does not resolve to one of its own addresses, such as behind NAT
    #[arg(long)]
    ignore_address: bool,
    /// Restart the replica although commits pause meanwhile, because another replica is not ready
    #[arg(long)]
    ignore_majority: bool,
    /// How long the replica may take to become ready
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = crate::globals::time)]
    wait: Duration,
}

impl Args {
    /// Whether `--tolerate` names this participant, or the database with its journal.
    fn tolerates(&self, source: &Source, name: &str) -> bool {
        let journal = source.file.of_participant(name, "journal");
        let mut names = self.tolerate.iter().map(String::as_str);
        names.any(|one| one == name || Some(one) == journal)
    }
}

/// Installs the directory, and waits for the replica.
///
/// # Errors
///
/// The directory is refused, the service does not start, or the replica does not become ready.
pub(crate) async fn run(args: &Args, output: &Output) -> anyhow::Result<ExitCode> {
    let source = Source::read(&args.directory)?;
    let target = Target::open()?;
    target.admit(&source, args.replace)?;
    if !args.ignore_address && !target.has_address_of(&source) {
        source.check_address()?;
    }
    let is_running = service::is_running(target.file.as_ref()).await;
    let process = match is_running {
        true => Running::find(&source).await,
        false => None,
    };
    restart::settle(process.as_ref())?;
    let staged = target.stage(&source)?;
    let has_passed = target.check(&staged, is_running, &args.tolerate)?;
    if !has_passed && !args.ignore_check {
        let next = "mend what it has found, and retry. If a participant's server is down, or does not have the new password \
                    yet, add --tolerate NAME";
        return Err(
            Failure::usage("the check has failed, so nothing was installed")
                .next(next)
                .into(),
        );
    }
    let needs_restart = restart::is_owed()
        || target.needs_restart(&source)
        || process.as_ref().is_some_and(|one| one.is_outdated);
    if needs_restart {
        if is_running && !args.ignore_majority {
            majority::check(&source).await?;
        }
        restart::owe(None)?;
    }
    let has_changed = target.replace(&source, staged).map_err(|failure| {
        Failure::new(Exit::Internal, failure.message)
            .next("mend that, and run the command again to finish the installation")
    })?;
    let action = match (is_running, needs_restart, has_changed) {
        (false, ..) => Action::Start,
        (true, true, _) => Action::Restart,
        (true, false, true) => Action::Reload,
        (true, false, false) => Action::Keep,
    };
    let (id, cluster) = (source.id, source.file.cluster());
    output.note(format!(
        "replica {id} of the cluster {cluster} is installed in {ROOT}"
    ));
    let by_hand = service::apply(action)?;
    match by_hand.is_some() && is_running {
        true => restart::owe(process.as_ref())?,
        false => restart::forget()?,
    }
    let (state, text) = match by_hand {
        Some(steps) => ("installed", steps),
        None => {
            let demand = |name: &str| match (args.tolerates(&source, name), has_passed) {
                (true, _) => Demand::Nothing,
                (false, false) => Demand::Reloaded,
                (false, true) => Demand::Working,
            };
            let silent = readiness::wait(&source, &demand, args.wait, output).await?;
            describe(action, &silent)
        }
    };
    let report = serde_json::json!({"cluster": cluster, "replica": id, "action": action, "state": state, "message": text});
    output.show(&report, || text.clone())?;
    Ok(Exit::Ok.into())
}

/// The state of a replica that waits for the `silent` machines, and its text.
fn describe(action: Action, silent: &[String]) -> (&'static str, String) {
    let action = action.text();
    if silent.is_empty() {
        return ("ready", format!("the replica {action}, and is ready"));
    }
    let text = format!(
        "the replica {action}, and cannot be ready before it reaches {}\ninstall the other machines. If you have, check \
         their names and firewalls",
        silent.join(" and ")
    );
    ("waiting", text)
}
