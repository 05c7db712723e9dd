//! One setting of a process: its flag, its environment variable and its key in the file.

use std::net::SocketAddr;
use std::str::FromStr;

use figment::value::{Dict, Value};
use serde::Serialize;
use serde::de::DeserializeOwned;
use triumvir_wire::{Address, items};

/// How the text of a flag or a variable is parsed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// Any text.
    Text,
    /// A file or a folder.
    Path,
    /// A count or a size.
    Number,
    /// The id of a replica, or `auto`.
    ReplicaId,
    /// A time with its unit, such as `500ms`.
    Time,
    /// An address of this machine, `IP:PORT`.
    Listen,
    /// The address of a process, `HOST:PORT`.
    Address,
    /// true or false.
    Switch,
    /// Texts, separated by commas.
    List,
    /// Pairs NAME=TEXT, separated by commas.
    Map,
    /// NAME=LIST, separated by semicolons. The flag can be repeated.
    Lists,
    /// NAME=URL, once for each table. The flag can be repeated, and each name has a variable of its own.
    Databases,
}

/// A setting: `--raft-heartbeat`, `TRIUMVIR_RAFT_HEARTBEAT`, and `heartbeat` under `[raft]`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Key {
    /// The key in the configuration file, with its section, such as `raft.heartbeat`.
    pub(crate) path: &'static str,
    /// The placeholder of the value in the help, such as `TIME`.
    pub(crate) value: &'static str,
    /// How the text of the value is parsed.
    pub(crate) kind: Kind,
    /// One sentence for the help.
    pub(crate) help: &'static str,
}

/// A process that has settings.
pub(crate) trait Process: Clone + Send + Sync + 'static {
    /// The settings that the process's own crate defines.
    type Config: Default + Serialize + DeserializeOwned;
    /// More settings in the same file, such as those of the log.
    type Extra: Default + Serialize + DeserializeOwned;
    /// Every key of `Config` and `Extra`, in groups.
    const KEYS: &'static [&'static [Key]];
    /// The tables of `Extra` that only the configuration file can have.
    const TABLES: &'static [&'static str] = &[];

    /// Every key.
    fn keys() -> impl Iterator<Item = &'static Key> {
        Self::KEYS.iter().copied().flatten()
    }
}

impl Key {
    /// A setting.
    pub(crate) const fn new(
        path: &'static str,
        kind: Kind,
        value: &'static str,
        help: &'static str,
    ) -> Self {
        Self {
            path,
            value,
            kind,
            help,
        }
    }

    /// The name of the flag, without the leading dashes.
    pub(crate) fn flag(&self) -> String {
        self.path.replace(['.', '_'], "-")
    }

    /// The environment variable.
    pub(crate) fn variable(&self) -> String {
        format!("TRIUMVIR_{}", self.path.replace('.', "_").to_uppercase())
    }

    /// Parses the text of a flag or a variable.
    ///
    /// # Errors
    ///
    /// The text is not valid. The error says what was expected.
    pub(crate) fn read(&self, text: &str) -> Result<Value, String> {
        match self.kind {
            Kind::Text | Kind::Path | Kind::Databases => Ok(Value::from(text)),
            Kind::Number => parse::<u64>(text, "a number").map(Value::from),
            Kind::ReplicaId if text.trim() == "auto" => Ok(Value::from("auto")),
            Kind::ReplicaId => parse::<u64>(text, "a number or auto").map(Value::from),
            Kind::Switch => parse::<bool>(text, "true or false").map(Value::from),
            Kind::Listen => {
                let expected = "an address IP:PORT, such as 127.0.0.1:7401 or [::]:7401";
                parse::<SocketAddr>(text, expected).map(|address| Value::from(address.to_string()))
            }
            Kind::Address => match Address::parse(text) {
                Ok(address) => Ok(Value::from(address.as_str())),
                Err(error) => Err(format!("an address HOST:PORT: {}", error.problem)),
            },
            Kind::Time => match humantime_serde::re::humantime::parse_duration(text) {
                Ok(_) => Ok(Value::from(text)),
                Err(_) => Err("a time with its unit, such as 500ms, 2s or 1h".to_owned()),
            },
            Kind::List => Ok(Value::from(
                items(text).map(Value::from).collect::<Vec<_>>(),
            )),
            Kind::Lists => lists(text),
            Kind::Map => {
                let mut map = Dict::new();
                for part in items(text) {
                    let (name, value) = part
                        .split_once('=')
                        .ok_or("a list NAME=VALUE,NAME=VALUE,…")?;
                    let value = Value::from(value.trim());
                    if map.insert(name.trim().to_owned(), value).is_some() {
                        return Err(format!("a list with one value for {}", name.trim()));
                    }
                }
                Ok(Value::from(map))
            }
        }
    }
}

fn lists(text: &str) -> Result<Value, String> {
    let mut map = Dict::new();
    for part in text.split(';').filter(|part| !part.trim().is_empty()) {
        let pair = part.split_once('=').filter(|(_, list)| !list.contains('='));
        let (name, list) = pair.ok_or("NAME=A,B,…, with semicolons between several")?;
        let list = Value::from(items(list).map(Value::from).collect::<Vec<_>>());
        if map.insert(name.trim().to_owned(), list).is_some() {
            return Err(format!("a text with one list for {}", name.trim()));
        }
    }
    Ok(Value::from(map))
}

fn parse<T: FromStr>(text: &str, expected: &str) -> Result<T, String> {
    text.trim().parse().map_err(|_| expected.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(kind: Kind, text: &str) -> Result<Value, String> {
        Key::new("a.b_c", kind, "X", "").read(text)
    }

    #[test]
    fn the_flag_and_the_variable_are_made_from_the_key() {
        let key = Key::new("raft.election_timeout_min", Kind::Time, "TIME", "");
        assert_eq!(key.flag(), "raft-election-timeout-min");
        assert_eq!(key.variable(), "TRIUMVIR_RAFT_ELECTION_TIMEOUT_MIN");
    }

    #[test]
    fn a_text_that_looks_like_a_number_stays_text() {
        assert_eq!(read(Kind::Text, "2024").unwrap().as_str(), Some("2024"));
        assert_eq!(read(Kind::Number, "2024").unwrap().to_u128(), Some(2024));
        assert_eq!(
            read(Kind::List, "a:1, b:2,")
                .unwrap()
                .as_array()
                .unwrap()
                .len(),
            2
        );
        assert_eq!(
            read(Kind::Map, "a=h:1,b=h:2")
                .unwrap()
                .as_dict()
                .unwrap()
                .len(),
            2
        );
    }

    #[test]
    fn an_invalid_text_is_refused_with_what_was_expected() {
        let cases = [
            (Kind::Number, "-1", "number"),
            (Kind::Time, "500", "unit"),
            (Kind::Listen, "localhost:1", "IP:PORT"),
            (Kind::Switch, "yes", "true or false"),
            (Kind::Map, "a", "NAME=VALUE"),
            (Kind::Map, "a=h:1,a=h:2", "one value for a"),
            (Kind::Address, "a:1;b:2", "Commas"),
        ];
        for (kind, text, word) in cases {
            let error = read(kind, text).unwrap_err();
            assert!(error.contains(word), "{text}: {error}");
        }
    }
}
