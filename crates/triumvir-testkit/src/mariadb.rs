//! MariaDB or MySQL servers for tests. Each has its own temporary folder and port, and ends when it is dropped.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Stdio;

use nix::sys::signal::Signal;
use tokio::process::Command;

use crate::DatabaseServerError;
use crate::database_server::{DatabaseServer, run};

/// Settings that keep the server small and fast. Without forced writes, a killed server still keeps
/// everything that it has written; only a crash of the machine would lose data.
const SETTINGS: [&str; 2] = [
    "--innodb-buffer-pool-size=16M",
    "--innodb-flush-method=nosync",
];

/// MariaDB needs this option for small log files.
const LOG: &str = "--innodb-log-file-size=4M";
/// Without this option, MySQL refuses to run as root.
const ALSO_ROOT: &str = "--user=root";

/// This variable names the folder with the programs of MySQL, if the tests are to use it in place of MariaDB.
const MYSQL: &str = "TRIUMVIR_TEST_MYSQL";

/// A MariaDB server, or a MySQL server. After it was killed it can be started again.
#[derive(Debug)]
pub struct Mariadb {
    server: DatabaseServer,
    settings: Vec<String>,
}

impl Mariadb {
    /// Creates a server, starts it and waits until it accepts connections. `settings` are options of
    /// the server. The user `root` can log in without a password.
    ///
    /// # Errors
    ///
    /// See [`DatabaseServerError`].
    pub async fn start(settings: &[&str]) -> Result<Self, DatabaseServerError> {
        let mut server = Self {
            server: DatabaseServer::new("mysql")?,
            settings: settings.iter().map(ToString::to_string).collect(),
        };
        let mut install = if is_mysql() {
            let mut install = server.program("mysqld")?;
            install.args(["--no-defaults", ALSO_ROOT, "--initialize-insecure"]);
            install
        } else {
            let mut install = server.program("mariadb-install-db")?;
            install.args(["--no-defaults", "--skip-test-db"]);
            install.arg(LOG);
            install.arg("--auth-root-authentication-method=normal");
            install
        };
        install.args([server.data(), server.temporary()]);
        crate::template::create(&server.server.data(), install.args(SETTINGS)).await?;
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
        let port = format!("--port={}", self.address().port());
        let (program, own) = match is_mysql() {
            true => ("mysqld", &[ALSO_ROOT, "--mysqlx=OFF"][..]),
            false => ("mariadbd", &[LOG][..]),
        };
        let mut server = self.program(program)?;
        server.arg("--no-defaults").args(own).args(SETTINGS);
        server.args([self.data(), self.temporary()]);
        server.args(["--bind-address=127.0.0.1", "--socket=socket", &port]);
        server.args(plugins()).args(&self.settings);
        let ready = self.client("select 1")?;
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
        let output = run(&mut self.client(statements)?).await?;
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
    fn client(&self, statements: &str) -> Result<Command, DatabaseServerError> {
        let mut client = self.program(if is_mysql() { "mysql" } else { "mariadb" })?;
        client.args(["--no-defaults", "--user=root", "--host=127.0.0.1"]);
        client.args(["--batch", "--skip-column-names"]);
        client.arg(format!("--port={}", self.address().port()));
        client.args(["--execute", statements]).stdin(Stdio::null());
        Ok(client)
    }

    /// The path of a program that belongs to the server.
    ///
    /// # Errors
    ///
    /// It is not installed.
    pub fn program_path(&self, name: &str) -> Result<PathBuf, DatabaseServerError> {
        let path = std::env::var_os(MYSQL).or_else(|| std::env::var_os("PATH"));
        let mut folders: Vec<PathBuf> = std::env::split_paths(&path.unwrap_or_default()).collect();
        // Debian installs the server here, which is not in the path of every user.
        folders.push("/usr/sbin".into());
        let program = folders.into_iter().map(|folder| folder.join(name));
        let program = program.into_iter().find(|program| program.exists());
        program.ok_or(DatabaseServerError::NotInstalled {
            server: "MariaDB",
            package: "mariadb-server-core mariadb-client-core",
        })
    }

    fn program(&self, name: &str) -> Result<Command, DatabaseServerError> {
        let program = self.program_path(name)?;
        Ok(match is_mysql() {
            // Perhaps only this process's user may read the programs.
            true => self.server.own_command(&program),
            false => self.server.command(&program),
        })
    }

    /// The option with the data folder.
    fn data(&self) -> String {
        format!("--datadir={}", self.server.data().display())
    }

    /// The option with the folder for temporary files. A server removes those of other servers there.
    fn temporary(&self) -> String {
        format!("--tmpdir={}", self.server.folder().display())
    }
}

/// Whether the tests use MySQL in place of MariaDB.
#[must_use]
pub fn is_mysql() -> bool {
    std::env::var_os(MYSQL).is_some()
}

/// The option for the plugins beside MySQL's programs. conda-forge's build of 8.0.30 looks for them elsewhere.
fn plugins() -> Option<String> {
    let directory = std::path::Path::new(&std::env::var_os(MYSQL)?).join("../lib/plugin");
    let directory = directory.canonicalize().ok()?;
    Some(format!("--plugin-dir={}", directory.display()))
}
