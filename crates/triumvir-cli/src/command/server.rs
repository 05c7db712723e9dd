//! `triumvir server`: runs a coordinator replica.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::ExitCode;

use serde::{Deserialize, Serialize};
use tonic::service::Routes;
use triumvir_login::{ConsoleSettings, IssuerSettings};
use triumvir_replica::{Config, InitialCluster, ReplicaError, Shutdown};
use triumvir_transport::Exposed;
use triumvir_wire::Address;

use super::participant::hosted::{self, Adapters, Database};
use super::participant::reload::Copies;
use crate::allow_chaos;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::logging::{LogFormat, LogSettings};
use crate::output::Output;
use crate::process::Signals;
use crate::settings::{Key, Kind, Layers, Process, Settings};

pub(crate) const HELP: &str = "\
A flag overrides its environment variable, which overrides the configuration file.
An empty variable counts as not set. --dump-config prints all settings with their
sources, in the format of the file.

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
In the configuration file, [database.orders] has url or url_file, port, and its own values for
keys of [adapters]. The replica reloads these tables and the files with URLs when they change,
and at SIGHUP.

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

/// The settings of a replica.
#[derive(Clone, Debug)]
pub(crate) struct Server;

impl Process for Server {
    type Config = Config;
    type Extra = ServerExtra;
    const KEYS: &'static [&'static [Key]] = &[KEYS, hosted::KEYS];
    const TABLES: &'static [&'static str] = &["issuer", "console"];
}

/// The settings in addition to those of the replica itself.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ServerExtra {
    log: String,
    log_format: LogFormat,
    database: BTreeMap<String, Database>,
    outbox: hosted::Outboxes,
    adapters: Adapters,
    issuer: BTreeMap<String, IssuerSettings>,
    console: Option<ConsoleSettings>,
}

impl Default for ServerExtra {
    fn default() -> Self {
        let LogSettings { log, log_format } = LogSettings::default();
        Self {
            log,
            log_format,
            database: BTreeMap::new(),
            outbox: BTreeMap::new(),
            adapters: Adapters::default(),
            issuer: BTreeMap::new(),
            console: None,
        }
    }
}

const fn key(path: &'static str, kind: Kind, value: &'static str, help: &'static str) -> Key {
    Key::new(path, kind, value, help)
}

