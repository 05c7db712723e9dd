//! The copy of a database's adapter in a replica.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use triumvir_certificates::CERTIFICATE;
use triumvir_participant::Config;
use triumvir_postgres::PostgresConfig;
use triumvir_replica::Config as Replica;

use super::{Adapters, Database, Host, Tables};
use crate::command::participant::reload::{Recipe, Start};
use crate::command::participant::{mariadb, outbox, postgres};
use crate::failure::Failure;

pub(super) fn recipe(
    host: &Host,
    name: &str,
    database: &Database,
    tables: &Tables,
) -> Result<Recipe, Failure> {
    let own = database.over(&tables.adapters).map_err(Failure::usage)?;
    let mut around = host.surroundings(name, &own)?;
    let url = database.url().map_err(Failure::usage)?;
    around.outbox = outbox::Outbox {
        destinations: tables.outbox.get(name).cloned().unwrap_or_default(),
        keep: own.outbox_keep,
        is_only: own.outbox_only,
    };
    let config = &mut around.settings.participant;
    choose_port(config, database, &own)?;
    // What is wrong with the replica's certificate is no fault of a database.
    let tls = config.tls.clone().filter(|_| config.guest().is_none());
    outbox::config(
        &Config {
            tls,
            ..config.clone()
        },
        &around.outbox,
    )?;
    let settings = format!("{own:?} {} {:?}", config.listen, around.outbox);
    let (adapter, name) = (adapter(&url, own.clone())?, name.to_owned());
    let start = move |around, url: &str| {
        adapter(around, url).map_err(|error| Failure::of(&error).next(advice(&name)).into())
    };
    Ok(Recipe {
        around,
        url,
        has_work: true,
        store: None,
        receivers: String::new(),
        call_timeout: own.call_timeout,
        settings,
        start: Arc::new(start),
    })
}

/// Takes the database off the replica's port if its settings are those of an earlier release, whose processes could not
/// call it there.
fn choose_port(config: &mut Config, database: &Database, own: &Adapters) -> Result<(), Failure> {
    let tls = certificate(&config.name, config.tls.as_deref(), own.tls.as_deref());
    let stays = match database.port {
        Some(port) => port == config.listen.port(),
        None => config.tls.is_some() && database.tls.is_none() && tls.is_err(),
    };
    if !stays {
        let port = database.port.unwrap_or(0);
        let host = config
            .advertise
            .as_ref()
            .and_then(|address| address.rsplit_once(':'));
        config.advertise = host.map(|(host, _)| format!("{host}:{port}"));
        config.listen.set_port(port);
        config.tls = tls?;
    }
    Ok(())
}

/// A standby does not listen, so a port that is set twice would be noticed only at a takeover.
pub(super) fn check_ports(
    replica: &Replica,
    databases: &BTreeMap<String, Database>,
) -> Result<(), Failure> {
    let own = [replica.listen, replica.http_listen].into_iter();
    let own = own.chain(replica.metrics_listen);
    let mut taken: BTreeSet<_> = own.map(|address| address.port()).collect();
    for (name, database) in databases {
        if let Some(port) = database
            .port
            .filter(|port| ![0, replica.listen.port()].contains(port) && !taken.insert(*port))
        {
            let message =
                format!("database {name}: this replica uses port {port} for something else");
            return Err(Failure::usage(message));
        }
    }
    Ok(())
}

/// The adapter for the kind of database that `url` names.
fn adapter(url: &str, own: Adapters) -> Result<Start, Failure> {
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
        #[cfg(feature = "mariadb")]
        Some("mysql" | "mariadb") => {
            mariadb::check_connections(own.connections)?;
            Ok(Arc::new(move |around, url: &str| {
                let database = triumvir_mariadb::MariadbConfig {
                    url: url.to_owned(),
                    connections: own.connections,
                    call_timeout: own.call_timeout,
                };
                mariadb::start_copy(around, database, own.orphan_after, own.allow_mysql_sql)
            }))
        }
        #[cfg(not(feature = "mariadb"))]
        Some("mysql" | "mariadb") => Err(Failure::usage(mariadb::HELP)),
        _ => Err(Failure::usage(
            "the URL must begin with postgres:// or mysql://",
        )),
    }
}

pub(super) fn advice(name: &str) -> String {
    format!("check --database {name}=…, or the table [database.{name}] in the configuration file")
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
            "delete `port` and `tls` in [database.{name}], so that it uses those of the replica. Or make the certificate \
             with `triumvir cert issue DIR participant {name}`, and copy DIR/{own} there on each replica's machine"
        ))
    })
}
