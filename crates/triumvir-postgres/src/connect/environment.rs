//! Completes a database URL from the same sources as `psql`: the variables PGHOST, PGPORT, PGUSER,
//! PGDATABASE and PGPASSWORD, and the password file.

use std::env::var;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use tokio_postgres::Config;
use tokio_postgres::config::Host;

/// The socket folders of servers that were installed from packages.
const SOCKET_DIRECTORIES: [&str; 2] = ["/var/run/postgresql", "/tmp"];
/// The port of a server, if nothing names another one.
pub(crate) const DEFAULT_PORT: u16 = 5432;

/// Adds the missing settings to `config`, which names at most one server.
pub fn complete(config: &mut Config) {
    if config.get_ports().is_empty()
        && let Some(port) = var("PGPORT").ok().and_then(|port| port.parse().ok())
    {
        config.port(port);
    }
    if config.get_hosts().is_empty() && config.get_hostaddrs().is_empty() {
        let port = config.get_ports().first().copied().unwrap_or(DEFAULT_PORT);
        config.host(var("PGHOST").unwrap_or_else(|_| socket_directory(port)));
    }
    if config.get_user().is_none()
        && let Some(user) = var("PGUSER").or_else(|_| var("USER")).ok()
    {
        config.user(user);
    }
    if config.get_dbname().is_none()
        && let Ok(database) = var("PGDATABASE")
    {
        config.dbname(database);
    }
    if config.get_password().is_none()
        && let Some(password) = var("PGPASSWORD")
            .ok()
            .or_else(|| stored(config, var("PGPASSFILE").ok().as_deref()))
    {
        config.password(password);
    }
}

pub(crate) fn socket_directory(port: u16) -> String {
    let socket = format!(".s.PGSQL.{port}");
    let has_socket = |directory: &&str| Path::new(directory).join(&socket).exists();
    let directory = SOCKET_DIRECTORIES.into_iter().find(has_socket);
    directory.unwrap_or("localhost").to_owned()
}

/// The password for this server in the password file: `file`, or `~/.pgpass`.
pub(crate) fn stored(config: &Config, file: Option<&str>) -> Option<String> {
    let home = || Some(PathBuf::from(var("HOME").ok()?).join(".pgpass"));
    let path = file.map(PathBuf::from).or_else(home)?;
    let mode = std::fs::metadata(&path).ok()?.permissions().mode();
    if mode & 0o077 != 0 {
        let path = path.display();
        tracing::warn!(%path, "the password file is ignored: others may read it. Run chmod 0600");
        return None;
    }
    let hosts = match config.get_hosts().first() {
        Some(Host::Tcp(host)) => vec![host.clone()],
        Some(Host::Unix(directory)) => {
            vec![directory.display().to_string(), "localhost".to_owned()]
        }
        None => vec!["localhost".to_owned()],
    };
    let port = config
        .get_ports()
        .first()
        .unwrap_or(&DEFAULT_PORT)
        .to_string();
    let user = config.get_user().unwrap_or_default();
    let database = config.get_dbname().unwrap_or(user);
    let text = triumvir_wire::text::read_text(path).ok()?;
    hosts
        .iter()
        .find_map(|host| find(&text, [host, &port, database, user]))
}

/// The password in the first matching line `host:port:database:user:password`. `*` matches
/// everything.
fn find(text: &str, wanted: [&str; 4]) -> Option<String> {
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines.map(fields).find_map(|mut fields| {
        let password = fields.pop()?;
        let fits = |(field, wanted): (&String, &&str)| field == "*" || field == wanted;
        let all = fields.len() == wanted.len() && fields.iter().zip(&wanted).all(fits);
        all.then_some(password)
    })
}

/// The parts of a line between colons. A colon or a backslash within a part has a backslash before
/// it.
fn fields(line: &str) -> Vec<String> {
    let (mut fields, mut escaped) = (vec![String::new()], false);
    for letter in line.chars() {
        match letter {
            '\\' if !escaped => {
                escaped = true;
                continue;
            }
            ':' if !escaped => fields.push(String::new()),
            other => fields.last_mut().expect("there is one").push(other),
        }
        escaped = false;
    }
    fields
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_socket_is_found_by_its_port() {
        // No server has this port.
        let socket = Path::new("/tmp/.s.PGSQL.1");
        std::fs::write(socket, "").unwrap();
        assert_eq!(socket_directory(1), "/tmp");
        std::fs::remove_file(socket).unwrap();
        assert_eq!(socket_directory(1), "localhost");
    }

    #[test]
    fn the_first_line_that_fits_has_the_password() {
        let text = "# mine\ndb1:5432:*:app:one\n*:*:orders:app:t\\:w\\\\o\n";
        let password = |host, database| find(text, [host, "5432", database, "app"]);
        assert_eq!(password("db1", "orders").unwrap(), "one");
        assert_eq!(password("db2", "orders").unwrap(), "t:w\\o");
        assert_eq!(password("db2", "stock"), None);
    }
}
