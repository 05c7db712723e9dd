//! PostgreSQL servers for tests. Each has its own temporary folder and port, and ends when it is
//! dropped. It can be killed, paused, and replicated to a standby.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use nix::sys::signal::Signal;
use tokio::process::Command;

use crate::DatabaseServerError;
use crate::database_server::{DatabaseServer, SCRIPT, find, run};

/// A PostgreSQL server. After it was killed it can be started again.
#[derive(Debug)]
pub struct Postgres {
    server: DatabaseServer,
    programs: PathBuf,
}

impl Postgres {
    /// Creates a server, starts it and waits until it accepts connections. `settings` override the
    /// defaults. By default it allows 100 prepared transactions, and every local user can log in.
    ///
    /// # Errors
    ///
    /// See [`DatabaseServerError`].
    pub async fn start(settings: &[(&str, &str)]) -> Result<Self, DatabaseServerError> {
        let mut server = Self::new()?;
        let initdb = server.program_path("initdb");
        crate::template::create(&server.data(), &initdb, &mut server.script("create")).await?;
        server.configure(&[("max_prepared_transactions", "100")])?;
        server.configure(settings)?;
        server.restart().await?;
        Ok(server)
    }

    /// An empty folder and a port, without a database.
    fn new() -> Result<Self, DatabaseServerError> {
        let missing = DatabaseServerError::NotInstalled {
            server: "PostgreSQL",
            package: "postgresql",
        };
        let mut programs = find("postgres", "initdb")?.ok_or(missing)?;
        programs.pop();
        Ok(Self {
            server: DatabaseServer::new("postgres")?,
            programs,
        })
    }

    /// Appends settings for the next start. The last value of a setting counts.
    ///
    /// # Errors
    ///
    /// The file cannot be written.
    pub fn configure(&self, settings: &[(&str, &str)]) -> Result<(), DatabaseServerError> {
        let path = self.data().join("postgresql.conf");
        let mut text = std::fs::read_to_string(&path)?;
        for (name, value) in settings {
            text.push_str(&format!("\n{name} = '{value}'\n"));
        }
        std::fs::write(path, text)?;
        Ok(())
    }

    /// Replaces a file in the server's data folder, such as `pg_hba.conf`. Only the server may read it.
    ///
    /// # Errors
    ///
    /// The file cannot be written.
    pub fn write(&self, name: &str, text: &str) -> Result<(), DatabaseServerError> {
        Ok(self.server.write_private(&self.data().join(name), text)?)
    }

    /// Starts the server again after it was killed or stopped, and waits until it accepts
    /// connections.
    ///
    /// # Errors
    ///
    /// The server does not start.
    pub async fn restart(&mut self) -> Result<(), DatabaseServerError> {
        let port = self.address().port().to_string();
        let mut server = self.script("run");
        server.args([&port, "-k"]).arg(self.server.folder());
        let mut ready = self.server.command(&self.program_path("pg_isready"));
        ready.args(["--host", "127.0.0.1", "--quiet", "--port", &port]);
        // Processes of a killed server may hold its shared memory a moment longer.
        self.server
            .start(server, ready, "shared memory block")
            .await
    }

