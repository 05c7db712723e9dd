//! The copies of adapters that run in a replica's process.

mod database;
mod participant;
mod settings;

use std::collections::BTreeMap;
use std::path::PathBuf;

use triumvir_adapter::copies;
use triumvir_participant::Config;
use triumvir_replica::Config as Replica;
use triumvir_transport::Guest;
use triumvir_wire::v1::support_server::SupportServer;
use triumvir_wire::{Address, SupportService};

pub(crate) use self::participant::{Hostable, Table};
pub(crate) use self::settings::{Adapters, Database, KEYS};
use super::copy::{Services, Surroundings};
use super::labels;
use super::reload::{Copies, Reading, Recipe};
use crate::command::server::CERTIFICATE;
use crate::failure::Failure;

/// The destinations of each database's outbox.
pub(crate) type Outboxes = BTreeMap<String, Vec<String>>;

/// The tables of the configuration file that a replica reloads.
#[derive(Default)]
pub(crate) struct Tables {
    pub(crate) adapters: Adapters,
    pub(crate) database: BTreeMap<String, Database>,
    pub(crate) participant: BTreeMap<String, Table>,
    pub(crate) outbox: Outboxes,
}

impl Tables {
    /// Checks the keys that depend on the kind of a participant. It reads no file.
    pub(crate) fn check_keys(&self) -> Result<(), Failure> {
        let mut all = self.participant.iter();
        all.try_for_each(|(name, one)| {
            one.kind()
                .map(drop)
                .map_err(|failure| self.explain(name, failure))
        })
    }

    /// Says that `failure` is about the table of `name`.
    fn explain(&self, name: &str, failure: Failure) -> Failure {
        let table = if self.database.contains_key(name) {
            "database"
        } else {
            "participant"
        };
        Failure {
            message: format!("{table} {name}: {}", failure.message),
            ..failure
        }
    }

    /// What is wrong between the tables.
    pub(crate) fn faults(&self) -> Vec<Failure> {
        let is_database = |name: &&String| self.database.contains_key(*name);
        let unknown = self
            .outbox
            .keys()
            .filter(|name| !is_database(name))
            .map(|name| {
                Failure::usage(format!("outbox: there is no database {name}"))
                    .next(database::advice(name))
            });
        let twice = self.participant.keys().filter(is_database).map(|name| {
            Failure::usage(format!(
                "[database.{name}] and [participant.{name}] have the same name"
            ))
        });
        unknown.chain(twice).collect()
    }
}

/// The replica in whose process the copies run.
pub(crate) struct Host {
    pub(crate) replica: Replica,
    pub(crate) support: SupportServer<SupportService>,
}

impl Host {
    /// Starts a copy for each participant. When the configuration `file` or a file that it names changes, `read` returns
    /// the tables again.
    ///
    /// # Errors
    ///
    /// A setting is wrong, a certificate cannot be used, or a port is taken.
    pub(crate) fn start(
        self,
        file: Option<PathBuf>,
        tables: &Tables,
        read: impl Fn() -> Result<Tables, Failure> + Send + 'static,
    ) -> anyhow::Result<Copies> {
        let (first, hosting) = (
            self.reading(file.clone(), tables)?,
            self.replica.hosting.clone(),
        );
        let explain = |name: &str, failure| tables.explain(name, failure);
        let again = Box::new(move || self.reading(file.clone(), &read()?));
        let copies = Copies::start(first, again, hosting.clone(), explain)?;
        for (participant, address) in hosting.now().copies {
            tracing::info!(participant, address, "hosting a copy of the adapter");
        }
        Ok(copies)
    }

    fn reading(&self, file: Option<PathBuf>, tables: &Tables) -> Result<Reading, Failure> {
        if let Some(failure) = tables.faults().into_iter().next() {
            return Err(failure);
        }
        if !tables.database.is_empty() || !tables.participant.is_empty() {
            // A wrong --tls must not look like a problem of a participant.
            let own = self.replica.credentials();
            own.map_err(|error| Failure::usage(error.to_string()).next(CERTIFICATE))?;
            triumvir_replica::install_recorder();
        }
        let files = tables
            .database
            .values()
            .filter_map(|one| one.url_file.clone());
        let files = files.chain(tables.participant.values().flat_map(Table::files));
        Ok(Reading {
            files: files.chain(file).collect(),
            recipes: self.recipes(tables),
        })
    }

    /// How the copy of each participant would be started.
    pub(crate) fn recipes(&self, tables: &Tables) -> BTreeMap<String, Result<Recipe, Failure>> {
        let databases = tables
            .database
            .iter()
            .map(|(name, one)| (name.clone(), database::recipe(self, name, one, tables)));
        let others = tables
            .participant
            .iter()
            .map(|(name, one)| (name.clone(), one.clone().recipe(self, name, tables)));
        databases.chain(others).collect()
    }

    /// The participant `name`, on the replica's port. Most of its settings follow from those of the replica.
    fn surroundings(&self, name: &str, own: &Adapters) -> Result<Surroundings, Failure> {
        if !triumvir_wire::document::prepared::is_plain(name) {
            return Err(Failure::usage(crate::settings::DATABASE_NAME));
        }
        let (replica, advertised) = (&self.replica, self.replica.advertised());
        let address =
            Address::parse(&advertised).map_err(|error| Failure::usage(error.to_string()))?;
        let advertise = match (address.host(), address.port()) {
            (host, port) if host.contains(':') => format!("[{host}]:{port}"),
            (host, port) => format!("{host}:{port}"),
        };
        // The copy learns the other members from any of these.
        let others = replica.initial_cluster.members().iter();
        let others =
            others.filter(|(id, address)| **id != replica.replica && **address != advertised);
        let others = others.map(|(_, address)| address.clone());
        let guest = Guest {
            among: replica.hosting.guests.clone(),
            replica: Some(replica.replica).filter(|id| *id != Replica::AUTO),
        };
        Config::share_port(replica.listen, guest);
        let participant = Config {
            name: name.to_owned(),
            cluster: replica.cluster.clone(),
            replicas: std::iter::once(advertised.clone()).chain(others).collect(),
            listen: replica.listen,
            advertise: Some(advertise),
            tls: replica.tls.clone(),
            tls_optional: replica.tls_optional,
            tls_check_interval: replica.tls_check_interval,
            insecure: replica.insecure,
            timers: own.timers.clone(),
            ..Config::default()
        };
        Ok(Surroundings {
            settings: copies::Settings {
                participant,
                takeover_after: own.takeover_after,
                survives: |_| false,
                dev: own.dev.clone(),
            },
            host: labels::host(name),
            services: Services(self.support.clone()),
            outbox: super::outbox::Outbox::default(),
        })
    }
}
