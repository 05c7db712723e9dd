//! `--journal URL`: brokers and services keep their journal in a database that the user names.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use triumvir_adapter::copies::{self, JournalServer, Term};
use triumvir_participant::{Builder, Config, DataFolder, Resource};
use triumvir_postgres::PostgresConfig;

use super::copy::{self, Surroundings};
use super::reload::Recipe;
use super::start_failure;
use crate::failure::Failure;
use crate::settings::{Key, Kind};

/// The default of `journal`.
pub(super) const DIRECTORY: &str = "directory";

/// The settings `journal` and `takeover_after`.
pub(super) const KEYS: &[Key] = &[
    Key::new(
        "journal",
        Kind::Text,
        "PLACE",
        "Where the participant's journal is: directory, or a database, postgres://… or mysql://… With a database, it \
         needs no data directory, and any number of copies can run: one works, and the others take over if it is lost. \
         If the URL has a password, set the variable, or write file:PATH: that file has the URL, and is reloaded when it changes",
    ),
    copy::TAKEOVER_AFTER,
];

/// The recipe of a copy whose journal is in the database at `url`. In each term, `adapter` makes its runtime.
pub(super) fn recipe<R: Resource>(
    around: Surroundings,
    url: &str,
    call_timeout: Duration,
    adapter: impl Fn(Config, DataFolder) -> Result<Builder<R>, String> + Send + Sync + 'static,
) -> Recipe {
    // A short timeout for a broker or a service must not end terms.
    let call_timeout = call_timeout.max(PostgresConfig::default().call_timeout);
    let adapter = Arc::new(adapter);
    let start = move |around, url: &str| {
        let adapter = adapter.clone();
        start_at(around, url, call_timeout, move |config, folder| {
            adapter(config, folder)
        })
    };
    Recipe {
        around,
        url: url.to_owned(),
        has_work: false,
        store: None,
        receivers: String::new(),
        call_timeout,
        settings: String::new(),
        start: Arc::new(start),
    }
}

fn start_at<R: Resource>(
    around: Surroundings,
    url: &str,
    call_timeout: Duration,
    adapter: impl Fn(Config, DataFolder) -> Result<Builder<R>, String> + Send + Sync + 'static,
) -> anyhow::Result<copies::Running> {
    let name = &around.settings.participant.name;
    match url.split_once("://") {
        Some(("postgres" | "postgresql", _)) => {
            let journal = triumvir_postgres::Journal::new(name, url, call_timeout);
            start_on(around, journal, adapter)
        }
        #[cfg(feature = "mariadb")]
        Some(("mysql" | "mariadb", _)) => {
            let journal = triumvir_mariadb::Journal::new(name, url, call_timeout);
            start_on(around, journal, adapter)
        }
        #[cfg(not(feature = "mariadb"))]
        Some(("mysql" | "mariadb", _)) => Err(Failure::usage(super::mariadb::HELP).into()),
        // The text may have a password.
        _ => Err(Failure::usage(
            "journal must be directory, or the URL of a database: postgres://… or mysql://…",
        )
        .into()),
    }
}

fn start_on<S: JournalServer, R: Resource>(
    around: Surroundings,
    journal: Result<S, impl Display>,
    adapter: impl Fn(Config, DataFolder) -> Result<Builder<R>, String> + Send + Sync + 'static,
) -> anyhow::Result<copies::Running> {
    let journal = journal.map_err(|error| Failure::usage(format!("journal: {error}")))?;
    let build =
        move |term: Term<S::Facts>| Ok(around.services.add_to(adapter(term.config, term.folder)?));
    copies::Running::start(around.settings, journal, around.host, build).map_err(start_failure)
}
