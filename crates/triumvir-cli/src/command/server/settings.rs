//! The settings of a replica, and what follows from them.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use triumvir_login::{ConsoleSettings, IssuerSettings};
use triumvir_replica::{Config, InitialCluster, ReplicaError};
use triumvir_transport::{Credentials, Role};
use triumvir_wire::Address;

use super::{CERTIFICATE, exposed};
use crate::command::participant::hosted::{self, Adapters, Database};
use crate::failure::Failure;
use crate::logging::{LogFormat, LogSettings};
use crate::settings::{Effective, Key, Kind, Layers, Process, Settings};

/// The default HTTP port is the gRPC port plus this number.
const HTTP_ABOVE: u16 = 100;

/// The tables that a running replica reloads.
pub(crate) const RELOADED: [&str; 4] = ["database", "participant", "outbox", "adapters"];

/// The settings of a replica.
#[derive(Clone, Debug)]
pub(crate) struct Server;

impl Process for Server {
    type Config = Config;
    type Extra = ServerExtra;
    const KEYS: &'static [&'static [Key]] = &[KEYS, hosted::KEYS];
    const TABLES: &'static [&'static str] = &["participant", "issuer", "console"];
}

/// The settings in addition to those of the replica itself.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ServerExtra {
    directory: Option<PathBuf>,
    pub(crate) log: String,
    pub(crate) log_format: LogFormat,
    database: BTreeMap<String, Database>,
    participant: BTreeMap<String, hosted::Table>,
    outbox: hosted::Outboxes,
    adapters: Adapters,
    pub(crate) issuer: BTreeMap<String, IssuerSettings>,
    pub(crate) console: Option<ConsoleSettings>,
}

impl ServerExtra {
    pub(crate) fn tables(&self) -> hosted::Tables {
        hosted::Tables {
            adapters: self.adapters.clone(),
            database: self.database.clone(),
            participant: self.participant.clone(),
            outbox: self.outbox.clone(),
        }
    }
}