#[rustfmt::skip]
const KEYS: &[Key] = &[
    key("replica", Kind::ReplicaId, "ID", "This replica's id in --initial-cluster. Always use the same data directory for the same id. With `auto`, the replica finds its id by its address in --advertise. If its data directory was lost, it waits until an operator has added a new id for this address [required]"),
    key("initial_cluster", Kind::Text, "LIST", "The ids and addresses of all replicas: 1=HOST:PORT,2=HOST:PORT,… Start every replica with the same list [required]"),
    key("join", Kind::Switch, "BOOL", "Join a running cluster. Use it for a replica that was added with `triumvir cluster add`"),
    key("cluster", Kind::Text, "NAME", "The cluster's name. Connections from other clusters are refused"),
    key("data", Kind::Path, "DIR", "The data directory [default: triumvir-data/replica-ID]"),
    key("listen", Kind::Listen, "IP:PORT", "The address for gRPC [default: this replica's port in --initial-cluster]"),
    key("http_listen", Kind::Listen, "IP:PORT", "The address for HTTP: transactions in JSON, metrics, health [default: the gRPC port plus 100, only for connections from this machine]"),
    key("http_hosts", Kind::List, "LIST", "More host names for HTTP requests without encryption, for example that of a proxy on this machine. Addresses and the replica's own names always work"),
    key("metrics_listen", Kind::Listen, "IP:PORT", "Another address for metrics and health checks, without encryption, for programs that have no certificate [default: none]"),
    key("http_idle_timeout", Kind::Time, "TIME", "How long an HTTP client may neither send nor read anything before its connection is closed"),
    key("tls", Kind::Path, "DIR", "The directory with this replica's certificate: ca.crt, tls.crt and tls.key. `triumvir cert init` makes it [default: none, connections are not encrypted]"),
    key("tls_optional", Kind::Switch, "BOOL", "With --tls: accept connections without encryption, too. Only while a running cluster is moved to TLS"),
    key("tls_check_interval", Kind::Time, "TIME", "How often the certificate files are checked for changes"),
    key("insecure", Kind::Switch, "BOOL", "Without --tls: open the ports to other machines nevertheless. Everybody who can connect may do everything"),
    key("advertise", Kind::Address, "HOST:PORT", "The address to which other processes connect [default: this replica's address in --initial-cluster]"),
    key("vote_timeout", Kind::Time, "TIME", "How long participants may take to vote before the transaction is aborted"),
    key("away_after", Kind::Time, "TIME", "How long a participant or its database may be gone before transactions that need it are refused"),
    key("applied_wait", Kind::Time, "TIME", "How long the answer to a commit waits for participants to apply it"),
    key("unclaimed_wait", Kind::Time, "TIME", "How long an answer waits for databases to report prepared work that the request has not named"),
    key("resend", Kind::Time, "TIME", "How long the leader waits for a response before it resends a message"),
    key("resend_max", Kind::Time, "TIME", "The maximum time between two attempts to send a message"),
    key("retention", Kind::Time, "TIME", "How long the cluster keeps the outcome of a transaction. After this time the transaction id has expired"),
    key("outcomes_max", Kind::Number, "N", "The maximum number of outcomes that the cluster keeps. If there are more, the oldest expire before the end of --retention"),
    key("future_max", Kind::Time, "TIME", "How far the time in a transaction id may be ahead of the cluster's time"),
    key("inflight_max", Kind::Number, "N", "The maximum number of transactions that are not decided yet"),
    key("open_max", Kind::Number, "N", "The maximum number of transactions that wait for participants to confirm the outcome"),
    key("owed_max", Kind::Number, "N", "The maximum number of commits that one outside resource, such as a database of a Java application, has not confirmed"),
    key("sagas_max", Kind::Number, "N", "The maximum number of sagas that have not ended"),
    key("sagas_pinned", Kind::Switch, "BOOL", "Let no other release take over an open saga. It waits for a worker of its own release, or for `triumvir saga move`"),
    key("participants_max", Kind::Number, "N", "The maximum number of participants in one transaction, up to 64"),
    key("payload_max_bytes", Kind::Number, "BYTES", "The maximum size of one participant's part of a commit request"),
    key("request_max_bytes", Kind::Number, "BYTES", "The maximum size of a commit request"),
    key("memory_budget_bytes", Kind::Number, "BYTES", "How many bytes of requests, results and frames may wait in this process. If there are more, new transactions are refused"),
    key("hold_max", Kind::Time, "TIME", "How long commits may wait while somebody takes snapshots of several databases. 0s forbids that"),
    key("call_timeout", Kind::Time, "TIME", "The timeout of a call for which the client has set no deadline"),
    key("drain_timeout", Kind::Time, "TIME", "How long running transactions may take to finish after SIGTERM"),
    key("slow", Kind::Time, "TIME", "Transactions that take longer than this are logged at level info"),
    key("history_max", Kind::Number, "N", "The maximum number of transactions whose timeline is kept in memory after their end, for `triumvir describe`"),
    key("session_queue_max", Kind::Number, "N", "The maximum number of frames (batches of messages) that wait to be sent to one participant"),
    key("trace_endpoint", Kind::Text, "URL", "Where to send the spans of transactions whose request has a sampled traceparent: an OpenTelemetry collector, such as http://127.0.0.1:4318/v1/traces [default: nowhere]"),
    key("log", Kind::Text, "FILTER", "The log filter, such as info or warn,triumvir_replica=debug"),
    key("log_format", Kind::Text, "FORMAT", "The log format: text or json"),
    key("raft.heartbeat", Kind::Time, "TIME", "How often the leader sends heartbeats"),
    key("raft.election_timeout_min", Kind::Time, "TIME", "The lower bound of the random election timeout"),
    key("raft.election_timeout_max", Kind::Time, "TIME", "The upper bound of the random election timeout"),
    key("raft.append_timeout", Kind::Time, "TIME", "How long the leader waits for a replica to confirm log entries"),
    key("raft.connect_timeout", Kind::Time, "TIME", "The timeout for connecting to another replica"),
    key("raft.snapshot_every_entries", Kind::Number, "N", "How many log entries are written between two snapshots, at most"),
    key("raft.kept_entries", Kind::Number, "N", "How many log entries are kept after a snapshot, for replicas that do not have them yet. Fewer if they are large"),
    key("raft.batches_inflight_max", Kind::Number, "N", "The maximum number of batches of records that are replicated at the same time"),
    key("raft.batch_records_max", Kind::Number, "N", "The maximum number of records in one batch"),
];

