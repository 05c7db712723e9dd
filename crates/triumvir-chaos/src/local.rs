//! The throw-away cluster of `--local`. Its processes allow chaos, so that faults happen in the same way as on any
//! other cluster.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use tokio::sync::Mutex;
use triumvir_testkit::{Cluster, ClusterConfig, ClusterError};
use triumvir_transport::Role;

use crate::observe::is_alarm;
use crate::store::Other;
use crate::target::Access;

/// The name of the cluster.
pub(crate) const NAME: &str = "chaos";
/// The key-value participants.
const PARTICIPANTS: [&str; 3] = ["orders", "payments", "stock"];
/// How long the cluster may take to start.
const START_MAX: Duration = Duration::from_secs(90);

/// A cluster on this machine. It ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Local {
    pub(crate) cluster: Mutex<Cluster>,
    participants: Vec<String>,
}

/// A database, a message broker or a service that takes part: `NAME=URL`.
///
/// # Errors
///
/// The text has another form.
pub(crate) fn participant(text: &str) -> Result<(String, String), String> {
    const SCHEMES: [&str; 11] = [
        "postgres:",
        "postgresql:",
        "mysql:",
        "kafka:",
        "activemq:",
        "nats:",
        "amqp:",
        "redis:",
        "webhook:",
        "http:",
        "grpc:",
    ];
    match text.split_once('=') {
        Some((name, url)) if SCHEMES.iter().any(|scheme| url.starts_with(scheme)) => {
            Ok((name.to_owned(), url.to_owned()))
        }
        _ => Err(format!(
            "expected NAME=URL, where URL begins with {}",
            SCHEMES.join(", ")
        )),
    }
}

/// Starts a cluster that relays the outbox of the database `name`. The relay needs its certificate before that.
async fn with_outbox(
    mut config: ClusterConfig,
    name: &str,
    list: &str,
) -> Result<Cluster, ClusterError> {
    config
        .replica_args
        .push(format!("--outbox={name}={list}").into());
    let mut cluster = Cluster::new(config)?;
    cluster.issue(Role::Client, &format!("{name}-outbox"))?;
    let all: Vec<_> = cluster
        .slots()
        .iter()
        .map(|slot| slot.name().clone())
        .collect();
    all.iter()
        .try_for_each(|process| cluster.restart(process))?;
    cluster.wait_ready().await?;
    Ok(cluster)
}

impl Local {
    /// Starts three replicas, three key-value participants, and an adapter for each database. The replicas run copies of
    /// those that are `hosted`.
    ///
    /// # Errors
    ///
    /// A process does not start.
    pub(crate) async fn start(
        databases: &[(String, String)],
        hosted: &BTreeSet<String>,
        outbox: Option<&(String, String)>,
    ) -> anyhow::Result<Self> {
        let binary = std::env::current_exe().context("finding the binary")?;
        let mut config = ClusterConfig::new(binary).with_participants(PARTICIPANTS);
        config.name = NAME.to_owned();
        config.deadline = START_MAX;
        config.databases = databases.iter().cloned().collect();
        config.hosted.clone_from(hosted);
        // With this id, the copies discard the journals that an earlier run has left.
        let id = format!("{:032x}", rand::random::<u128>());
        let settings = [
            ("TRIUMVIR_ALLOW_CHAOS", "true"),
            ("TRIUMVIR_ALLOW_SQL", "true"),
            ("TRIUMVIR_ADAPTERS_ALLOW_SQL", "true"),
            ("TRIUMVIR_ADAPTERS_DEV", &id),
        ];
        config.environment = settings
            .map(|(name, value)| (name.into(), value.into()))
            .into();
        let started = match outbox {
            Some((name, list)) => with_outbox(config, name, list).await,
            None => Cluster::start(config).await,
        };
        let cluster = started.context("starting a cluster on this machine")?;
        let databases = databases.iter().map(|(name, _)| name.clone());
        let participants = PARTICIPANTS.map(str::to_owned).into_iter();
        Ok(Self {
            cluster: Mutex::new(cluster),
            participants: participants.chain(databases).collect(),
        })
    }

    /// How to reach the cluster.
    pub(crate) async fn access(&self, others: &[(String, Other)]) -> Access {
        let is_other = |name: &&String| others.iter().any(|(other, _)| other == *name);
        let cluster = self.cluster.lock().await;
        let addresses = cluster.addresses().into_iter();
        Access {
            replicas: addresses.map(|address| address.to_string()).collect(),
            credentials: cluster.credentials(),
            participants: self
                .participants
                .iter()
                .filter(|name| !is_other(name))
                .cloned()
                .collect(),
            others: others.to_vec(),
        }
    }

    /// The alarms in the logs, with the names of the processes.
    pub(crate) async fn alarms(&self) -> std::io::Result<Vec<(String, String)>> {
        let mut alarms = Vec::new();
        for slot in self.cluster.lock().await.slots() {
            let log = std::fs::read_to_string(slot.log())?;
            let lines = log.lines().filter(|line| is_alarm(line));
            alarms.extend(lines.map(|line| (slot.name().to_string(), line.to_owned())));
        }
        Ok(alarms)
    }

    /// Copies the logs of all processes since their first start into `folder`.
    pub(crate) async fn keep_logs(&self, folder: &Path) -> std::io::Result<()> {
        for slot in self.cluster.lock().await.slots() {
            let name = slot.name().to_string().replace(' ', "-");
            std::fs::copy(slot.log(), folder.join(format!("{name}.txt")))?;
        }
        Ok(())
    }
}
