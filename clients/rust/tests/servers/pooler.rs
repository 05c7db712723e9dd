//! PgBouncer in transaction mode.

use std::os::unix::fs::{MetadataExt as _, PermissionsExt};

use anyhow::Result;
use sqlx::PgPool;
use tokio::process::{Child, Command};

pub(crate) struct Pooler {
    _process: Child,
    directory: tempfile::TempDir,
}

impl Pooler {
    /// It has so many connections to each database. It listens only a moment later.
    pub(crate) fn start(connections: u32) -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let (host, port) = (std::env::var("PGHOST")?, std::env::var("PGPORT")?);
        let (file, sockets) = (
            directory.path().join("pooler.ini"),
            directory.path().display(),
        );
        let settings = format!(
            "[databases]\n* = host={host} port={port} user=app client_encoding=UTF8\n[pgbouncer]\nunix_socket_dir = {sockets}\nauth_type = any\n\
             pool_mode = transaction\ndefault_pool_size = {connections}\nignore_startup_parameters = extra_float_digits\n"
        );
        std::fs::write(&file, settings)?;
        std::fs::set_permissions(&directory, PermissionsExt::from_mode(0o777))?;
        let user = (file.metadata()?.uid() == 0).then_some("--user=nobody");
        let _process = Command::new("/usr/sbin/pgbouncer")
            .arg("--quiet")
            .args(user)
            .arg(&file)
            .kill_on_drop(true)
            .spawn()?;
        Ok(Self {
            _process,
            directory,
        })
    }

    pub(crate) fn url(&self, database: &str) -> String {
        let sockets = self.directory.path().display();
        format!("postgres:///{database}?host={sockets}&port=6432&user=app")
    }

    pub(crate) fn pool(&self, database: &str) -> sqlx::Result<PgPool> {
        PgPool::connect_lazy(&self.url(database))
    }
}
