//! `triumvir server`: runs a coordinator replica.

mod digests;
mod settings;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;

use tokio::signal::unix::{SignalKind, signal};
use tonic::service::Routes;
use triumvir_replica::{Config, Hosting, ReplicaError, Shutdown};
use triumvir_transport::Exposed;

pub(crate) use self::settings::{RELOADED, Server, faults, load, not_reloaded};
use super::participant::hosted::{Host, Tables};
use super::participant::reload::{Copies, Recipe};
use crate::allow_chaos;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::logging::LogSettings;
use crate::output::Output;
use crate::process::Signals;
use crate::settings::{Effective, Layers, Settings};

pub(crate) const HELP: &str = "\
A flag overrides its environment variable, which overrides the configuration file.
An empty variable counts as not set. --dump-config prints all settings with their
sources, in the format of the file.

For production, `triumvir cluster init` writes the file and the certificates.

To run three replicas on one machine, start each in its own terminal:
  triumvir server --replica 1 --initial-cluster 1=127.0.0.1:7401,2=127.0.0.1:7402,3=127.0.0.1:7403
  triumvir server --replica 2 --initial-cluster (the same list)
  triumvir server --replica 3 --initial-cluster (the same list)

Add your databases to each of the three commands:
  --database orders=postgres://app@db1/orders --database stock=mysql://app@db2/stock

Each replica then runs a copy of each database's adapter. One copy works, and another one
takes over if it is lost. Their journal is in two tables of the database. Other users of the
machine can read a command line, so put URLs with passwords in the variables
TRIUMVIR_DATABASE_ORDERS and TRIUMVIR_DATABASE_STOCK, or in files: --database orders=file:PATH.

In the configuration file, [database.NAME] has url or url_file, and its own values for keys of
[adapters]. A broker, a service or webhooks have a table [participant.NAME], with kind, url or
url_file, and the database for its journal: see docs/run/participants.md. The replica reloads
these tables and the files with URLs when they change, and at SIGHUP.

After a stop or a crash, start the replica with the same command. To add a replica to a
running cluster, use `triumvir cluster add`.

Applications can also use HTTP with JSON. The interface is described at /v1/openapi.json
on the HTTP port, and the metrics are at /metrics. By default the HTTP port is the gRPC
port plus 100, and accepts connections only from this machine.

If other machines connect, use --tls. See docs/run/security.md. With the tables
[issuer.NAME] and [console] of the configuration file, the replica also accepts tokens,
and serves the console. See docs/run/tokens.md.

After SIGTERM or SIGINT the replica hands its databases over, finishes running transactions
and stops. A second signal stops it at once.";

/// The advice if the certificate cannot be used.
pub(super) const CERTIFICATE: &str =
    "name the directory of this process with --tls. `triumvir cert show` checks a directory";

/// Runs a replica until a signal.
///
/// # Errors
///
/// The settings are wrong, or the replica cannot start or continue.
pub(crate) async fn run(settings: &Settings<Server>, output: &Output) -> anyhow::Result<ExitCode> {
    let mut settings = settings.clone();
    let effective = load(&mut settings)?;
    effective.extra.tables().check_keys()?;
    if settings.dump {
        output.raw(&effective.dump()?)?;
        return Ok(Exit::Ok.into());
    }
    if let Some(first) = faults(&effective).into_iter().next() {
        return Err(first.into());
    }
    let extra = &effective.extra;
    let logins = super::logins::check(
        &effective.config,
        extra.issuer.clone(),
        extra.console.clone(),
    )?;
    let (log, log_format) = (extra.log.clone(), extra.log_format);
    LogSettings { log, log_format }.install()?;
    let (mut signals, support) = (Signals::new()?, effective.support()?);
    // The handler stays. So SIGHUP does not end a replica that waits for its id.
    drop(signal(SignalKind::hangup())?);
    let mut config = effective.config.clone();
    if config.replica == Config::AUTO {
        config = tokio::select! {
            found = triumvir_replica::find_id(config) => found.map_err(failure)?,
            _ = signals.next() => return Ok(Exit::Ok.into()),
        };
    }
    let (file, hosting) = (settings.file.clone(), config.hosting.clone());
    hosting.update(|hosted| hosted.settings = digests::of(&effective));
    let had_content = Cell::new(!file.as_deref().is_some_and(is_empty));
    let first = effective.file().clone();
    let again = move || reload(&settings, &first, &had_content, &hosting);
    let host = Host {
        replica: config.clone(),
        support: support.clone(),
    };
    let copies = host.start(file, &extra.tables(), again)?;
    let shutdown = Shutdown::new();
    tokio::spawn(stop_at_signals(signals, copies, shutdown.clone()));
    let services = Routes::new(support).add_service(allow_chaos::service());
    let logins = logins.serve(&config)?;
    triumvir_replica::run_with_logins(config, services, logins, shutdown)
        .await
        .map_err(failure)?;
    Ok(Exit::Ok.into())
}

