//! Remembers with which folder `triumvir dev` has last used a database, in the user's state directory. A cluster in
//! another folder does not know the transactions that the database has committed.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{Path, PathBuf};

use super::{Participant, Store};

/// The first participant whose database was last used by a cluster in another folder than `data`, and that folder.
pub(super) fn other<'a>(
    participants: &'a [Participant],
    data: &Path,
) -> Option<(&'a str, PathBuf)> {
    participants.iter().find_map(|one| {
        let last = PathBuf::from(std::fs::read_to_string(file(one)?).ok()?);
        (last != data && last.is_dir()).then_some((one.name.as_str(), last))
    })
}

/// Remembers `data`. If that fails, there is no note next time.
pub(super) fn remember(participants: &[Participant], data: &Path) {
    for file in participants.iter().filter_map(file) {
        let folder = file.parent().map(std::fs::create_dir_all);
        if let (Some(Ok(())), Some(data)) = (folder, data.to_str()) {
            let _ = std::fs::write(file, data);
        }
    }
}

/// The server and the database in a URL. It may be written in several ways.
fn place(url: &str, default_port: u16) -> String {
    let url = url.split_once("://").map_or(url, |(_, rest)| rest);
    let url = url.split(['?', '#']).next().unwrap_or_default();
    let (server, path) = url.split_once('/').unwrap_or((url, ""));
    let server = server.rsplit('@').next().unwrap_or_default();
    let server = server.to_lowercase().replace("localhost", "127.0.0.1");
    let has_port = server
        .rsplit(']')
        .next()
        .is_some_and(|rest| rest.contains(':'));
    let port = match has_port {
        true => String::new(),
        false => format!(":{default_port}"),
    };
    format!("{server}{port}/{}", path.trim_end_matches('/'))
}

/// The same for PostgreSQL. As in libpq, the host and the port can also be parameters, or come from variables.
fn postgres_place(url: &str, variable: impl Fn(&str) -> Option<String>) -> String {
    let parameter = |name: &str| {
        let mut pairs = url.split_once('?')?.1.split('&');
        pairs.find_map(|pair| pair.strip_prefix(name).map(str::to_owned))
    };
    let port = parameter("port=").or_else(|| variable("PGPORT"));
    let place = place(url, port.and_then(|port| port.parse().ok()).unwrap_or(5432));
    let default_host = || variable("PGHOST").filter(|_| place.starts_with(':'));
    parameter("host=").or_else(default_host).unwrap_or_default() + &place
}

/// The file with the folder. Its name is a hash, because the URL may have a password.
fn file(participant: &Participant) -> Option<PathBuf> {
    let place = match &participant.store {
        // Its data is in the folder itself.
        Store::KeyValue => return None,
        Store::Postgres(url) => postgres_place(url, |name| std::env::var(name).ok()),
        Store::Mariadb(url) => place(url, 3306),
        Store::Broker(broker, url) => place(url, broker.port),
        Store::Service(url) => place(url, 80),
    };
    let state = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from);
    let state = state.filter(|state| state.is_absolute());
    let home = || Some(PathBuf::from(std::env::var_os("HOME")?).join(".local/state"));
    let mut hasher = DefaultHasher::new();
    (&participant.name, place).hash(&mut hasher);
    let name = format!("{:016x}", hasher.finish());
    Some(state.or_else(home)?.join("triumvir/dev").join(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_without_a_server_is_completed_as_by_libpq() {
        let variable = |name: &str| Some(if name == "PGHOST" { "db" } else { "7" }.to_owned());
        for (url, wanted) in [
            ("postgres:///orders", "db:7/orders"),
            ("postgres:///orders?host=other&port=8", "other:8/orders"),
            ("postgres://other:9/orders", "other:9/orders"),
        ] {
            assert_eq!(postgres_place(url, variable), wanted);
        }
    }

    #[test]
    fn one_database_is_recognised_however_its_url_is_written() {
        let same = [
            "postgres://localhost/orders",
            "postgresql://app:p%40ss@LOCALHOST:5432/orders",
            "postgres://127.0.0.1/orders/?sslmode=disable",
        ];
        for url in same {
            assert_eq!(place(url, 5432), "127.0.0.1:5432/orders");
        }
        assert_eq!(place("postgres://[::1]/orders", 5432), "[::1]:5432/orders");
        for other in [
            "postgres://localhost:5433/orders",
            "postgres://localhost/stock",
        ] {
            assert_ne!(place(other, 5432), "127.0.0.1:5432/orders");
        }
    }
}