impl Default for ServerExtra {
    fn default() -> Self {
        let LogSettings { log, log_format } = LogSettings::default();
        Self {
            directory: None,
            log,
            log_format,
            database: BTreeMap::new(),
            participant: BTreeMap::new(),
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
    key("replica", Kind::ReplicaId, "ID", "This replica's id in --initial-cluster. Always use the same data directory for the same id. With `auto`, the replica finds its id by its address in --advertise. If its data directory was lost, it waits until an operator has added a new id for this address [default: auto, with the address that --initial-cluster has for the id in the certificate]"),
    key("initial_cluster", Kind::Text, "LIST", "The ids and addresses of all replicas: 1=HOST:PORT,2=HOST:PORT,… Start every replica with the same list [required]"),
    key("join", Kind::Switch, "BOOL", "Join a running cluster. Use it for a replica that was added with `triumvir cluster add`"),
    key("cluster", Kind::Text, "NAME", "The cluster's name. Connections from other clusters are refused"),
    key("directory", Kind::Path, "DIR", "The directory in which all relative paths begin. It is itself relative to the configuration file [default: the working directory]"),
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
    key("outcomes_max", Kind::Number, "N", "The maximum number of outcomes that the cluster keeps. If there are more, the oldest expire before the end of --retention [default: 12000000, or 1000000 where a participant with a data directory or an outside resource needs memory for each]"),
    key("future_max", Kind::Time, "TIME", "How far the time in a transaction id may be ahead of the cluster's time"),
    key("inflight_max", Kind::Number, "N", "The maximum number of transactions that are not decided yet"),
    key("open_max", Kind::Number, "N", "The maximum number of transactions that wait for participants to confirm the outcome"),
    key("owed_max", Kind::Number, "N", "The maximum number of commits that one outside resource, such as a database of a Java application, has not confirmed"),
    key("sagas_max", Kind::Number, "N", "The maximum number of sagas that have not ended"),
    key("sagas_pinned", Kind::Switch, "BOOL", "Let no other release take over an open saga. It waits for a worker of its own release, or for `triumvir saga move`"),
    key("sagas_check_databases", Kind::Switch, "BOOL", "Let a local step fail if its connection leads to another database than the participant of the same name"),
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

/// Merges the settings, and enters their `directory`. The file in `settings` can still be read after that.
///
/// # Errors
///
/// The file cannot be read, a key is unknown, or a value has the wrong type.
pub(crate) fn load(settings: &mut Settings<Server>) -> Result<Effective<Server>, Failure> {
    let layers = Layers::merge(settings)?;
    if let Some(directory) = layers.value::<PathBuf>("directory") {
        let failed = |error| {
            Failure::usage(format!(
                "cannot enter the directory {}: {error}",
                directory.display()
            ))
        };
        settings.file = settings
            .file
            .as_ref()
            .map(std::path::absolute)
            .transpose()
            .map_err(failed)?;
        let beside = settings
            .file
            .as_deref()
            .and_then(Path::parent)
            .unwrap_or(Path::new("."));
        std::env::set_current_dir(beside.join(&directory)).map_err(failed)?;
    }
    derive(layers).extract()
}

/// The keys in which two files differ, and which a replica reads only at its start.
pub(crate) fn not_reloaded<'a>(
    old: &'a toml::Table,
    new: &'a toml::Table,
) -> impl Iterator<Item = &'a str> {
    let added = new.keys().filter(|key| !old.contains_key(*key));
    let keys = old.keys().chain(added).map(String::as_str);
    keys.filter(|key| !RELOADED.contains(key) && old.get(*key) != new.get(*key))
}

/// Why the replica does not start with these settings.
pub(crate) fn faults(effective: &Effective<Server>) -> Vec<Failure> {
    let config = &effective.config;
    let own = check_required(effective).and_then(|()| config.check_exposure().map_err(exposed));
    let own = own.err().or_else(|| match config.check() {
        Err(ReplicaError::Config { reason }) => Some(effective.refusal(&reason)),
        _ => None,
    });
    own.into_iter()
        .chain(effective.extra.tables().faults())
        .collect()
}

pub(super) fn check_required(effective: &Effective<Server>) -> Result<(), Failure> {
    let config = &effective.config;
    if let Some(tls) = config
        .tls
        .as_ref()
        .filter(|_| effective.is_default("replica"))
    {
        certified(tls, &config.cluster, &config.initial_cluster)?;
    }
    let missing = ["replica", "initial_cluster"]
        .into_iter()
        .find(|key| effective.is_default(key));
    missing.map_or(Ok(()), |key| {
        Err(effective.refusal(&format!("{key} must be set")))
    })
}

/// The id in the certificate in `tls`, and its address among the `members`.
fn certified(
    tls: &Path,
    cluster: &str,
    members: &InitialCluster,
) -> Result<(u64, String), Failure> {
    let has_own = |id: &&u64| tls.join(format!("{}-{id}", Role::Replica)).exists();
    if members.members().keys().filter(has_own).count() > 1 {
        let why = format!(
            "replica must be set, because {} has the certificates of several",
            tls.display()
        );
        return Err(Failure::usage(why));
    }
    let own = Credentials::of_server(Some(tls), false, cluster, Role::Replica, None);
    let own = own.map_err(|error| Failure::usage(error.to_string()).next(CERTIFICATE))?;
    let id: u64 = own
        .identity()
        .and_then(|own| own.name().parse().ok())
        .unwrap_or_default();
    let address = members.members().get(&id).ok_or_else(|| {
        Failure::usage(format!(
            "initial_cluster does not name replica {id}, whose certificate is in {}",
            tls.display()
        ))
    })?;
    Ok((id, address.clone()))
}

/// A file that is the same on all machines names no replica. With `auto`, the same file founds a cluster and joins one.
/// Also returns the id in the certificate.
fn derive_replica(layers: Layers<Server>) -> (Layers<Server>, Option<u64>) {
    let tls = layers
        .value::<PathBuf>("tls")
        .filter(|_| !layers.is_set("replica"));
    let cluster: String = layers.value("cluster").unwrap_or_default();
    let members = layers.value("initial_cluster").unwrap_or_default();
    match tls.and_then(|tls| certified(&tls, &cluster, &members).ok()) {
        Some((id, address)) => (
            layers
                .derive("replica", "auto")
                .derive("advertise", address),
            Some(id),
        ),
        None => (layers, None),
    }
}

/// Derives the addresses and the data folder from the id and the initial cluster.
pub(super) fn derive(layers: Layers<Server>) -> Layers<Server> {
    let (layers, certified) = derive_replica(layers);
    let replica: u64 = layers.value("replica").unwrap_or_default();
    let members: InitialCluster = layers.value("initial_cluster").unwrap_or_default();
    let (name, address) = match replica {
        Config::AUTO => ("auto".to_owned(), layers.value("advertise")),
        id => (id.to_string(), members.members().get(&id).cloned()),
    };
    // The directory must stay the same when `replica` is deleted from the file.
    let name = certified.map_or(name, |id| id.to_string());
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