/// How the copy of each participant would be started.
///
/// # Errors
///
/// A setting cannot be written as TOML.
pub(crate) fn recipes(
    effective: &Effective<Server>,
) -> anyhow::Result<BTreeMap<String, Result<Recipe, Failure>>> {
    let host = Host {
        replica: effective.config.clone(),
        support: effective.support()?,
    };
    Ok(host.recipes(&effective.extra.tables()))
}

/// Reads the participants again. A file may be incomplete if it has become empty, or if the replica would not start with it.
fn reload(
    settings: &Settings<Server>,
    first: &toml::Table,
    had_content: &Cell<bool>,
    hosting: &Hosting,
) -> Result<Tables, Failure> {
    match settings.file.as_deref().filter(|file| is_empty(file)) {
        Some(file) if had_content.get() => {
            let why = format!("the file {} is empty", file.display());
            return Err(Failure::usage(why));
        }
        empty => had_content.set(empty.is_none()),
    }
    let effective = settings::derive(Layers::merge(settings)?).extract()?;
    settings::check_required(&effective)?;
    // These only say how a replica finds its cluster.
    let changed = not_reloaded(first, effective.file())
        .filter(|key| !["initial_cluster", "join"].contains(key));
    hosting.update(|hosted| {
        hosted.settings = digests::of(&effective);
        hosted.await_restart = changed.map(str::to_owned).collect();
    });
    Ok(effective.extra.tables())
}

fn is_empty(file: &Path) -> bool {
    file.metadata().is_ok_and(|file| file.len() == 0)
}

async fn stop_at_signals(mut signals: Signals, copies: Copies, shutdown: Shutdown) {
    let signal = signals.next().await;
    tracing::info!(
        signal,
        "stopping after running transactions are finished; a second signal stops at once"
    );
    // The standbys take over while this replica still answers them.
    copies.stop().await;
    shutdown.drain();
    let signal = signals.next().await;
    tracing::warn!(signal, "stopping at once");
    shutdown.stop();
}

/// The failure of a process that would open its ports to everybody.
pub(super) fn exposed(error: Exposed) -> Failure {
    Failure::usage(format!("this process {error}")).next(
        "make certificates with `triumvir cert init`, and name this process's directory with --tls. Use \
         --insecure only if the network itself is protected",
    )
}

fn failure(error: ReplicaError) -> anyhow::Error {
    let next = match &error {
        ReplicaError::Config { .. } => return Failure::usage(error.to_string()).into(),
        ReplicaError::Credentials(_) => {
            return Failure::usage(error.to_string()).next(CERTIFICATE).into();
        }
        ReplicaError::Identity(_) => {
            "use --data with the directory of this replica, or --replica with the id of the directory"
        }
        ReplicaError::WipedDisk { .. } => {
            "use --data with the directory of this replica, never with a copy. If the directory is lost, remove \
             the id with `triumvir cluster remove` and add a new replica"
        }
        ReplicaError::JoinRefused { failure, .. } => failure.code.next(),
        ReplicaError::OldCopy(_) => triumvir_client::Code::OldCopy.next(),
        ReplicaError::WentBack(_) => triumvir_client::Code::WentBack.next(),
        ReplicaError::Removed { .. } => {
            "do not start this replica again. For a new one, use `triumvir cluster add` with a new id and \
             an empty directory"
        }
        ReplicaError::Superseded { .. } => {
            "keep all replicas of this cluster off, and send applications to the restored one. But if that copy's URL \
             leads to the database of a restore test, correct the URL and start the replica again"
        }
        ReplicaError::OtherCluster { .. } => {
            "compare --cluster and --initial-cluster of both replicas"
        }
        ReplicaError::Listen { .. } => {
            "stop the process that uses the address, or set another one with --listen, --http-listen or --metrics-listen"
        }
        ReplicaError::Open(_) => {
            "check that no other process uses the directory and that it is writable"
        }
        _ => "read the log above, and start the replica again on the same data directory",
    };
    let code = error.code();
    let message = format!("{:#}", anyhow::Error::new(error));
    Failure::stopped(code, message, next).into()
}
