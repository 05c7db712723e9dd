//! Redis and Valkey servers for tests. Each has its own temporary folder and port, and ends when it is dropped.

use std::path::{Path, PathBuf};

use tokio::process::Command;

use crate::DatabaseServerError;
use crate::database_server::{DatabaseServer, installed, run};

/// A Redis or Valkey server. It keeps nothing on disk, unless its settings say so.
#[derive(Debug)]
pub struct Redis {
    server: DatabaseServer,
    program: PathBuf,
    settings: Vec<String>,
}

impl Redis {
    /// Starts the machine's Redis with settings such as `--appendonly yes`, and waits until it answers.
    ///
    /// # Errors
    ///
    /// See [`DatabaseServerError`].
    pub async fn start(settings: &[&str]) -> Result<Self, DatabaseServerError> {
        let program = installed(&["redis-server"]).ok_or(DatabaseServerError::NotInstalled {
            server: "Redis",
            package: "redis-server",
        })?;
        Self::start_program(&program, settings).await
    }

    /// The same with another server. `redis-cli` must be beside it.
    ///
    /// # Errors
    ///
    /// See [`DatabaseServerError`].
    pub async fn start_program(
        program: &Path,
        settings: &[&str],
    ) -> Result<Self, DatabaseServerError> {
        let mut server = Self {
            server: DatabaseServer::new("redis")?,
            program: program.to_owned(),
            settings: settings.iter().map(ToString::to_string).collect(),
        };
        server.restart().await?;
        Ok(server)
    }

    /// Starts the server again after it was killed, and waits until it answers.
    ///
    /// # Errors
    ///
    /// The server does not start.
    pub async fn restart(&mut self) -> Result<(), DatabaseServerError> {
        let mut server = self.server.own_command(&self.program);
        server.args(["--bind", "127.0.0.1", "--save", "", "--port", &self.port()]);
        server.args(&self.settings);
        let ready = self.client(&["dbsize"]);
        self.server.start(server, ready, "already in use").await
    }

    /// Runs a command as the default user. Returns the answer, with a line for each value.
    ///
    /// # Errors
    ///
    /// The command fails.
    pub async fn command(&self, words: &[&str]) -> Result<String, DatabaseServerError> {
        let output = run(&mut self.client(words)).await?;
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    fn client(&self, words: &[&str]) -> Command {
        let program = self.program.with_file_name("redis-cli");
        let mut client = self.server.own_command(&program);
        client.args(["-e", "-p", &self.port()]).args(words);
        client
    }

    fn port(&self) -> String {
        self.server.address().port().to_string()
    }

    /// The URL for the adapter and for clients.
    #[must_use]
    pub fn url(&self) -> String {
        format!("redis://{}", self.server.address())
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
