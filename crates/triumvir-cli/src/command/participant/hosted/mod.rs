//! `triumvir server --database`: the copies of database adapters that run in a replica's process.

mod settings;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::future::join_all;
use triumvir_adapter::copies;
use triumvir_certificates::CERTIFICATE;
use triumvir_participant::Config;
use triumvir_postgres::PostgresConfig;
use triumvir_replica::Config as Replica;
use triumvir_wire::v1::support_server::SupportServer;
use triumvir_wire::{Address, SupportService};

pub(crate) use self::settings::{Adapters, Database, KEYS};
use super::copy::{Services, Surroundings};
use super::{labels, mariadb, postgres};
use crate::command::server::CERTIFICATE as OWN_CERTIFICATE;
use crate::failure::Failure;

/// How long the replica waits for its copies to stop. One may wait for a name server.
const STOP_MAX: Duration = Duration::from_secs(1);

/// The running copies. They stop when this is dropped.
pub(crate) struct Copies(Vec<copies::Running>);

impl Copies {
    /// Starts a copy for each database. They connect in the background, and keep trying.
    ///
    /// # Errors
    ///
    /// A setting is wrong, a certificate cannot be used, or a port is taken.
    pub(crate) fn start(
        replica: &Replica,
        defaults: &Adapters,
        databases: &BTreeMap<String, Database>,
        support: &SupportServer<SupportService>,
    ) -> Result<Self, Failure> {
        if !databases.is_empty() {
            // A wrong --tls must not look like a problem of a database.
            let own = replica.credentials();
            own.map_err(|error| Failure::usage(error.to_string()).next(OWN_CERTIFICATE))?;
            triumvir_replica::install_recorder();
        }
        check_ports(replica, databases)?;
        let start = |(name, database): (&String, &Database)| {
            start(replica, name, database, defaults, support).map_err(|failure| Failure {
                message: format!("database {name}: {}", failure.message),
                ..failure
            })
        };
        databases
            .iter()
            .map(start)
            .collect::<Result<_, _>>()
            .map(Self)
    }

    /// Releases the locks of all databases, so that standbys take over.
    pub(crate) async fn stop(self) {
        let stopped = join_all(self.0.into_iter().map(copies::Running::stop));
        let _ = tokio::time::timeout(STOP_MAX, stopped).await;
    }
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

fn start(
    replica: &Replica,
    name: &str,
    database: &Database,
    defaults: &Adapters,
    support: &SupportServer<SupportService>,
) -> Result<copies::Running, Failure> {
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
    };
    let started = match url.split_once("://").map(|(scheme, _)| scheme) {
        Some("postgres" | "postgresql") => {
            let database = PostgresConfig {
                url,
                replication_url: None,
                allow_sql: own.allow_sql,
                connections: own.connections,
                call_timeout: own.call_timeout,
                orphan_after: own.orphan_after,
            };
            postgres::start_copy(around, database)
        }
        Some("mysql" | "mariadb") if database.allow_sql == Some(false) => {
            let message =
                "allow_sql cannot be false: the adapter of MariaDB and MySQL always runs SQL";
            return Err(Failure::usage(message));
        }
        #[cfg(feature = "mariadb")]
        Some("mysql" | "mariadb") => {
            let database = triumvir_mariadb::MariadbConfig {
                url,
                connections: own.connections,
                call_timeout: own.call_timeout,
            };
            mariadb::start_copy(around, database, own.orphan_after)
        }
        #[cfg(not(feature = "mariadb"))]
        Some("mysql" | "mariadb") => return Err(Failure::usage(mariadb::HELP)),
        _ => {
            let message = "the URL must begin with postgres:// or mysql://";
            return Err(Failure::usage(message));
        }
    };
    let copy = started.map_err(|error| Failure::of(&error).next(advice(name)))?;
    tracing::info!(
        participant = name,
        address = copy.address(),
        "hosting a copy of the adapter"
    );
    Ok(copy)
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
