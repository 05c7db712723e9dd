//! `triumvir server --database`: the copies of database adapters that run in a replica's process.

mod settings;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use triumvir_adapter::copies;
use triumvir_certificates::CERTIFICATE;
use triumvir_participant::Config;
use triumvir_postgres::PostgresConfig;
use triumvir_replica::Config as Replica;
use triumvir_wire::v1::support_server::SupportServer;
use triumvir_wire::{Address, SupportService};

pub(crate) use self::settings::{Adapters, Database, KEYS};
use super::copy::{Services, Surroundings};
use super::reload::{Copies, Reading, Recipe, Start};
use super::{labels, mariadb, postgres};
use crate::command::server::CERTIFICATE as OWN_CERTIFICATE;
use crate::failure::Failure;

/// The destinations of each database's outbox.
pub(crate) type Outboxes = BTreeMap<String, Vec<String>>;

/// The tables `[adapters]`, `[database.NAME]` and `[outbox]`.
pub(crate) type Tables = (Adapters, BTreeMap<String, Database>, Outboxes);

/// Starts a copy for each database. When the configuration `file` or a file with a URL changes, `read` returns the tables
/// again.
///
/// # Errors
///
/// A setting is wrong, a certificate cannot be used, or a port is taken.
pub(crate) fn start(
    replica: Replica,
    support: SupportServer<SupportService>,
    (file, tables): (Option<PathBuf>, Tables),
    read: impl Fn() -> Result<Tables, Failure> + Send + 'static,
) -> anyhow::Result<Copies> {
    let reading = move |(defaults, databases, outboxes): Tables| {
        if let Some(name) = outboxes.keys().find(|name| !databases.contains_key(*name)) {
            let failure = Failure::usage(format!("outbox: there is no database {name}"));
            return Err(failure.next(advice(name)));
        }
        if !databases.is_empty() {
            // A wrong --tls must not look like a problem of a database.
            let own = replica.credentials();
            own.map_err(|error| Failure::usage(error.to_string()).next(OWN_CERTIFICATE))?;
            triumvir_replica::install_recorder();
        }
        check_ports(&replica, &databases)?;
        let files = databases.values().filter_map(|one| one.url_file.clone());
        let recipes = databases.iter().map(|(name, database)| {
            let outbox = outboxes.get(name).map_or(&[][..], Vec::as_slice);
            let recipe = recipe(&replica, name, (database, outbox), &defaults, &support);
            (name.clone(), recipe)
        });
        Ok::<_, Failure>(Reading {
            files: files.chain(file.clone()).collect(),
            recipes: recipes.collect(),
        })
    };
    let first = reading(tables)?;
    let explain = |name: &str, failure: Failure| Failure {
        message: format!("database {name}: {}", failure.message),
        ..failure
    };
    Copies::start(first, Box::new(move || reading(read()?)), explain)
}

/// A standby does not listen, so a port that is set twice would be noticed only at a takeover.
fn check_ports(replica: &Replica, databases: &BTreeMap<String, Database>) -> Result<(), Failure> {
    let own = [replica.listen, replica.http_listen].into_iter();
    let own = own.chain(replica.metrics_listen);
    let mut taken: BTreeSet<_> = own.map(|address| address.port()).collect();
    for (name, database) in databases {
        if let Some(port) = database
            .port
            .filter(|port| *port != 0 && !taken.insert(*port))
        {
            let message =
                format!("database {name}: this replica uses port {port} for something else");
            return Err(Failure::usage(message));
        }
    }
    Ok(())
}

fn recipe(
    replica: &Replica,
    name: &str,
    (database, outbox): (&Database, &[String]),
    defaults: &Adapters,
    support: &SupportServer<SupportService>,
) -> Result<Recipe, Failure> {
    if !triumvir_wire::document::prepared::is_plain(name) {
        return Err(Failure::usage(crate::settings::DATABASE_NAME));
    }
    let url = database.url().map_err(Failure::usage)?;
    let own = database.over(defaults).map_err(Failure::usage)?;
    let around = Surroundings {
        settings: copies::Settings {
            participant: participant(replica, name, database.port.unwrap_or(0), &own)?,
            takeover_after: own.takeover_after,
            survives: |_| false,
            dev: own.dev.clone(),
        },
        host: labels::host(name),
        services: Services(support.clone()),
        outbox: outbox.to_vec(),
    };
    super::outbox::config(&around.settings.participant, outbox)?;
    let (adapter, name) = (adapter(&url, database, own.clone())?, name.to_owned());
    let start = move |around, url: &str| -> anyhow::Result<copies::Running> {
        let copy = adapter(around, url).map_err(|error| Failure::of(&error).next(advice(&name)))?;
        tracing::info!(
            participant = name,
            address = copy.address(),
            "hosting a copy of the adapter"
        );
        Ok(copy)
    };
    Ok(Recipe {
        around,
        url,
        has_work: true,
        call_timeout: own.call_timeout,
        settings: format!("{own:?} {:?} {outbox:?}", database.port),
        start: Arc::new(start),
    })
}

