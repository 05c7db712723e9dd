//! The one `server.toml` of a cluster.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde::Deserialize;
use toml::{Spanned, Table, Value};
use triumvir_replica::InitialCluster;

use super::files;
use super::machines::{self, Machine, Machines};
use crate::command::participant::reload::url_in;
use crate::command::server::{RELOADED, not_reloaded};
use crate::failure::Failure;

pub(super) const NAME: &str = "server.toml";

/// It is not `Debug`: the file may have passwords.
pub(crate) struct ServerFile {
    path: PathBuf,
    text: String,
    table: Table,
    /// Where the text has the value of `initial_cluster`.
    list: Range<usize>,
    pub(super) machines: Machines,
}

#[derive(Deserialize)]
struct List {
    initial_cluster: Spanned<InitialCluster>,
}

impl ServerFile {
    /// Reads the file in `directory`. An error never quotes a line.
    pub(crate) fn read(directory: &Path) -> Result<Self, Failure> {
        let path = directory.join(NAME);
        let text = crate::settings::read_text(&path).map_err(files::at(&path))?;
        let wrong = |error: toml::de::Error| {
            let before = text.get(..error.span().map_or(0, |span| span.start));
            let line = before.unwrap_or_default().matches('\n').count() + 1;
            let (path, why) = (path.display(), error.message());
            Failure::usage(format!("file {path}, line {line}: {why}"))
        };
        let table = toml::from_str(&text).map_err(wrong)?;
        let List { initial_cluster } = toml::from_str(&text).map_err(wrong)?;
        let mut machines = Machines::new();
        for (id, address) in initial_cluster.get_ref().members() {
            machines.insert(*id, Machine::parse(address, machines::PORT)?);
        }
        Ok(Self {
            path,
            text,
            table,
            list: initial_cluster.span(),
            machines,
        })
    }

    /// Refuses a file that a replica cannot read, or that cannot serve all machines.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        let wrong = |why: &str| Failure::usage(format!("{}: {why}", self.path.display()));
        machines::common_port(self.machines.values())?;
        for key in ["replica", "advertise", "join"] {
            if self.table.contains_key(key) {
                return Err(wrong(&format!("remove {key}: all machines get this file")).into());
            }
        }
        for (key, value) in [("directory", "."), ("tls", files::TLS)] {
            if self.value(key) != Some(value) {
                return Err(wrong(&format!("it must have {key} = {value:?}")).into());
            }
        }
        if self.data().is_none() {
            return Err(
                wrong("data must be the absolute path of the replicas' data directory").into(),
            );
        }
        // Loading the settings changes the working directory, so another process does it.
        let id = self.machines.keys().next().unwrap_or(&1).to_string();
        let mut load = Command::new(std::env::current_exe()?);
        load.args(["server", "--dump-config", "--output=json", "--replica", &id]);
        let loaded = load.arg("--config").arg(&self.path).env_clear().output()?;
        if loaded.status.success() {
            return Ok(());
        }
        let report: serde_json::Value = serde_json::from_slice(&loaded.stderr).unwrap_or_default();
        let mut failure = match report["error"]["message"].as_str() {
            Some(message) => Failure::usage(message),
            None => wrong(String::from_utf8_lossy(&loaded.stderr).trim()),
        };
        failure.next = report["error"]["next"].as_str().map(str::to_owned);
        Err(failure.into())
    }

    /// Writes the file with other machines. Its comments stay.
    pub(super) fn write_with(&self, machines: &Machines) -> Result<(), Failure> {
        let (mut text, list) = (self.text.clone(), Value::from(machines::list(machines)));
        text.replace_range(self.list.clone(), &list.to_string());
        files::write(&self.path, text.as_bytes()).map(drop)
    }

    pub(super) fn value(&self, key: &str) -> Option<&str> {
        self.table.get(key)?.as_str()
    }

    /// The data directory, unless it depends on the working directory.
    pub(super) fn data(&self) -> Option<&Path> {
        self.value("data")
            .map(Path::new)
            .filter(|data| data.is_absolute())
    }

    pub(super) fn cluster(&self) -> &str {
        self.value("cluster").unwrap_or("triumvir")
    }

    pub(super) fn addresses(&self) -> Vec<String> {
        self.machines.values().map(Machine::address).collect()
    }

    /// Where the replica's own machine reaches the port of the setting `key`.
    pub(super) fn local(&self, key: &str) -> Option<SocketAddr> {
        let mut address: SocketAddr = self.value(key)?.parse().ok()?;
        if address.ip().is_unspecified() {
            address.set_ip(match address {
                SocketAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
                SocketAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
            });
        }
        Some(address)
    }

    /// Whether a replica that runs with `old` needs a restart for these settings.
    pub(super) fn needs_restart_from(&self, old: &Self) -> bool {
        not_reloaded(&old.table, &self.table).next().is_some()
    }

    /// The names of the participants that the replicas host.
    pub(crate) fn participants(&self) -> Vec<&str> {
        let groups = ["database", "participant"].into_iter();
        let groups = groups.filter_map(|key| self.table.get(key)?.as_table());
        groups.flat_map(Table::keys).map(String::as_str).collect()
    }

    /// The destinations of this database in `[outbox]`.
    pub(crate) fn outbox(&self, name: &str) -> Vec<&str> {
        let list = self.table.get("outbox").and_then(|all| all.get(name));
        let list = list.and_then(Value::as_array).into_iter().flatten();
        list.filter_map(Value::as_str).collect()
    }

    /// A key of `[participant.NAME]`.
    pub(super) fn of_participant(&self, name: &str, key: &str) -> Option<&str> {
        self.table.get("participant")?.get(name)?.get(key)?.as_str()
    }

    /// The URL of `[participant.NAME]`.
    pub(crate) fn url_of(&self, name: &str) -> Option<String> {
        match self.of_participant(name, "url_file") {
            Some(file) => url_in(&self.path.parent()?.join(file)).ok(),
            None => self.of_participant(name, "url").map(str::to_owned),
        }
    }

    /// The files with URLs and signing secrets: the participant's name, the key, and the path.
    pub(super) fn secrets(&self) -> impl Iterator<Item = (&str, &str, &Path)> {
        let groups = RELOADED
            .iter()
            .filter_map(|key| self.table.get(*key)?.as_table());
        groups.flatten().flat_map(|(name, table)| {
            ["url_file", "secret_file"]
                .into_iter()
                .filter_map(move |key| {
                    let path = table.get(key)?.as_str()?.trim_start_matches("./");
                    Some((name.as_str(), key, Path::new(path)))
                })
        })
    }

    /// Whether a running replica is known to read the file with this relative path again.
    pub(super) fn reloads(&self, file: &Path) -> bool {
        let is_own = [NAME, files::LIST, files::TLS]
            .iter()
            .any(|name| file.starts_with(name));
        is_own || self.secrets().any(|(.., path)| path == file)
    }
}
