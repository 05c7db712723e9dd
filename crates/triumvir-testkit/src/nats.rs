//! NATS servers with JetStream for tests. Each has its own temporary folder and port, and ends when it is
//! dropped.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use nix::sys::signal::Signal;

use crate::DatabaseServerError;
use crate::database_server::{DatabaseServer, accepts, installed};

/// A NATS server. After it was killed it can be started again.
#[derive(Debug)]
pub struct Nats {
    server: DatabaseServer,
    config: Option<PathBuf>,
}

impl Nats {
    /// Creates a server, starts it and waits until it accepts connections. It has no streams.
    ///
    /// # Errors
    ///
    /// See [`DatabaseServerError`].
    pub async fn start() -> Result<Self, DatabaseServerError> {
        Self::start_with(None).await
    }

    /// Like [`Nats::start`], with a configuration file.
    ///
    /// # Errors
    ///
    /// See [`DatabaseServerError`].
    pub async fn start_with(config: Option<PathBuf>) -> Result<Self, DatabaseServerError> {
        let server = DatabaseServer::new("nats")?;
        let mut server = Self { server, config };
        server.restart().await?;
        Ok(server)
    }

    /// Starts the server again after it was killed, and waits until it accepts connections.
    ///
    /// # Errors
    ///
    /// The server does not start.
    pub async fn restart(&mut self) -> Result<(), DatabaseServerError> {
        let program = installed(&["nats-server", "/usr/sbin/nats-server"]);
        let program = program.ok_or(DatabaseServerError::NotInstalled {
            server: "NATS",
            package: "nats-server",
        })?;
        let address = self.address();
        // Perhaps only this process's user may read the configuration.
        let mut server = self.server.own_command(Path::new(&program));
        server.args(["--addr", "127.0.0.1", "--jetstream", "--store_dir"]);
        server.arg(self.server.folder().join("data"));
        server.arg("--port").arg(address.port().to_string());
        if let Some(config) = &self.config {
            server.arg("--config").arg(config);
        }
        let ready = accepts(&self.server);
        self.server
            .start(server, ready, "address already in use")
            .await
    }

    /// The address that the server listens on.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.server.address()
    }

    /// The URL for the adapter and for clients.
    #[must_use]
    pub fn url(&self) -> String {
        format!("nats://{}", self.address())
    }

    /// Kills the server, like a crash.
    ///
    /// # Errors
    ///
    /// The server does not run.
    pub async fn kill(&mut self) -> Result<(), DatabaseServerError> {
        self.server.kill().await
    }

    /// Stops the server with SIGSTOP until [`Nats::resume`].
    ///
    /// # Errors
    ///
    /// The server does not run.
    pub fn pause(&self) -> Result<(), DatabaseServerError> {
        self.server.pause()
    }

    /// Resumes a paused server.
    ///
    /// # Errors
    ///
    /// The server does not run.
    pub fn resume(&self) -> Result<(), DatabaseServerError> {
        self.server.signal_all(Signal::SIGCONT)
    }
}
