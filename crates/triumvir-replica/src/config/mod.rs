//! The settings of a replica, their defaults and their limits. `triumvir` reads them from flags, the
//! environment and the configuration file. No setting affects safety.

mod hosting;
mod initial_cluster;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use axum::http::Uri;
use serde::{Deserialize, Serialize};
use triumvir_transport::{Credentials, CredentialsError, Exposed, Role, refuse_exposure};
use triumvir_wire::{Address, limits};

pub use self::hosting::{Hosted, Hosting};
pub use self::initial_cluster::{InitialCluster, InitialClusterError};
use crate::ReplicaError;

/// How many of the largest requests the memory budget must have room for. The leader may hold a request three
/// times: while its caller waits, while it collects the votes, and in a frame to a participant.
const MEMORY_BUDGET_REQUESTS: usize = 4;

/// The settings of one replica. Times are written as text with a unit, such as `500ms` or `1h`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Config {
    /// The cluster's name. Replicas, participants and clients of another cluster are refused.
    pub cluster: String,
    /// This replica's id. Its data folder cannot be used with another id. [`Config::AUTO`] must be replaced
    /// by [`find_id`](crate::find_id) first; as text it is `auto`.
    #[serde(with = "replica_id")]
    pub replica: u64,
    /// The data folder. It is created if it does not exist.
    pub data: PathBuf,
    /// The address on which to serve gRPC.
    pub listen: SocketAddr,
    /// The address on which to serve HTTP: transactions in JSON, metrics and health.
    pub http_listen: SocketAddr,
    /// More host names under which HTTP requests without encryption are answered, if `http_listen` is open only to
    /// this machine.
    pub http_hosts: Vec<String>,
    /// The address on which to serve metrics and health checks without TLS, for programs that have no
    /// certificate. They are on the HTTP port, too. Default: none.
    pub metrics_listen: Option<SocketAddr>,
    /// The folder with `ca.crt`, `tls.crt` and `tls.key`. Without it, connections are in clear text.
    pub tls: Option<PathBuf>,
    /// With `tls`: accept connections in clear text, too, and use clear text with processes that have no TLS
    /// yet. Only while a running cluster is moved to TLS.
    pub tls_optional: bool,
    /// How often the certificate files are checked for changes.
    #[serde(with = "humantime_serde")]
    pub tls_check_interval: Duration,
    /// Allow addresses that other machines can reach, although there is no `tls`.
    pub insecure: bool,
    /// How long an HTTP client may neither send nor read anything before its connection is closed.
    #[serde(with = "humantime_serde")]
    pub http_idle_timeout: Duration,
    /// The `host:port` under which clients, participants and other replicas reach this replica. Default:
    /// this replica's address in `initial_cluster`.
    pub advertise: Option<String>,
    /// The replicas that form the cluster: `1=host:port,2=host:port,...`. Use the same value for all of
    /// them, on every start.
    pub initial_cluster: InitialCluster,
    /// Join a running cluster on the first start instead of forming a new one. It has no effect on later
    /// starts.
    pub join: bool,
    /// How long participants may take to vote before the transaction is aborted.
    #[serde(with = "humantime_serde")]
    pub vote_timeout: Duration,
    /// How long a participant or its database may be gone before transactions that need it are refused.
    #[serde(with = "humantime_serde")]
    pub away_after: Duration,
    /// How long the answer to a commit waits for participants to apply it.
    #[serde(with = "humantime_serde")]
    pub applied_wait: Duration,
    /// How long an answer waits for databases to report prepared work that the request has not named.
    #[serde(with = "humantime_serde")]
    pub unclaimed_wait: Duration,
    /// How long the leader waits for a participant's response before it sends the message again.
    #[serde(with = "humantime_serde")]
    pub resend: Duration,
    /// The maximum of this waiting time. The time doubles whenever the message is sent again.
    #[serde(with = "humantime_serde")]
    pub resend_max: Duration,
    /// How long outcomes are kept. Older transaction ids are refused.
    #[serde(with = "humantime_serde")]
    pub retention: Duration,
    /// The maximum number of outcomes that are kept. If there are more, the oldest ones are forgotten
    /// before the retention time has passed. If it is not set, that depends on who keeps them in memory.
    pub outcomes_max: Option<usize>,
    /// How far the timestamp in a transaction id may be ahead of this replica's clock.
    #[serde(with = "humantime_serde")]
    pub future_max: Duration,
    /// The maximum number of undecided transactions. Further commit requests are refused and have no
    /// effect.
    pub inflight_max: usize,
    /// The maximum number of open records: records of transactions that some participant has not
    /// confirmed yet. At most half of them may wait for the same participant.
    pub open_max: usize,
    /// The maximum number of commits that one outside resource has not confirmed.
    pub owed_max: usize,
    /// The maximum number of sagas that have not ended.
    pub sagas_max: usize,
    /// Whether a saga waits for a worker of its own release, even if another one could serve it.
    #[doc(hidden)]
    pub sagas_pinned: bool,
    /// Whether local steps compare their database with the participant of the same name. Released workers may only share
    /// the name.
    #[doc(hidden)]
    pub sagas_check_databases: bool,
    /// The maximum number of participants of one transaction, up to 64.
    pub participants_max: usize,
    /// The maximum size of one participant's payload, in bytes.
    pub payload_max_bytes: usize,
    /// The maximum size of one commit request, in bytes.
    pub request_max_bytes: usize,
    /// How many bytes may wait in this process: commit requests, the payloads and results of transactions
    /// that have not ended, and frames for participants. Beyond this, new transactions are refused.
    pub memory_budget_bytes: usize,
    /// How long a hold may keep commits back. Zero: there are no holds.
    #[serde(with = "humantime_serde")]
    pub hold_max: Duration,
    /// The timeout of calls that do not set their own.
    #[serde(with = "humantime_serde")]
    pub call_timeout: Duration,
    /// How long a stopping replica waits for its transactions to finish. It never waits longer than
    /// `vote_timeout` plus a second.
    #[serde(with = "humantime_serde")]
    pub drain_timeout: Duration,
    /// Transactions that take at least this long are logged at level info, faster commits at level
    /// debug.
    #[serde(with = "humantime_serde")]
    pub slow: Duration,
    /// How many recent transactions are kept in memory with their timeline.
    pub history_max: usize,
    /// How many frames may wait for one participant. If there are more, its session is closed.
    pub session_queue_max: usize,
    /// Where to send the spans of sampled transactions: the URL of an OpenTelemetry collector, for OTLP over HTTP.
    pub trace_endpoint: Option<String>,
    /// Raft's settings.
    pub raft: RaftSettings,
    /// The participants in this process.
    #[doc(hidden)]
    #[serde(skip)]
    pub hosting: Hosting,
}

