//! RabbitMQ servers for tests. Each has its own temporary folder and ports, and ends when it is dropped.

use std::net::SocketAddr;
use std::path::Path;

use tokio::process::Command;

use crate::DatabaseServerError;
use crate::database_server::{DatabaseServer, accepts, installed, run};
use crate::ports::PortLease;

/// Starts the server together with its own registry of Erlang nodes. The server would start one that
/// outlives the test.
const START: &str = "epmd -address 127.0.0.1 & exec \"$0\"";
/// Lets Erlang use one scheduler, which does not spin while it waits.
const FRUGAL: &str = "+S 1 +sbwt none +sbwtdcpu none +sbwtdio none";

/// A RabbitMQ server. After it was killed it can be started again.
#[derive(Debug)]
pub struct RabbitMq {
    server: DatabaseServer,
    registry: PortLease,
    /// For other nodes of a cluster. There are none.
    distribution: PortLease,
}

impl RabbitMq {
    /// Creates a server, starts it and waits until it accepts connections. The user `guest` has the
    /// password `guest`. There are no queues.
    ///
    /// # Errors
    ///
    /// See [`DatabaseServerError`].
    pub async fn start() -> Result<Self, DatabaseServerError> {
        let mut server = Self {
            server: DatabaseServer::new("rabbitmq")?,
            registry: PortLease::take()?,
            distribution: PortLease::take()?,
        };
        server.restart().await?;
        Ok(server)
    }

    /// Starts the server again after it was killed, and waits until it accepts connections.
    ///
    /// # Errors
    ///
    /// The server does not start.
    pub async fn restart(&mut self) -> Result<(), DatabaseServerError> {
        // The program of this name in /usr/sbin runs only as root.
        let program = installed(&["/usr/lib/rabbitmq/bin/rabbitmq-server"]);
        let program = program.ok_or(DatabaseServerError::NotInstalled {
            server: "RabbitMQ",
            package: "rabbitmq-server",
        })?;
        let port = self.address().port();
        let folder = self.server.folder();
        let mut server = self.command(Path::new("sh"));
        server.args(["-c", START]).arg(program);
        server
            .env("RABBITMQ_NODE_IP_ADDRESS", "127.0.0.1")
            .env("RABBITMQ_NODE_PORT", port.to_string())
            .env(
                "RABBITMQ_DIST_PORT",
                self.distribution.address().port().to_string(),
            )
            .env("RABBITMQ_MNESIA_BASE", folder.join("data"))
            .env("RABBITMQ_LOG_BASE", folder.join("logs"))
            .env("RABBITMQ_LOGS", "-")
            .env("RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", FRUGAL)
            .env("RABBITMQ_PID_FILE", folder.join("pid"));
        // The files of the machine's own server must not apply here.
        for file in ["CONFIG_FILE", "CONF_ENV_FILE", "ENABLED_PLUGINS_FILE"] {
            server.env(format!("RABBITMQ_{file}"), folder.join("none"));
        }
        let ready = accepts(&self.server);
        self.server.start(server, ready, "eaddrinuse").await
    }

    /// A command that knows where the server is.
    fn command(&self, program: &Path) -> Command {
        let mut command = self.server.command(program);
        let node = format!("triumvir{}@localhost", self.address().port());
        let registry = self.registry.address().port().to_string();
        command
            .env("HOME", self.server.folder())
            .env("ERL_EPMD_PORT", registry)
            .env("RABBITMQ_CTL_ERL_ARGS", FRUGAL)
            .env("RABBITMQ_NODENAME", node);
        command
    }

    /// Runs `rabbitmqctl`, the server's tool for operators.
    ///
    /// # Errors
    ///
    /// The command fails.
    pub async fn control(&self, arguments: &[&str]) -> Result<(), DatabaseServerError> {
        let mut control = self.command(Path::new("/usr/lib/rabbitmq/bin/rabbitmqctl"));
        run(control.args(arguments)).await.map(drop)
    }

    /// The address that the server listens on.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.server.address()
    }

    /// The URL for the adapter and for clients.
    #[must_use]
    pub fn url(&self) -> String {
        format!("amqp://guest:guest@{}", self.address())
    }

    /// Kills the server, like a crash.
    ///
    /// # Errors
    ///
    /// The server does not run.
    pub async fn kill(&mut self) -> Result<(), DatabaseServerError> {
        self.server.kill().await
    }
}
