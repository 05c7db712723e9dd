//! The configuration of a test cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use crate::{Limits, ProcessName};

/// Whether the connections of a cluster are encrypted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Encryption {
    /// Clear text: every port accepts everybody.
    None,
    /// Every port accepts both, as while a cluster is moved to TLS.
    Optional,
    /// TLS, with a certificate on both sides.
    Required,
}

/// Describes a cluster for [`Cluster::start`](crate::Cluster::start).
#[derive(Clone, Debug)]
pub struct ClusterConfig {
    /// The `triumvir` binary.
    pub binary: PathBuf,
    /// The cluster's name, passed to every process.
    pub name: String,
    /// Whether connections are encrypted. The cluster makes its certificates itself.
    pub encryption: Encryption,
    /// The number of coordinator replicas. Their ids start at 1.
    pub replicas: u64,
    /// Puts a proxy in front of every replica, so that [`Cluster::cut`](crate::Cluster::cut) can
    /// partition them. Clients and participants bypass it.
    pub proxies: bool,
    /// The names of the key-value participants.
    pub participants: Vec<String>,
    /// Databases, message brokers and services that take part: URLs by participant name. `mysql:` stands for MariaDB,
    /// `kafka:` for Kafka, `nats:` for NATS, `amqp:` for RabbitMQ, `redis:` for Redis, `webhook:` for receivers of
    /// webhooks, and `http:` for a service.
    pub databases: BTreeMap<String, String>,
    /// Those of the `databases` that have no process of their own: each replica runs a copy of the adapter. The copies
    /// get the timers and the adapter's settings among the `participant_args`.
    pub hosted: BTreeSet<String>,
    /// The parent of the cluster's folder. Default: the system's temporary folder.
    pub parent: Option<PathBuf>,
    /// Keeps the folder when the cluster is dropped. It is always kept after a failed start, after
    /// a wait that timed out, and when the thread panics.
    pub keep: bool,
    /// The deadline of every single wait.
    pub deadline: Duration,
    /// Appended to the command line of every replica.
    pub replica_args: Vec<OsString>,
    /// Appended to the command line of every participant.
    pub participant_args: Vec<OsString>,
    /// Added to the command line of one participant and all its copies, by name. For `--journal`.
    pub args_of: BTreeMap<String, Vec<String>>,
    /// Environment variables for every process. `FAILPOINTS` and variables with the prefix
    /// `TRIUMVIR_` are not inherited from the caller, since they would configure the processes.
    pub environment: Vec<(OsString, OsString)>,
    /// Failpoints by process, in fail-rs's syntax. The binary must be built with failpoints. They
    /// apply to the first start of a process only: after a restart it has none.
    pub failpoints: BTreeMap<ProcessName, String>,
    /// Resource limits by process. Like failpoints, they apply to the first start only.
    pub limits: BTreeMap<ProcessName, Limits>,
}

impl ClusterConfig {
    /// Three replicas of `binary` and no participants.
    pub fn new(binary: impl Into<PathBuf>) -> Self {
        Self {
            binary: binary.into(),
            name: "testkit".to_owned(),
            encryption: Encryption::Required,
            replicas: 3,
            proxies: false,
            participants: Vec::new(),
            databases: BTreeMap::new(),
            hosted: BTreeSet::new(),
            parent: None,
            keep: false,
            deadline: Duration::from_secs(90),
            replica_args: Vec::new(),
            participant_args: Vec::new(),
            args_of: BTreeMap::new(),
            environment: Vec::new(),
            failpoints: BTreeMap::new(),
            limits: BTreeMap::new(),
        }
    }

    /// Sets the key-value participants.
    #[must_use]
    pub fn with_participants<S: Into<String>>(
        mut self,
        names: impl IntoIterator<Item = S>,
    ) -> Self {
        self.participants = names.into_iter().map(Into::into).collect();
        self
    }

    /// The arguments with which a participant is started, apart from those of every participant.
    pub(crate) fn participant<'a>(&'a self, name: &'a str) -> Vec<&'a str> {
        let (kind, url) = match self.databases.get(name) {
            None => ("kv", None),
            Some(url) if url.starts_with("mysql:") => ("mariadb", Some(url)),
            Some(url) if url.starts_with("activemq") => ("activemq", Some(url)),
            Some(url) if url.starts_with("kafka:") => ("kafka", Some(url)),
            Some(url) if url.starts_with("nats:") => ("nats", Some(url)),
            Some(url) if url.starts_with("amqp:") => ("rabbitmq", Some(url)),
            Some(url) if url.starts_with("redis:") || url.starts_with("redis+sentinel:") => {
                ("redis", Some(url))
            }
            Some(url) if url.starts_with("webhook:") => ("webhook", Some(url)),
            Some(url) if url.starts_with("http:") || url.starts_with("grpc") => {
                ("service", Some(url))
            }
            Some(url) => ("postgres", Some(url)),
        };
        let mut arguments = vec!["participant", kind, "--name", name];
        if let Some(url) = url {
            arguments.extend(["--url", url.as_str()]);
        }
        arguments.extend(
            self.args_of
                .get(name)
                .into_iter()
                .flatten()
                .map(String::as_str),
        );
        arguments
    }
}