/// The advice if the certificate cannot be used.
pub(super) const CERTIFICATE: &str =
    "name the directory of this process with --tls. `triumvir cert show` checks a directory";

/// The default HTTP port is the gRPC port plus this number.
const HTTP_ABOVE: u16 = 100;

/// Runs a replica until a signal.
///
/// # Errors
///
/// The settings are wrong, or the replica cannot start or continue.
pub(crate) async fn run(settings: &Settings<Server>, output: &Output) -> anyhow::Result<ExitCode> {
    let layers = derive(Layers::merge(settings)?);
    let (replica, members) = (layers.is_set("replica"), layers.is_set("initial_cluster"));
    let effective = layers.extract()?;
    if settings.dump {
        output.raw(&effective.dump()?)?;
        return Ok(Exit::Ok.into());
    }
    for (given, name) in [(replica, "replica"), (members, "initial_cluster")] {
        if !given {
            return Err(effective.refusal(&format!("{name} must be set")).into());
        }
    }
    effective.config.check_exposure().map_err(exposed)?;
    if let Err(ReplicaError::Config { reason }) = effective.config.check() {
        return Err(effective.refusal(&reason).into());
    }
    let extra = &effective.extra;
    let logins = super::logins::check(
        &effective.config,
        extra.issuer.clone(),
        extra.console.clone(),
    )?;
    let (log, log_format) = (extra.log.clone(), extra.log_format);
    LogSettings { log, log_format }.install()?;
    let (signals, support) = (Signals::new()?, effective.support()?);
    let tables = (
        effective.extra.adapters,
        effective.extra.database,
        effective.extra.outbox,
    );
    let (first, settings) = ((settings.file.clone(), tables), settings.clone());
    let had_content = Cell::new(!settings.file.as_deref().is_some_and(is_empty));
    let again = move || reload(&settings, &had_content);
    let copies = hosted::start(effective.config.clone(), support.clone(), first, again)?;
    let shutdown = Shutdown::new();
    tokio::spawn(stop_at_signals(signals, copies, shutdown.clone()));
    let services = Routes::new(support).add_service(allow_chaos::service());
    let mut config = effective.config;
    if config.replica == Config::AUTO {
        config = tokio::select! {
            found = triumvir_replica::find_id(config) => found.map_err(failure)?,
            () = shutdown.draining() => return Ok(Exit::Ok.into()),
        };
    }
    let logins = logins.serve(&config)?;
    triumvir_replica::run_with_logins(config, services, logins, shutdown)
        .await
        .map_err(failure)?;
    Ok(Exit::Ok.into())
}

