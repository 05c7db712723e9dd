//! `[participant.NAME]`: the copy of the adapter of a broker, of webhooks or of a service in a replica.

use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::{Database, Host, Tables};
use crate::command::participant::copy::Surroundings;
use crate::command::participant::reload::{Recipe, file_of, url_in, url_of};
use crate::command::participant::{
    RUNTIME_KEYS, activemq, kafka, nats, rabbitmq, redis, service, webhook,
};
use crate::failure::Failure;
use crate::settings::Key;

/// How replicas host one kind of participant.
pub(crate) struct Hostable {
    /// The keys of its own process.
    pub(crate) keys: &'static [&'static [Key]],
    pub(crate) recipe: fn(Surroundings, Table) -> anyhow::Result<Recipe>,
}

/// The keys that the adapter's own process has, and `kind` and `url_file`. It is not `Debug`: it may have a password.
#[derive(Clone, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Table(Map<String, Value>);

impl Table {
    /// The files that it names. One that is missing may still be on its way to this machine.
    pub(super) fn files(&self) -> impl Iterator<Item = PathBuf> {
        let text = |key: &str| self.0.get(key)?.as_str();
        let secrets = ["secret_files", "bearer_token_files"]
            .into_iter()
            .filter_map(|key| self.0.get(key)?.as_object())
            .flat_map(Map::values)
            .filter_map(Value::as_str);
        let named = [
            "url_file",
            "user_file",
            "secret_file",
            "bearer_token_file",
            "properties",
        ]
        .into_iter()
        .filter_map(text);
        let named = named.chain(secrets).map(Path::new);
        named
            .chain(text("journal").and_then(file_of))
            .map(Path::to_owned)
    }

    /// Its kind, if that has all its keys.
    pub(super) fn kind(&self) -> Result<Hostable, Failure> {
        let kind = hostable(
            self.0
                .get("kind")
                .and_then(Value::as_str)
                .unwrap_or_default(),
        )
        .map_err(Failure::usage)?;
        let own = kind.keys.iter().copied().flatten().map(|key| key.path);
        let own = own.filter(|path| RUNTIME_KEYS.iter().all(|key| key.path != *path));
        let known: Vec<_> = ["kind", "url_file", "timers"]
            .into_iter()
            .chain(own)
            .collect();
        match self.0.keys().find(|key| !known.contains(&key.as_str())) {
            Some(key) => Err(Failure::usage(format!("unknown key `{key}`"))
                .next(format!("known keys: {}", known.join(", ")))),
            None => Ok(kind),
        }
    }

    pub(super) fn recipe(
        mut self,
        host: &Host,
        name: &str,
        tables: &Tables,
    ) -> Result<Recipe, Failure> {
        let keys = json!(self).to_string();
        let login = json!(["user_file", "properties", "service_tls"].map(|key| self.0.get(key)));
        let make = self.kind()?.recipe;
        let is_webhook = self.0.remove("kind").is_some_and(|kind| kind == "webhook");
        let timing = Database::timing(
            self.take("takeover_after")?,
            self.take("timers")?.unwrap_or_default(),
        );
        let own = timing.over(&tables.adapters).map_err(Failure::usage)?;
        let store = match (
            self.take::<String>("url")?,
            self.take::<PathBuf>("url_file")?,
        ) {
            (Some(_), Some(_)) => return Err(Failure::usage("set only one of url and url_file")),
            (None, Some(file)) => url_in(&file).map_err(Failure::usage)?,
            (url, None) => url.unwrap_or_default().trim().to_owned(),
        };
        let journal = journal(&self.take::<String>("journal")?.unwrap_or_default(), tables)?;
        self.0.insert("url".to_owned(), json!(store));
        self.0.insert("journal".to_owned(), json!(journal));
        let recipe = make(host.surroundings(name, &own)?, self).map_err(|error| {
            let next = format!("correct [participant.{name}] in the configuration file: see docs/run/participants.md");
            Failure::usage(Failure::of(&error).message).next(next)
        })?;
        Ok(Recipe {
            store: Some(format!("{store} {login}")),
            receivers: if is_webhook { store } else { String::new() },
            settings: format!("{keys} {:?} {:?}", own.takeover_after, own.timers),
            ..recipe
        })
    }

    fn take<T: DeserializeOwned>(&mut self, key: &str) -> Result<Option<T>, Failure> {
        self.0
            .remove(key)
            .map(|value| read(key, &value))
            .transpose()
    }

    /// The settings of an adapter: these keys, and otherwise the `defaults`.
    pub(crate) fn over<T: Serialize + DeserializeOwned>(self, defaults: &T) -> Result<T, Failure> {
        let mut all = json!(defaults);
        for (key, value) in self.0 {
            all[&key] = value;
            // Reading after each key finds the one that is wrong.
            read::<T>(&key, &all)?;
        }
        read("kind", &all)
    }
}

fn read<T: DeserializeOwned>(key: &str, value: &Value) -> Result<T, Failure> {
    T::deserialize(value).map_err(|error| Failure::usage(format!("`{key}`: {error}")))
}

fn hostable(kind: &str) -> Result<Hostable, &'static str> {
    match kind {
        "activemq" | "artemis" => activemq::HOSTED,
        "kafka" => kafka::HOSTED,
        "nats" => nats::HOSTED,
        "rabbitmq" => rabbitmq::HOSTED,
        "redis" | "valkey" => redis::HOSTED,
        "service" => Ok(service::HOSTED),
        "webhook" => webhook::HOSTED,
        _ => Err(
            "kind must be kafka, activemq, nats, rabbitmq, redis, webhook or service. A database belongs in [database.NAME]",
        ),
    }
}

/// The URL of the database with the journal. There is no default: it would change when a database is added.
fn journal(setting: &str, tables: &Tables) -> Result<String, Failure> {
    let url = match tables.database.get(setting) {
        Some(database) => database.url(),
        None if setting.contains(':') => url_of(setting),
        None => Err("it must be the NAME of a [database.NAME], or file:PATH of a file with a database's URL".to_owned()),
    };
    url.map_err(|why| Failure::usage(format!("journal: {why}")))
}
