//! Kafka brokers for tests, in KRaft mode. Each has its own temporary directory and ports, and ends when it is dropped.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use nix::sys::signal::Signal;
use tokio::process::Command;

use crate::DatabaseServerError;
use crate::database_server::{DatabaseServer, accepts, installed, run};
use crate::ports::PortLease;

/// Lets a JVM start with little CPU time.
const FRUGAL: [&str; 5] = [
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
    "-Xmx512m",
    "-XX:TieredStopAtLevel=1",
    "-XX:+UseSerialGC",
    "-XX:-UsePerfData",
];

/// A cluster of one small broker.
const PROPERTIES: &str = "\
node.id=1
process.roles=broker,controller
controller.listener.names=CONTROLLER
offsets.topic.num.partitions=1
offsets.topic.replication.factor=1
transaction.state.log.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
group.initial.rebalance.delay.ms=0
log.cleaner.dedupe.buffer.size=2097152
";

/// A Kafka broker. After it was killed it can be started again.
#[derive(Debug)]
pub struct Kafka {
    server: DatabaseServer,
    controller: PortLease,
    jars: PathBuf,
    /// The lines of `server.properties`. Later ones override earlier ones.
    properties: String,
}

impl Kafka {
    /// The id of every cluster, unless a test [chooses one](Kafka::format).
    pub const CLUSTER: &str = "TriumvirTestClusterAAA";

    /// Creates a broker from the jars in a directory, starts it and waits until it accepts connections. It has no topics,
    /// and creates them on demand, as Kafka does by default.
    ///
    /// # Errors
    ///
    /// See [`DatabaseServerError`].
    pub async fn start(jars: &Path) -> Result<Self, DatabaseServerError> {
        Self::start_with(jars, &[]).await
    }

    /// Like [`Kafka::start`], with further server properties.
    ///
    /// # Errors
    ///
    /// See [`DatabaseServerError`].
    pub async fn start_with(
        jars: &Path,
        properties: &[(&str, &str)],
    ) -> Result<Self, DatabaseServerError> {
        let mut broker = Self::new(jars)?;
        broker.configure(properties);
        broker.format(Self::CLUSTER).await?;
        broker.restart().await?;
        Ok(broker)
    }

    /// A broker that has only its ports. [`Kafka::format`] and [`Kafka::restart`] must follow.
    ///
    /// # Errors
    ///
    /// See [`DatabaseServerError`].
    pub fn new(jars: &Path) -> Result<Self, DatabaseServerError> {
        let (server, controller) = (DatabaseServer::new("kafka")?, PortLease::take()?);
        let (own, voter, data) = (server.address(), controller.address(), server.data());
        let properties = format!(
            "{PROPERTIES}listeners=PLAINTEXT://{own},CONTROLLER://{voter}\n\
             controller.quorum.voters=1@{voter}\nlog.dirs={}\n",
            data.display()
        );
        Ok(Self {
            server,
            controller,
            jars: std::path::absolute(jars)?,
            properties,
        })
    }

    /// Sets server properties from the next start on.
    pub fn configure(&mut self, properties: &[(&str, &str)]) {
        for (name, value) in properties {
            self.properties += &format!("{name}={value}\n");
        }
    }

    /// Gives a broker that does not run an empty data directory. `cluster` is the cluster's id: 16 bytes in base64.
    ///
    /// # Errors
    ///
    /// See [`DatabaseServerError`].
    pub async fn format(&self, cluster: &str) -> Result<(), DatabaseServerError> {
        if self.server.data().exists() {
            std::fs::remove_dir_all(self.server.data())?;
        }
        let mut tool = self.command(&["kafka.tools.StorageTool", "format", "-t", cluster, "-c"])?;
        run(&mut tool).await.map(drop)
    }

    /// Starts the broker again after it was killed, and waits until it accepts connections.
    ///
    /// # Errors
    ///
    /// The broker does not start.
    pub async fn restart(&mut self) -> Result<(), DatabaseServerError> {
        let (server, ready) = (self.command(&["kafka.Kafka"])?, accepts(&self.server));
        self.server
            .start(server, ready, "Address already in use")
            .await
    }

    /// A JVM that has the jars in a directory as its class path.
    ///
    /// # Errors
    ///
    /// Java or the jars are missing.
    pub fn java(jars: &Path) -> Result<Command, DatabaseServerError> {
        let java = installed(&["java"]).filter(|_| jars.is_dir());
        let mut java = Command::new(java.ok_or(DatabaseServerError::NotInstalled {
            server: "Kafka",
            package: "maven",
        })?);
        java.args(FRUGAL).arg("-cp").arg(jars.join("*"));
        Ok(java)
    }

    /// A program of Kafka, whose last argument is the file with the server properties.
    fn command(&self, arguments: &[&str]) -> Result<Command, DatabaseServerError> {
        let file = self.server.folder().join("server.properties");
        std::fs::write(&file, &self.properties)?;
        let mut java = Self::java(&self.jars)?;
        java.current_dir(self.server.folder());
        java.args(arguments).arg(file);
        Ok(java)
    }

    /// The address that the broker listens on.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.server.address()
    }

    /// The address of its controller.
    #[must_use]
    pub fn controller(&self) -> SocketAddr {
        self.controller.address()
    }

    /// The URL for the adapter.
    #[must_use]
    pub fn url(&self) -> String {
        format!("kafka://{}", self.address())
    }

    /// Kills the broker, like a crash.
    ///
    /// # Errors
    ///
    /// The broker does not run.
    pub async fn kill(&mut self) -> Result<(), DatabaseServerError> {
        self.server.kill().await
    }

    /// Stops the broker with SIGSTOP until [`Kafka::resume`].
    ///
    /// # Errors
    ///
    /// The broker does not run.
    pub fn pause(&self) -> Result<(), DatabaseServerError> {
        self.server.pause()
    }

    /// Resumes a paused broker.
    ///
    /// # Errors
    ///
    /// The broker does not run.
    pub fn resume(&self) -> Result<(), DatabaseServerError> {
        self.server.signal_all(Signal::SIGCONT)
    }
}
