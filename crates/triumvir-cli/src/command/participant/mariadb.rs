//! `triumvir participant mariadb`: runs the adapter that makes a MariaDB or MySQL database a participant.

use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use triumvir_adapter::copies;
pub(crate) use triumvir_mariadb::Console;
use triumvir_mariadb::{Journal, Mariadb, MariadbConfig};
use triumvir_participant::Config;

use super::RUNTIME_KEYS;
use super::copy::Surroundings;
use super::database::{self, Common, JOURNAL_KEYS, Place};
use super::outbox::Outbox;
use crate::failure::Failure;
use crate::logging::{LogFormat, LogSettings};
use crate::output::Output;
use crate::settings::{Key, Kind, Process, Settings};

pub(crate) const HELP: &str = "\
An application prepares an XA transaction on its own connection, or the commit request
contains the SQL for this database. This process votes, and then commits or rolls back.
Everybody who may commit transactions can change the database with the rights of the user
in --url, unless you add --allow-sql=false.

Example:
  triumvir participant mariadb --name stock --url mysql://app@db1/stock --journal database
  triumvir commit --at stock --sql 'update stock set n = n - 1 where item = ?' \\
                  --param book --expect-rows 1

The server must be MariaDB 10.5.2, MySQL 8.0.30, or a later version, and all tables must use
InnoDB. Connect directly to the server, not through a proxy. If the URL has a password, set it
in the variable TRIUMVIR_URL, because other users of the machine can read a command line. Or
add ?password-file=FILE to the URL: that file is read for each connection.

A flag overrides its environment variable, which overrides the configuration file.
--dump-config prints all settings with their sources, in the format of the file.";

/// The arguments of the command.
pub(crate) type Args = Settings<MariadbAdapter>;

/// Stands for the adapter in [`Settings`]. The values are in [`Config`] and [`MariadbExtra`].
#[derive(Clone, Debug)]
pub(crate) struct MariadbAdapter;

/// The settings in addition to those of the participant runtime.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MariadbExtra {
    log: String,
    log_format: LogFormat,
    http_listen: Option<SocketAddr>,
    url: String,
    journal: Place,
    outbox: Vec<String>,
    #[serde(with = "humantime_serde")]
    outbox_keep: Duration,
    outbox_only: bool,
    allow_sql: bool,
    #[serde(with = "humantime_serde")]
    takeover_after: Duration,
    connections: usize,
    #[serde(with = "humantime_serde")]
    call_timeout: Duration,
    #[serde(with = "humantime_serde")]
    orphan_after: Duration,
}

impl Default for MariadbExtra {
    fn default() -> Self {
        let LogSettings { log, log_format } = LogSettings::default();
        let MariadbConfig {
            url,
            connections,
            call_timeout,
        } = MariadbConfig::default();
        Self {
            log,
            log_format,
            http_listen: None,
            journal: Place::default(),
            outbox: Vec::new(),
            outbox_keep: Duration::ZERO,
            outbox_only: false,
            allow_sql: true,
            takeover_after: copies::TAKEOVER_AFTER,
            url,
            connections,
            call_timeout,
            orphan_after: Mariadb::ORPHAN_AFTER,
        }
    }
}

impl MariadbExtra {
    fn database(&self) -> MariadbConfig {
        MariadbConfig {
            url: self.url.clone(),
            connections: self.connections,
            call_timeout: self.call_timeout,
        }
    }
}

impl Common for MariadbExtra {
    fn log(&self) -> LogSettings {
        LogSettings {
            log: self.log.clone(),
            log_format: self.log_format,
        }
    }

    fn http_listen(&self) -> Option<SocketAddr> {
        self.http_listen
    }

    fn url(&self) -> &str {
        &self.url
    }

    fn with_url(&self, url: &str) -> Self {
        Self {
            url: url.to_owned(),
            ..self.clone()
        }
    }

    fn call_timeout(&self) -> Duration {
        self.call_timeout
    }

