//! ActiveMQ Classic and Artemis for tests. Each broker has its own temporary directory and ports, and ends when it is
//! dropped.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use nix::sys::signal::Signal;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::process::Command;

use crate::DatabaseServerError;
use crate::database_server::{DatabaseServer, installed, run};
use crate::ports::PortLease;

/// Lets Java start quickly, and use little memory.
const FRUGAL: [&str; 4] = [
    "-XX:TieredStopAtLevel=1",
    "-XX:+UseSerialGC",
    "-XX:-UsePerfData",
    "-Xmx512m",
];

/// Which of the two brokers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ActiveMqKind {
    /// ActiveMQ Classic.
    Classic,
    /// Artemis.
    Artemis,
}

impl ActiveMqKind {
    /// `classic` or `artemis`: the name of its directory in `target/jars`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Artemis => "artemis",
        }
    }
}

/// A persistent broker. After it was killed it can be started again.
#[derive(Debug)]
pub struct ActiveMq {
    server: DatabaseServer,
    kind: ActiveMqKind,
    jars: PathBuf,
    settings: Vec<String>,
    jms: PortLease,
    control: PortLease,
}

impl ActiveMq {
    /// Creates a broker from the directory of its jars, starts it and waits until it accepts connections. Everybody may
    /// connect, and a queue is created when it is first used. Classic has the transformer `jms`, and 20 kB of memory for
    /// the queue `shop.small`.
    ///
    /// # Errors
    ///
    /// See [`DatabaseServerError`].
    pub async fn start(kind: ActiveMqKind, jars: &Path) -> Result<Self, DatabaseServerError> {
        Self::start_with(kind, jars, &[]).await
    }

    /// Like [`ActiveMq::start`], with settings:
    ///
    /// - `queues` and `topics`: names with commas between them.
    /// - `options`: those of the AMQP connector, as in the query of its URL.
    /// - `secure`: if `true`, `admin:admin` may do everything, and `app:secret` may publish to what exists below `shop.`.
    ///
    /// # Errors
    ///
    /// See [`DatabaseServerError`].
    pub async fn start_with(
        kind: ActiveMqKind,
        jars: &Path,
        settings: &[(&str, &str)],
    ) -> Result<Self, DatabaseServerError> {
        let jars = jars.canonicalize().map_err(|error| {
            let why = format!(
                "{}: {error}; `cargo xtask test NAME` fetches it",
                jars.display()
            );
            std::io::Error::other(why)
        })?;
        let settings = settings
            .iter()
            .map(|(name, value)| format!("-D{name}={value}"));
        let mut broker = Self {
            server: DatabaseServer::new("activemq")?,
            kind,
            jars,
            settings: settings.collect(),
            jms: PortLease::take()?,
            control: PortLease::take()?,
        };
        broker.restart().await?;
        Ok(broker)
    }

    /// Starts the broker again after it was killed, and waits until it accepts connections.
    ///
    /// # Errors
    ///
    /// The broker does not start.
    pub async fn restart(&mut self) -> Result<(), DatabaseServerError> {
        let main = match self.kind {
            ActiveMqKind::Classic => ("Classic", include_str!("activemq/Classic.java")),
            ActiveMqKind::Artemis => ("Artemis", include_str!("activemq/Artemis.java")),
        };
        let launcher = ("Launcher", include_str!("activemq/Launcher.java"));
        let mut server = self.java(&[main, launcher]).await?;
        let ports = [self.address(), self.jms.address(), self.control.address()];
        let ports = ports.map(|address| address.port().to_string());
        server.args(&self.settings).arg(main.0).args(&ports);
        // The port for commands opens last.
        let mut ready = Command::new("bash");
        ready.args(["-c", &format!("exec 3<>/dev/tcp/127.0.0.1/{}", ports[2])]);
        self.server.start(server, ready, "already in use").await
    }

    /// The command `java`, with the broker's jars and these classes, each a name and its source. They are compiled once,
    /// into the directory of the jars.
    ///
    /// # Errors
    ///
    /// Java is not installed, or a source is wrong.
    pub async fn java(&self, classes: &[(&str, &str)]) -> Result<Command, DatabaseServerError> {
        let javac = installed(&["javac"]).ok_or(DatabaseServerError::NotInstalled {
            server: "Java",
            package: "default-jdk-headless",
        })?;
        let mut hasher = DefaultHasher::new();
        classes.hash(&mut hasher);
        let compiled = self.jars.join(format!("classes-{:x}", hasher.finish()));
        let path = format!("{}/*:{}", self.jars.display(), compiled.display());
        if !compiled.exists() {
            let fresh = tempfile::tempdir_in(&self.jars)?;
            let mut compile = Command::new(&javac);
            compile.args(FRUGAL.map(|flag| format!("-J{flag}")));
            compile.args(["-proc:none", "-cp", &path]);
            for (name, source) in classes {
                let file = fresh.path().join(format!("{name}.java"));
                std::fs::write(&file, source)?;
                compile.arg(file);
            }
            run(&mut compile).await?;
            // Another test may have been faster.
            let _ = std::fs::rename(fresh.path(), &compiled);
        }
        let mut java = self.server.own_command(&javac.with_file_name("java"));
        java.arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=warn");
        java.args(FRUGAL).args(["-cp", &path]);
        Ok(java)
    }

    /// Changes the running broker. Only queues outlast a restart.
    ///
    /// - `create QUEUE`, `delete QUEUE`.
    /// - `listen PORT OPTIONS` opens another AMQP connector, and `listen-tls PORT FILE` one with a PKCS #12 keystore whose
    ///   password is `secret`.
    /// - `full QUEUE BLOCK` or `full QUEUE FAIL` sets a limit until `free QUEUE`: 10 kB in Artemis, and in Classic no room in
    ///   the whole store.
    /// - Artemis: `divert FROM TO` sends a copy of each message for one address to another.
    /// - Classic: `hold-commit` lets an adapter's next commit hang until `release-commit`. `await-commit` waits for it.
    ///
    /// # Errors
    ///
    /// The command fails.
    pub async fn control(&self, command: &str) -> Result<(), DatabaseServerError> {
        let mut stream = TcpStream::connect(self.control.address()).await?;
        stream.write_all(format!("{command}\n").as_bytes()).await?;
        let mut failure = String::new();
        match stream.read_to_string(&mut failure).await? {
            0 => Ok(()),
            _ => Err(DatabaseServerError::Failed {
                program: command.to_owned(),
                stderr: failure,
            }),
        }
    }

    /// Which broker this is.
    #[must_use]
    pub fn kind(&self) -> ActiveMqKind {
        self.kind
    }

    /// The broker's working directory, which is removed with it.
    #[must_use]
    pub fn directory(&self) -> &Path {
        self.server.folder()
    }

    /// The address of the AMQP connector.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.server.address()
    }

    /// The URL for the adapter.
    #[must_use]
    pub fn url(&self) -> String {
        format!("activemq://{}", self.address())
    }

    /// The URL for the broker's own JMS client: OpenWire for Classic, Core for Artemis.
    #[must_use]
    pub fn jms_url(&self) -> String {
        format!("tcp://{}", self.jms.address())
    }

    /// Kills the broker, like a crash.
    ///
    /// # Errors
    ///
    /// The broker does not run.
    pub async fn kill(&mut self) -> Result<(), DatabaseServerError> {
        self.server.kill().await
    }

    /// Stops the broker with SIGSTOP until [`ActiveMq::resume`].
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