/// The settings of replication.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct RaftSettings {
    /// The interval of the leader's heartbeats.
    #[serde(with = "humantime_serde")]
    pub heartbeat: Duration,
    /// The lower bound of the randomised election timeout.
    #[serde(with = "humantime_serde")]
    pub election_timeout_min: Duration,
    /// The upper bound of the randomised election timeout.
    #[serde(with = "humantime_serde")]
    pub election_timeout_max: Duration,
    /// The timeout of an append request with entries.
    #[serde(with = "humantime_serde")]
    pub append_timeout: Duration,
    /// The timeout for connecting to another replica.
    #[serde(with = "humantime_serde")]
    pub connect_timeout: Duration,
    /// The number of log entries between two snapshots.
    pub snapshot_every_entries: u64,
    /// How many of the log entries that a snapshot contains are kept in the log, for followers that are
    /// slightly behind.
    pub kept_entries: u64,
    /// How many batches of records may be in flight. A low number gives larger batches. With one, commits are slower.
    pub batches_inflight_max: usize,
    /// The maximum number of records in one batch.
    pub batch_records_max: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            cluster: "triumvir".to_owned(),
            replica: 1,
            data: PathBuf::from("triumvir-data"),
            listen: (Ipv4Addr::LOCALHOST, 7401).into(),
            http_listen: (Ipv4Addr::LOCALHOST, 7501).into(),
            http_hosts: Vec::new(),
            metrics_listen: None,
            tls: None,
            tls_optional: false,
            tls_check_interval: triumvir_transport::TLS_CHECK_INTERVAL,
            insecure: false,
            http_idle_timeout: triumvir_transport::HTTP_IDLE_TIMEOUT,
            advertise: None,
            initial_cluster: InitialCluster::default(),
            join: false,
            vote_timeout: Duration::from_secs(5),
            away_after: Duration::from_secs(3),
            applied_wait: Duration::from_secs(1),
            unclaimed_wait: Duration::from_secs(1),
            resend: Duration::from_millis(500),
            resend_max: Duration::from_secs(5),
            retention: Duration::from_secs(3600),
            outcomes_max: None,
            future_max: Duration::from_secs(300),
            inflight_max: 4096,
            open_max: 100_000,
            owed_max: 100_000,
            sagas_max: 100_000,
            sagas_pinned: false,
            sagas_check_databases: false,
            participants_max: limits::PARTICIPANTS_MAX,
            payload_max_bytes: limits::PAYLOAD_BYTES_MAX,
            request_max_bytes: limits::REQUEST_BYTES_MAX,
            memory_budget_bytes: 256 << 20,
            hold_max: Duration::from_secs(1),
            call_timeout: Duration::from_secs(10),
            drain_timeout: Duration::from_secs(30),
            slow: Duration::from_secs(1),
            history_max: 10_000,
            session_queue_max: 1024,
            trace_endpoint: None,
            raft: RaftSettings::default(),
            hosting: Hosting::default(),
        }
    }
}