    fn journal(&self) -> Place {
        self.journal
    }

    fn takeover_after(&self) -> Duration {
        self.takeover_after
    }

    fn outbox(&self) -> Outbox {
        Outbox {
            destinations: self.outbox.clone(),
            keep: self.outbox_keep,
            is_only: self.outbox_only,
        }
    }
}

impl Process for MariadbAdapter {
    type Config = Config;
    type Extra = MariadbExtra;
    const KEYS: &'static [&'static [Key]] = &[KEYS, JOURNAL_KEYS, RUNTIME_KEYS];
}

const fn key(path: &'static str, kind: Kind, value: &'static str, help: &'static str) -> Key {
    Key::new(path, kind, value, help)
}

#[rustfmt::skip]
const KEYS: &[Key] = &[
    key("url", Kind::Text, "URL", "The database: mysql://USER@HOST/DATABASE, or file:PATH of a file with the URL. With --journal database, that file is reloaded when it changes [required]"),
    key("allow_sql", Kind::Switch, "BOOL", "Run the SQL statements that commit requests contain"),
    key("connections", Kind::Number, "N", "How many transactions run SQL at the same time. The adapter opens up to three times as many connections"),
    key("call_timeout", Kind::Time, "TIME", "The timeout for one SQL statement"),
    key("orphan_after", Kind::Time, "TIME", "How long a prepared transaction waits for its commit request before it is rolled back"),
];

/// Runs the participant until a signal.
///
/// # Errors
///
/// The settings are wrong, or the participant cannot start or continue.
pub(crate) async fn run(settings: &Args, output: &Output) -> anyhow::Result<ExitCode> {
    database::run(
        settings,
        output,
        |config, folder, extra| {
            let started =
                Mariadb::start_with(config, folder, &extra.database(), extra.orphan_after);
            started.map(|adapter| adapter.allowing_sql(extra.allow_sql))
        },
        |around, extra| {
            start_copy(
                around,
                extra.database(),
                extra.orphan_after,
                extra.allow_sql,
            )
        },
    )
    .await
}

/// Starts a copy of the adapter.
///
/// # Errors
///
/// A setting is wrong, or the port is taken.
pub(crate) fn start_copy(
    around: Surroundings,
    database: MariadbConfig,
    orphan_after: Duration,
    allow_sql: bool,
) -> anyhow::Result<copies::Running> {
    check_connections(database.connections)?;
    let journal = Mariadb::journal(&around.settings.participant.name, &database);
    let (has_outbox, is_only) = (!around.outbox.is_empty(), around.outbox.is_only);
    let journal = journal.map(|journal| journal.with_outbox(has_outbox, is_only));
    database::start_copy(around, journal, move |config, folder, facts| {
        let started = Mariadb::in_term(config, folder, facts, &database, orphan_after);
        started.map(|adapter| adapter.allowing_sql(allow_sql))
    })
}

/// Fails if a copy cannot have so many connections.
pub(super) fn check_connections(connections: usize) -> Result<(), Failure> {
    let max = Journal::CONNECTIONS_MAX;
    match connections > max {
        true => Err(Failure::usage(format!(
            "with the journal in the database, connections must be at most {max}"
        ))),
        false => Ok(()),
    }
}

/// Checks whether a database can take part in transactions.
///
/// # Errors
///
/// The problem that an operator must fix first.
pub(crate) async fn check(url: &str, call_timeout: Duration) -> Result<(), String> {
    let config = MariadbConfig {
        url: url.to_owned(),
        call_timeout,
        ..MariadbConfig::default()
    };
    triumvir_mariadb::check(&config).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::tests::keys_of;

    #[test]
    fn every_setting_has_a_flag() {
        let keys = MariadbAdapter::keys().map(|key| key.path);
        let flags: std::collections::BTreeSet<_> = keys.collect();
        assert_eq!(keys_of::<MariadbAdapter>(), flags);
    }
}
