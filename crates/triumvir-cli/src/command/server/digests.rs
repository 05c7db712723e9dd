//! Digests of the keys of the configuration file, by which replicas find out that their files differ.

use std::collections::BTreeMap;
use std::path::Path;

use toml::Value;
use twox_hash::XxHash3_64;

use super::Server;
use crate::command::participant::reload::url_in;
use crate::settings::{Effective, is_secret};

/// The keys that may differ between machines, in any table.
const OF_MACHINE: [&str; 8] = [
    "advertise",
    "data",
    "http_hosts",
    "http_listen",
    "join",
    "listen",
    "metrics_listen",
    "tls",
];

/// The digest of each key. A file with the id of a replica is meant for one machine, and has none.
pub(super) fn of(effective: &Effective<Server>) -> BTreeMap<String, u64> {
    let (file, mut digests) = (effective.file(), BTreeMap::new());
    if file.get("replica").is_some_and(Value::is_integer) {
        return digests;
    }
    // A digest would help to guess a password, so it must reach only replicas.
    let is_private = effective.config.tls.is_some() && !effective.config.tls_optional;
    let mut tables = vec![(String::new(), file)];
    while let Some((path, table)) = tables.pop() {
        for (key, value) in table {
            let (name, text) = match value {
                Value::Table(inner) => {
                    tables.push((format!("{path}{key}."), inner));
                    continue;
                }
                _ if OF_MACHINE.contains(&key.as_str()) => continue,
                Value::String(file) if key == "url_file" => {
                    ("url", url_in(Path::new(file)).unwrap_or_default())
                }
                Value::String(text) => (key.as_str(), text.clone()),
                other => (key.as_str(), other.to_string()),
            };
            let text = if is_private || !is_secret(name, &text) {
                text.as_str()
            } else {
                ""
            };
            digests.insert(format!("{path}{key}"), XxHash3_64::oneshot(text.as_bytes()));
        }
    }
    digests
}