impl Default for RaftSettings {
    fn default() -> Self {
        let defaults = triumvir_replication::Config::new("", 1, 0);
        Self {
            heartbeat: defaults.heartbeat,
            election_timeout_min: defaults.election_timeout_min,
            election_timeout_max: defaults.election_timeout_max,
            append_timeout: defaults.append_timeout,
            connect_timeout: defaults.connect_timeout,
            snapshot_every_entries: defaults.snapshot_every_entries,
            kept_entries: defaults.kept_entries,
            batches_inflight_max: 2,
            batch_records_max: 4096,
        }
    }
}

impl Config {
    /// Who this replica is to other processes.
    ///
    /// # Errors
    ///
    /// The files in `tls` cannot be used, or belong to another process.
    pub fn credentials(&self) -> Result<Credentials, CredentialsError> {
        let (tls, optional) = (self.tls.as_deref(), self.tls_optional);
        // Before the id is known, any replica's certificate will do.
        let name = (self.replica != Self::AUTO).then(|| self.replica.to_string());
        Credentials::of_server(tls, optional, &self.cluster, Role::Replica, name.as_deref())
            .map(|credentials| credentials.checked_every(self.tls_check_interval))
    }

    /// Refuses to open ports without encryption to other machines, unless `insecure` is set.
    ///
    /// # Errors
    ///
    /// Other machines can reach one of the addresses.
    pub fn check_exposure(&self) -> Result<(), Exposed> {
        match self.tls.is_some() || self.insecure {
            true => Ok(()),
            false => refuse_exposure([self.listen, self.http_listen]),
        }
    }

    /// Checks the limits of all settings.
    ///
    /// # Errors
    ///
    /// [`ReplicaError::Config`] names the first invalid setting.
    pub fn check(&self) -> Result<(), ReplicaError> {
        self.check_numbers()?;
        self.check_trace_endpoint()?;
        if self.cluster.is_empty() {
            return wrong("cluster must not be empty");
        }
        if let Some(Err(error)) = self.advertise.as_deref().map(Address::parse) {
            return wrong(&format!("advertise is wrong: {error}"));
        }
        if self.replica == Self::AUTO {
            return match self.advertise {
                Some(_) => self.with_id(1).check(),
                None => wrong("advertise must be set if replica is auto"),
            };
        }
        if let Err(exposed) = self.check_exposure() {
            return wrong(&format!("listen {exposed}"));
        }
        if !self.initial_cluster.members().contains_key(&self.replica) {
            let replica = self.replica;
            return wrong(&format!("initial_cluster does not name replica {replica}"));
        }
        Ok(())
    }

    fn check_numbers(&self) -> Result<(), ReplicaError> {
        let zero = [
            ("vote_timeout", self.vote_timeout),
            ("away_after", self.away_after),
            ("unclaimed_wait", self.unclaimed_wait),
            ("tls_check_interval", self.tls_check_interval),
            ("http_idle_timeout", self.http_idle_timeout),
            ("resend", self.resend),
            ("retention", self.retention),
            ("call_timeout", self.call_timeout),
            ("raft.heartbeat", self.raft.heartbeat),
        ];
        if let Some((name, _)) = zero.iter().find(|(_, time)| time.is_zero()) {
            return wrong(&format!("{name} must be greater than zero"));
        }
        let none = [
            ("outcomes_max", self.outcomes_max.unwrap_or(1)),
            ("inflight_max", self.inflight_max),
            ("open_max", self.open_max),
            ("owed_max", self.owed_max),
            ("sagas_max", self.sagas_max),
            ("participants_max", self.participants_max),
            ("history_max", self.history_max),
            ("session_queue_max", self.session_queue_max),
            ("raft.batches_inflight_max", self.raft.batches_inflight_max),
            ("raft.batch_records_max", self.raft.batch_records_max),
        ];
        if let Some((name, _)) = none.iter().find(|(_, count)| *count == 0) {
            return wrong(&format!("{name} must be at least 1"));
        }
        let most = [
            (
                "participants_max",
                self.participants_max,
                limits::PARTICIPANTS_MAX,
            ),
            (
                "payload_max_bytes",
                self.payload_max_bytes,
                limits::PAYLOAD_BYTES_MAX,
            ),
            (
                "request_max_bytes",
                self.request_max_bytes,
                limits::REQUEST_BYTES_MAX,
            ),
        ];
        if let Some((name, _, most)) = most.iter().find(|(_, value, most)| value > most) {
            return wrong(&format!("{name} must be at most {most}"));
        }
        let least = MEMORY_BUDGET_REQUESTS * self.request_max_bytes;
        if self.memory_budget_bytes < least {
            return wrong(&format!(
                "memory_budget_bytes must be at least {least}, which is {MEMORY_BUDGET_REQUESTS} times \
                 request_max_bytes"
            ));
        }
        Ok(())
    }

