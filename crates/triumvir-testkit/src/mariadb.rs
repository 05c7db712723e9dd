//! MariaDB or MySQL servers for tests. Each has its own temporary folder and port, and ends when it is dropped.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use nix::sys::signal::Signal;
use tokio::process::Command;

use crate::DatabaseServerError;
use crate::database_server::{DatabaseServer, SCRIPT, find, run};

/// This variable names the folder with the programs of MySQL, if the tests are to use it in place of MariaDB.
const MYSQL: &str = "TRIUMVIR_TEST_MYSQL";

/// A MariaDB server, or a MySQL server. After it was killed it can be started again.
#[derive(Debug)]
pub struct Mariadb {
    server: DatabaseServer,
    settings: Vec<String>,
    client: PathBuf,
}

impl Mariadb {
    /// Creates a server, starts it and waits until it accepts connections. `settings` are options of
    /// the server. The user `root` can log in without a password.
    ///
    /// # Errors
    ///
    /// See [`DatabaseServerError`].
    pub async fn start(settings: &[&str]) -> Result<Self, DatabaseServerError> {
        Self::start_in(&std::env::temp_dir(), settings).await
    }

    /// The same for a test of what a crash loses. In `/dev/shm`, MariaDB maps its redo log into shared memory, so a
    /// killed server keeps even what it has not flushed.
    ///
    /// # Errors
    ///
    /// See [`DatabaseServerError`].
    #[doc(hidden)]
    pub async fn start_on_disk(settings: &[&str]) -> Result<Self, DatabaseServerError> {
        Self::start_in(Path::new("/var/tmp"), settings).await
    }

    async fn start_in(parent: &Path, settings: &[&str]) -> Result<Self, DatabaseServerError> {
        let mut server = Self {
            server: DatabaseServer::new_in(parent, "mysql")?,
            settings: settings.iter().map(ToString::to_string).collect(),
            client: program(either("mariadb", "mysql"))?,
        };
        let install = program(either("mariadb-install-db", "mysqld"))?;
        let mut create = server.script("create", &install);
        crate::template::create(&server.server.data(), &install, &mut create).await?;
        server.restart().await?;
        Ok(server)
    }

    /// Starts the server again after it was killed or stopped, and waits until it accepts
    /// connections.
    ///
    /// # Errors
    ///
    /// The server does not start.
    pub async fn restart(&mut self) -> Result<(), DatabaseServerError> {
        let mut server = self.script("run", &program(either("mariadbd", "mysqld"))?);
        server.arg(self.address().port().to_string());
        server.args(&self.settings);
        let ready = self.client("select 1");
        // A killed server may hold its files a moment longer.
        self.server.start(server, ready, "Unable to lock").await
    }

    /// The address that the server listens on.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.server.address()
    }

    /// The URL of a database for a user without a password.
    #[must_use]
    pub fn url_as(&self, user: &str, database: &str) -> String {
        format!("mysql://{user}@{}/{database}", self.address())
    }

    /// Runs SQL as `root`. Returns the rows without column names; tabs separate the columns.
    ///
    /// # Errors
    ///
    /// A statement failed.
    pub async fn sql(&self, statements: &str) -> Result<String, DatabaseServerError> {
        let output = run(&mut self.client(statements)).await?;
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    /// Kills the server, like a crash.
    ///
    /// # Errors
    ///
    /// The server does not run.
    pub async fn kill(&mut self) -> Result<(), DatabaseServerError> {
        self.server.kill().await
    }

    /// Shuts the server down cleanly.
    ///
    /// # Errors
    ///
    /// The server does not run.
    pub async fn stop(&mut self) -> Result<(), DatabaseServerError> {
        self.server.stop(Signal::SIGTERM).await
    }

    /// Copies the data folder of a server that is stopped, or puts the copy in its place.
    ///
    /// # Errors
    ///
    /// The folder cannot be copied.
    pub async fn copy_data(&self, back: bool) -> Result<(), DatabaseServerError> {
        self.server.copy_data(back).await
    }

    /// Stops the server with SIGSTOP until [`Mariadb::resume`].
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

    /// The command-line client with these statements.
    fn client(&self, statements: &str) -> Command {
        let mut client = self.command(&self.client);
        client.args(["--no-defaults", "--user=root", "--host=127.0.0.1"]);
        client.args(["--batch", "--skip-column-names"]);
        client.arg(format!("--port={}", self.address().port()));
        client.args(["--execute", statements]).stdin(Stdio::null());
        client
    }

    /// The path of a program that belongs to the server. With MySQL, a name of MariaDB's stands for its counterpart.
    ///
    /// # Errors
    ///
    /// It is not installed.
    pub fn program_path(&self, name: &str) -> Result<PathBuf, DatabaseServerError> {
        program(match name {
            "mariadb" => either("mariadb", "mysql"),
            "mariadb-binlog" => either("mariadb-binlog", "mysqlbinlog"),
            "mariadb-dump" => either("mariadb-dump", "mysqldump"),
            other => other,
        })
    }

    /// An action of the script, which will run `program`.
    fn script(&self, action: &str, program: &Path) -> Command {
        let mut script = self.command(Path::new("sh"));
        let kind = either("mariadb", "mysql");
        script.args(SCRIPT).args([action, kind, "."]);
        // If the server's user cannot read the program, the script must not take another version.
        script.env("TRIUMVIR_TEST_MARIADB", program.parent().unwrap_or(program));
        script
    }

    fn command(&self, program: &Path) -> Command {
        match is_mysql() {
            // Perhaps only this process's user may read the programs.
            true => self.server.own_command(program),
            false => self.server.command(program),
        }
    }
}

/// Whether the tests use MySQL in place of MariaDB.
#[must_use]
pub fn is_mysql() -> bool {
    std::env::var_os(MYSQL).is_some()
}

fn either(mariadb: &'static str, mysql: &'static str) -> &'static str {
    if is_mysql() { mysql } else { mariadb }
}

fn program(name: &str) -> Result<PathBuf, DatabaseServerError> {
    find(either("mariadb", "mysql"), name)?.ok_or(DatabaseServerError::NotInstalled {
        server: "MariaDB",
        package: "mariadb-server-core mariadb-client-core",
    })
}
