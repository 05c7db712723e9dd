//! The cluster to measure: a running one, or one that the benchmark starts.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use triumvir_client::{Client, Credentials};
use triumvir_testkit::{Cluster, ClusterConfig, Encryption};
use triumvir_wire::items;

use super::Args;
use triumvir_terminal::failure::Failure;

/// The cluster to measure.
pub(super) struct Target {
    pub(super) client: Client,
    pub(super) encrypted: bool,
    /// The names of the participants.
    pub(super) participants: Vec<String>,
    /// The HTTP addresses to read metrics from.
    pub(super) http: Vec<SocketAddr>,
    /// The processes, if the benchmark has started them.
    pub(super) cluster: Option<Cluster>,
}

impl Target {
    /// Starts three replicas and the participants.
    ///
    /// # Errors
    ///
    /// A process cannot be started.
    pub(super) async fn local(args: &Args, timeout: Duration) -> anyhow::Result<Self> {
        let participants: Vec<_> = match args.participants.parse::<u8>() {
            Ok(count) => (1..=count).map(|number| format!("p{number}")).collect(),
            Err(_) => items(&args.participants).map(str::to_owned).collect(),
        };
        let binary = std::env::current_exe().context("finding the binary")?;
        let mut config = ClusterConfig::new(binary).with_participants(participants.clone());
        config.name = "bench".to_owned();
        if args.insecure {
            config.encryption = Encryption::None;
        }
        config.keep = args.keep;
        config.parent = args.dir.clone();
        let cluster = Cluster::start(config).await?;
        let replicas: Vec<_> = cluster
            .addresses()
            .into_iter()
            .map(|address| address.to_string())
            .collect();
        Ok(Self {
            encrypted: !args.insecure,
            client: client(&replicas, cluster.credentials(), timeout)?,
            participants,
            http: cluster
                .slots()
                .iter()
                .map(triumvir_testkit::ProcessSlot::http_address)
                .collect(),
            cluster: Some(cluster),
        })
    }

    /// Connects to a running cluster.
    ///
    /// # Errors
    ///
    /// `--participants` has no names.
    pub(super) fn running(
        args: &Args,
        replicas: &[String],
        credentials: Credentials,
        timeout: Duration,
    ) -> anyhow::Result<Self> {
        if args.participants.parse::<u8>().is_ok() {
            let failure = Failure::usage("without --local, --participants must be a list of names")
                .next("use names from `triumvir cluster status`, such as orders,stock");
            return Err(failure.into());
        }
        Ok(Self {
            encrypted: credentials.are_encrypted(),
            client: client(replicas, credentials, timeout)?,
            participants: items(&args.participants).map(str::to_owned).collect(),
            http: args.http.clone(),
            cluster: None,
        })
    }

    /// Whether the data folders are in memory.
    pub(super) fn is_in_memory(&self) -> bool {
        self.cluster
            .as_ref()
            .is_some_and(|cluster| is_in_memory(cluster.folder()))
    }
}

fn client(
    replicas: &[String],
    credentials: Credentials,
    timeout: Duration,
) -> anyhow::Result<Client> {
    let client = Client::builder()
        .replicas(replicas)
        .credentials(credentials)
        .timeout(timeout);
    client
        .build()
        .map_err(|error| Failure::usage(error.to_string()).into())
}

fn is_in_memory(folder: &Path) -> bool {
    use nix::sys::statfs::{TMPFS_MAGIC, statfs};
    statfs(folder).is_ok_and(|filesystem| filesystem.filesystem_type() == TMPFS_MAGIC)
}