    /// The address that the server listens on.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.server.address()
    }

    /// The URL of a database for the superuser.
    #[must_use]
    pub fn url(&self, database: &str) -> String {
        self.url_as("postgres", database)
    }

    /// The URL of a database for a role.
    #[must_use]
    pub fn url_as(&self, role: &str, database: &str) -> String {
        format!("postgres://{role}@{}/{database}", self.address())
    }

    /// Runs SQL with psql as the superuser: see [`Psql::run`].
    ///
    /// # Errors
    ///
    /// A statement failed.
    pub async fn psql(
        &self,
        database: &str,
        statements: &[&str],
    ) -> Result<String, DatabaseServerError> {
        self.psql_runner().run(database, statements).await
    }

    /// A handle that runs psql without borrowing the server.
    #[must_use]
    pub fn psql_runner(&self) -> Psql {
        Psql {
            program: self.programs.join("psql"),
            address: self.address(),
        }
    }

    /// Dumps a database with `pg_dump`, as this role.
    ///
    /// # Errors
    ///
    /// `pg_dump` failed.
    pub async fn dump(&self, role: &str, database: &str) -> Result<String, DatabaseServerError> {
        let mut dump = Command::new(self.programs.join("pg_dump"));
        let output = run(dump.args(["--dbname", &self.url_as(role, database)])).await?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Kills the server and all its child processes, like a crash.
    ///
    /// # Errors
    ///
    /// The server does not run.
    pub async fn kill(&mut self) -> Result<(), DatabaseServerError> {
        self.server.kill().await
    }

    /// Shuts the server down cleanly and disconnects its clients.
    ///
    /// # Errors
    ///
    /// The server does not run.
    pub async fn stop(&mut self) -> Result<(), DatabaseServerError> {
        self.server.stop(Signal::SIGINT).await
    }

    /// Copies the data folder of a server that is stopped, or puts the copy in its place.
    ///
    /// # Errors
    ///
    /// The folder cannot be copied.
    pub async fn copy_data(&self, back: bool) -> Result<(), DatabaseServerError> {
        self.server.copy_data(back).await
    }

    /// Stops the server and all its child processes with SIGSTOP until [`Postgres::resume`].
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

    /// Creates a standby of this server. Needs `wal_level` *replica*, which is the default.
    ///
    /// # Errors
    ///
    /// The standby could not be created.
    pub async fn standby(&self) -> Result<Self, DatabaseServerError> {
        let mut standby = Self::new()?;
        let port = self.address().port().to_string();
        let mut copy = standby.script("copy");
        run(copy.args([&port, "--write-recovery-conf"])).await?;
        standby.restart().await?;
        Ok(standby)
    }

    /// Promotes a standby, and returns when it accepts writes.
    ///
    /// # Errors
    ///
    /// The server is not a standby.
    pub async fn promote(&self) -> Result<(), DatabaseServerError> {
        self.psql("postgres", &["select pg_promote(true, 60)"])
            .await?;
        Ok(())
    }

    /// The path of a program of this server's version, such as `pg_dump`.
    #[must_use]
    pub fn program_path(&self, name: &str) -> PathBuf {
        self.programs.join(name)
    }

    fn script(&self, action: &str) -> Command {
        let mut script = self.server.command(Path::new("sh"));
        script.args(SCRIPT).args([action, "postgres", "."]);
        script
    }

    fn data(&self) -> PathBuf {
        self.server.data()
    }

    /// The server's log file.
    #[must_use]
    pub fn log(&self) -> PathBuf {
        self.server.log()
    }
}

/// Runs SQL with psql.
#[derive(Clone, Debug)]
pub struct Psql {
    program: PathBuf,
    address: SocketAddr,
}

impl Psql {
    /// Runs all statements in one session, each in its own transaction. Returns their output
    /// without column names.
    ///
    /// # Errors
    ///
    /// A statement failed.
    pub async fn run(
        &self,
        database: &str,
        statements: &[&str],
    ) -> Result<String, DatabaseServerError> {
        let url = format!("postgres://postgres@{}/{database}", self.address);
        self.run_at(&url, statements).await
    }

    /// Like [`Self::run`], with any URL that psql understands.
    ///
    /// # Errors
    ///
    /// psql does not connect, or a statement failed.
    pub async fn run_at(
        &self,
        url: &str,
        statements: &[&str],
    ) -> Result<String, DatabaseServerError> {
        let mut psql = Command::new(&self.program);
        psql.args(["--no-psqlrc", "--tuples-only", "--no-align", "--quiet"]);
        psql.args(["--set", "ON_ERROR_STOP=1", "--dbname", url]);
        for statement in statements {
            psql.args(["--command", statement]);
        }
        let output = run(psql.stdin(Stdio::null())).await?;
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }
}