/// The adapter for the kind of database that `url` names.
fn adapter(url: &str, database: &Database, own: Adapters) -> Result<Start, Failure> {
    match url.split_once("://").map(|(scheme, _)| scheme) {
        Some("postgres" | "postgresql") => Ok(Arc::new(move |around, url: &str| {
            let database = PostgresConfig {
                url: url.to_owned(),
                replication_url: None,
                allow_sql: own.allow_sql,
                connections: own.connections,
                call_timeout: own.call_timeout,
                orphan_after: own.orphan_after,
            };
            postgres::start_copy(around, database)
        })),
        Some("mysql" | "mariadb") if database.allow_sql == Some(false) => Err(Failure::usage(
            "allow_sql cannot be false: the adapter of MariaDB and MySQL always runs SQL",
        )),
        #[cfg(feature = "mariadb")]
        Some("mysql" | "mariadb") => {
            mariadb::check_connections(own.connections)?;
            Ok(Arc::new(move |around, url: &str| {
                let database = triumvir_mariadb::MariadbConfig {
                    url: url.to_owned(),
                    connections: own.connections,
                    call_timeout: own.call_timeout,
                };
                mariadb::start_copy(around, database, own.orphan_after)
            }))
        }
        #[cfg(not(feature = "mariadb"))]
        Some("mysql" | "mariadb") => Err(Failure::usage(mariadb::HELP)),
        _ => Err(Failure::usage(
            "the URL must begin with postgres:// or mysql://",
        )),
    }
}

fn advice(name: &str) -> String {
    format!("check --database {name}=…, or the table [database.{name}] in the configuration file")
}

/// The settings of the participant `name`. Most follow from those of the replica.
fn participant(
    replica: &Replica,
    name: &str,
    port: u16,
    own: &Adapters,
) -> Result<Config, Failure> {
    let advertised = replica.advertised();
    let address = Address::parse(&advertised).map_err(|error| Failure::usage(error.to_string()))?;
    let advertise = match address.host() {
        host if host.contains(':') => format!("[{host}]:{port}"),
        host => format!("{host}:{port}"),
    };
    // The copy learns the other members from any of these.
    let others = replica.initial_cluster.members().iter();
    let others = others.filter(|(id, address)| **id != replica.replica && **address != advertised);
    let others = others.map(|(_, address)| address.clone());
    Ok(Config {
        name: name.to_owned(),
        cluster: replica.cluster.clone(),
        replicas: std::iter::once(advertised.clone()).chain(others).collect(),
        listen: SocketAddr::new(replica.listen.ip(), port),
        advertise: Some(advertise),
        tls: certificate(name, replica.tls.as_deref(), own.tls.as_deref())?,
        tls_optional: replica.tls_optional,
        tls_check_interval: replica.tls_check_interval,
        insecure: replica.insecure,
        timers: own.timers.clone(),
        ..Config::default()
    })
}

/// The directory with the certificate of the participant `name`: `given`, or `participant-NAME` in it. By default, that
/// is in the replica's directory, or beside it as `triumvir cert init` leaves it.
fn certificate(
    name: &str,
    replica: Option<&Path>,
    given: Option<&Path>,
) -> Result<Option<PathBuf>, Failure> {
    let own = format!("participant-{name}");
    let places = match (replica, given) {
        (None, None) => return Ok(None),
        (None, Some(_)) => return Err(Failure::usage("tls is set, but the replica has no --tls")),
        (Some(_), Some(given)) => [given.join(&own), given.to_owned()],
        (Some(replica), None) => [replica.join(&own), replica.join("..").join(&own)],
    };
    let mut found = places.iter();
    let found = found.find(|place| place.join(CERTIFICATE).exists());
    found.cloned().map(Some).ok_or_else(|| {
        let place = places[0].display();
        Failure::usage(format!("there is no certificate in {place}")).next(format!(
            "make it with `triumvir cert issue DIR participant {name}`, and copy DIR/{own} there on each replica's machine"
        ))
    })
}