/// Reads the databases again. A file may be incomplete if it has become empty, or if the replica would not start with it.
fn reload(
    settings: &Settings<Server>,
    had_content: &Cell<bool>,
) -> Result<hosted::Tables, Failure> {
    match settings.file.as_deref().filter(|file| is_empty(file)) {
        Some(file) if had_content.get() => {
            let why = format!("the file {} is empty", file.display());
            return Err(Failure::usage(why));
        }
        empty => had_content.set(empty.is_none()),
    }
    let layers = derive(Layers::merge(settings)?);
    let missing = ["replica", "initial_cluster"].into_iter();
    let missing: Vec<_> = missing.filter(|key| !layers.is_set(key)).collect();
    let extra = layers.extract()?.extra;
    match missing.first() {
        Some(key) => Err(Failure::usage(format!("{key} must be set"))),
        None => Ok((extra.adapters, extra.database, extra.outbox)),
    }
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

/// Derives the addresses and the data folder from the id and the initial cluster.
fn derive(layers: Layers<Server>) -> Layers<Server> {
    let replica: u64 = layers.value("replica").unwrap_or_default();
    let members: InitialCluster = layers.value("initial_cluster").unwrap_or_default();
    let (name, address) = match replica {
        Config::AUTO => ("auto".to_owned(), layers.value("advertise")),
        id => (id.to_string(), members.members().get(&id).cloned()),
    };
    let layers = layers.derive("data", format!("triumvir-data/replica-{name}"));
    let Some(own) = address.and_then(|address: String| socket(&address)) else {
        return layers;
    };
    let layers = layers.derive("listen", own.to_string());
    let listen = layers.value::<SocketAddr>("listen").unwrap_or(own);
    match listen.port().checked_add(HTTP_ABOVE) {
        Some(port) => {
            // Anyone who can connect to the HTTP port can commit. So by default it is open only to
            // this machine.
            let ip = match listen.ip() {
                ip if ip.is_loopback() => ip,
                _ => IpAddr::V4(Ipv4Addr::LOCALHOST),
            };
            layers.derive("http_listen", SocketAddr::new(ip, port).to_string())
        }
        None => layers,
    }
}

/// The socket to bind for an advertised address. If the host is a name: all interfaces.
fn socket(address: &str) -> Option<SocketAddr> {
    let address = Address::parse(address).ok()?;
    let ip = address.host().parse();
    let ip = ip.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
    Some(SocketAddr::new(ip, address.port()))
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::tests::{keys_of, parse};

    #[test]
    fn every_setting_has_a_flag() {
        let flags = Server::keys()
            .map(|key| key.path)
            .chain(Server::TABLES.iter().copied());
        let flags: std::collections::BTreeSet<_> = flags.collect();
        assert_eq!(keys_of::<Server>(), flags);
    }

    #[test]
    fn addresses_and_folder_are_derived_from_the_initial_cluster() {
        let line = "1=127.0.0.1:7401,2=node2:7402,3=[::1]:7403";
        let config = |replica: &str| {
            let settings = parse::<Server>(&["--replica", replica, "--initial-cluster", line]);
            derive(Layers::merge(&settings).unwrap())
                .extract()
                .unwrap()
                .config
        };
        let first = config("1");
        assert_eq!(first.listen.to_string(), "127.0.0.1:7401");
        assert_eq!(first.http_listen.to_string(), "127.0.0.1:7501");
        assert_eq!(first.data.to_str(), Some("triumvir-data/replica-1"));
        assert_eq!(config("2").listen.to_string(), "0.0.0.0:7402");
        assert_eq!(config("3").http_listen.to_string(), "[::1]:7503");
    }

    #[test]
    fn with_auto_the_addresses_are_derived_from_the_advertised_one() {
        let line = [
            "--replica",
            "auto",
            "--initial-cluster",
            "1=a:1,2=b:7402",
            "--advertise",
            "b:7402",
            "--insecure",
        ];
        let config = derive(Layers::merge(&parse::<Server>(&line)).unwrap())
            .extract()
            .unwrap()
            .config;
        assert_eq!((config.replica, config.listen.port()), (Config::AUTO, 7402));
        config.check().unwrap();
    }

    #[test]
    fn a_derived_value_does_not_replace_a_set_value() {
        let line = [
            "--replica",
            "1",
            "--initial-cluster",
            "1=a:1",
            "--listen",
            "10.0.0.1:2",
        ];
        let effective = derive(Layers::merge(&parse::<Server>(&line)).unwrap())
            .extract()
            .unwrap();
        assert_eq!(effective.config.listen.to_string(), "10.0.0.1:2");
        assert_eq!(effective.config.http_listen.to_string(), "127.0.0.1:102");
        assert_eq!(effective.source("listen"), "flag --listen");
        assert_eq!(effective.source("http_listen"), "derived");
    }
}