    fn check_trace_endpoint(&self) -> Result<(), ReplicaError> {
        let is_url = |endpoint: &String| {
            let uri = endpoint.parse::<Uri>();
            uri.is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https")))
        };
        if self.trace_endpoint.as_ref().is_none_or(is_url) {
            return Ok(());
        }
        wrong("trace_endpoint must be a URL such as http://127.0.0.1:4318/v1/traces")
    }

    /// The `host:port` under which others reach this replica.
    #[must_use]
    pub fn advertised(&self) -> String {
        let own = self.initial_cluster.members().get(&self.replica);
        let address = self.advertise.as_ref().or(own);
        address.cloned().unwrap_or_else(|| self.listen.to_string())
    }

    pub(crate) fn replication(
        &self,
        disk: u128,
        credentials: Credentials,
    ) -> triumvir_replication::Config {
        let raft = &self.raft;
        triumvir_replication::Config {
            heartbeat: raft.heartbeat,
            election_timeout_min: raft.election_timeout_min,
            election_timeout_max: raft.election_timeout_max,
            append_timeout: raft.append_timeout,
            connect_timeout: raft.connect_timeout,
            snapshot_every_entries: raft.snapshot_every_entries,
            kept_entries: raft.kept_entries,
            credentials,
            ..triumvir_replication::Config::new(self.cluster.clone(), self.replica, disk)
        }
    }
}

/// A replica's id as text: a number, or `auto`.
mod replica_id {
    use serde::de::Error as _;
    use serde::{Deserialize, Deserializer, Serialize as _, Serializer};

    use super::Config;

    #[derive(serde::Serialize, Deserialize)]
    #[serde(untagged)]
    enum Id {
        Number(u64),
        Word(String),
    }

    pub(super) fn serialize<S: Serializer>(id: &u64, serializer: S) -> Result<S::Ok, S::Error> {
        match *id {
            Config::AUTO => Id::Word("auto".to_owned()).serialize(serializer),
            id => Id::Number(id).serialize(serializer),
        }
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
        match Id::deserialize(deserializer)? {
            Id::Number(id) if id != Config::AUTO => Ok(id),
            Id::Word(word) if word == "auto" => Ok(Config::AUTO),
            _ => Err(D::Error::custom(
                "replica must be a number greater than 0, or auto",
            )),
        }
    }
}

fn wrong(reason: &str) -> Result<(), ReplicaError> {
    let reason = reason.to_owned();
    Err(ReplicaError::Config { reason })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_through_toml_and_refuses_unknown_settings() {
        let config = Config {
            initial_cluster: "1=127.0.0.1:1".parse().unwrap(),
            advertise: Some("a:1".to_owned()),
            ..Config::default()
        };
        config.check().unwrap();
        let text = toml::to_string(&config).unwrap();
        assert_eq!(toml::from_str::<Config>(&text).unwrap(), config);
        assert!(toml::from_str::<Config>("nodes = 3").is_err());
        assert!(toml::from_str::<Config>("[raft]\nhartbeat = \"1s\"").is_err());
    }

    #[test]
    fn names_the_invalid_setting() {
        let good = Config {
            initial_cluster: "1=127.0.0.1:1".parse().unwrap(),
            ..Config::default()
        };
        let bad = [
            (
                "inflight_max",
                Config {
                    inflight_max: 0,
                    ..good.clone()
                },
            ),
            (
                "participants_max",
                Config {
                    participants_max: 65,
                    ..good.clone()
                },
            ),
            (
                "resend",
                Config {
                    resend: Duration::ZERO,
                    ..good.clone()
                },
            ),
            ("initial_cluster", Config { replica: 2, ..good }),
        ];
        for (name, config) in bad {
            let error = config.check().unwrap_err().to_string();
            assert!(error.contains(name), "{error}");
        }
    }
}
