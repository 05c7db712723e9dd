//! The copy of a database's adapter in a replica.

use std::sync::Arc;

use triumvir_participant::Config;
use triumvir_postgres::PostgresConfig;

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
    // What is wrong with the replica's certificate is no fault of a database.
    let config = Config {
        tls: None,
        ..around.settings.participant.clone()
    };
    outbox::config(&config, &around.outbox)?;
    let settings = format!("{own:?} {:?}", around.outbox);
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
