//! `triumvir check`: finds all that would keep a replica and its participants from working. It changes nothing.

mod data;
mod database;
mod network;
mod participants;
mod present;
mod report;

use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use clap::Arg;
use triumvir_adapter::copies::contained;
use triumvir_adapter::needs::Lack;
use triumvir_transport::{Credentials, CredentialsError};

use self::present::Present;
use self::report::{Check, lack};
use super::cert::SOON;
use super::server::{self, CERTIFICATE, Server};
use crate::logging::LogSettings;
use crate::output::Output;
use crate::settings::{Effective, Layers, Settings};
use crate::usage;

pub(crate) const HELP: &str = "\
It tries the settings, the certificate, the data directory, the ports, the other replicas, each
broker and service, and each database's settings and rights. It prints all that is missing, with the
SQL that mends it, and changes nothing. The exit status is 2 if anything is missing. Warnings do not count.

It takes all flags and variables of `triumvir server`. Run it as the user of the replica.

Examples:
  sudo -u triumvir triumvir check
  sudo -u triumvir triumvir check --running --config /etc/triumvir/next.toml";

/// The configuration file of an installed replica.
const INSTALLED: &str = "/etc/triumvir/server.toml";

/// Arguments of `triumvir check`.
#[derive(Debug, clap::Args)]
#[command(mut_args = only_own_in_help)]
pub(crate) struct Args {
    #[command(flatten)]
    settings: Settings<Server>,
    /// The replica runs already, so its ports and its data directory may be in use
    #[arg(long)]
    running: bool,
    /// Only warn about the servers of these participants, such as a database that is down
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    tolerate: Vec<String>,
}

fn only_own_in_help(option: Arg) -> Arg {
    match option.get_id().as_str() {
        "running" | "tolerate" => option,
        "config" => option.help(format!(
            "The replica's configuration file [default: {INSTALLED}, unless a flag or a variable names the initial cluster]"
        )),
        _ => option.hide(true),
    }
}

/// Checks everything, and prints the report.
///
/// # Errors
///
/// Stdout cannot be written.
pub(crate) async fn run(args: Args, output: &Output) -> anyhow::Result<ExitCode> {
    let Args {
        mut settings,
        running,
        tolerate,
    } = args;
    if settings.file.is_none()
        && !Layers::merge(&settings).is_ok_and(|given| given.is_set("initial_cluster"))
    {
        settings.file = Some(INSTALLED.into());
    }
    if settings.dump {
        return server::run(&settings, output).await;
    }
    let source = settings
        .file
        .as_ref()
        .map(|file| file.display().to_string());
    let mut own = Check::new(
        "settings",
        source.as_deref().unwrap_or("flags and variables"),
    );
    own.lacks.extend(usage::check_environment().err().map(lack));
    let effective = match server::load(&mut settings) {
        Ok(effective) => effective,
        Err(failure) => {
            own.summary += "; nothing else can be checked yet";
            return report::show(&[own.with([lack(failure)])], output);
        }
    };
    let certificate = certificate(effective.config.credentials());
    // A certificate that should name the replica is a fault of the settings, too.
    own.lacks
        .extend(faults(&effective).filter(|one| !certificate.lacks.contains(one)));
    let recipes = server::recipes(&effective)?;
    let unknown = tolerate.iter().filter(|name| !recipes.contains_key(*name));
    own.lacks.extend(
        unknown.map(|name| Lack::new(format!("--tolerate: there is no participant {name}"))),
    );
    let (data, has_run) = data::check(&effective.config, running);
    let mut checks = vec![own, certificate, data, network::ports(&effective, running)];
    let participants = async {
        let present = Present::find(&effective.config).await;
        participants::check(&recipes, &present, running, &tolerate).await
    };
    let (replicas, participants) = tokio::join!(
        network::replicas(&effective.config, running || has_run),
        participants
    );
    checks.extend(replicas.into_iter().chain(participants));
    report::show(&checks, output)
}

/// What the start would refuse.
fn faults(effective: &Effective<Server>) -> impl Iterator<Item = Lack> {
    let (config, extra) = (&effective.config, &effective.extra);
    let mut faults = server::faults(effective);
    faults.extend(super::logins::check(config, extra.issuer.clone(), extra.console.clone()).err());
    let (log, log_format) = (extra.log.clone(), extra.log_format);
    faults.extend(LogSettings { log, log_format }.filter().err());
    faults.into_iter().map(lack)
}

/// Loading has verified the chain, the dates, the key and the owner.
fn certificate(loaded: Result<Credentials, CredentialsError>) -> Check {
    let check = |summary: &str| Check::new("certificate", summary);
    let (owner, ends) = match loaded.map(|own| own.identity().zip(own.ends())) {
        Ok(Some(found)) => found,
        Ok(None) => return check("none; connections are not encrypted"),
        Err(error) => return check("cannot be used").with([Lack::new(error).next(CERTIFICATE)]),
    };
    let left = ends.duration_since(SystemTime::now()).unwrap_or_default();
    let days = left.as_secs() / (24 * 60 * 60);
    let soon = Lack::warning(format!("the certificate or its CA expires in {days} days"));
    let soon = soon.next("renew it as docs/run/security.md says");
    check(&format!("{owner}, valid for {days} more days")).with((left < SOON).then_some(soon))
}

/// Runs `work` on a thread of its own. So neither a resolver that hangs nor a driver that panics keeps back the report.
async fn within<T: Send + 'static>(
    time: Duration,
    work: impl AsyncFnOnce() -> T + Send + 'static,
) -> Result<T, String> {
    let done = tokio::time::timeout(time, contained(work)).await;
    done.map_err(|_| format!("no answer within {time:?}"))?
}
