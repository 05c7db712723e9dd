//! `triumvir participant postgres`: runs the adapter that makes a PostgreSQL database a
//! participant.

use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use triumvir_adapter::copies;
use triumvir_participant::Config;
use triumvir_postgres::{Postgres, PostgresConfig};

use super::RUNTIME_KEYS;
use super::copy::Surroundings;
use super::database::{self, Common, JOURNAL_KEYS, Place};
use super::outbox::Outbox;
use crate::logging::{LogFormat, LogSettings};
use crate::output::Output;
use crate::settings::{Key, Kind, Process, Settings};

pub(crate) const HELP: &str = "\
Services use the database with their own connections and their own SQL. Instead of
COMMIT, they end a transaction with
  PREPARE TRANSACTION 'triumvir/NAME/TXN'
where NAME is the participant's name and TXN the transaction id. Then they ask the cluster
to commit TXN. This process votes for the database, and then commits or rolls back the
prepared transaction.

The database server must allow prepared transactions. Its setting
max_prepared_transactions is 0 by default, which does not allow them. The role in --url
must be the role that the services use, or a member of this role. Connect directly to the
server, not through PgBouncer.

Usually the replicas run this adapter: see --database of `triumvir server`. To run it apart
from them, start this on two or more machines:
  triumvir participant postgres --name orders --url postgres://app@db1/orders --journal database

Without --journal database, it is one process with a data directory. If that is lost, run the
command with --replace-lost-folder. It finishes what the lost adapter had prepared. If the cluster
refuses a journal in the database, see `triumvir journal --help`.

If a value is not in the URL, for example the password, it is taken from the environment
variables and the password file that psql uses. If the URL has a password, set it in the
variable TRIUMVIR_URL, because other users of the machine can read a command line.

A flag overrides its environment variable, which overrides the configuration file.
--dump-config prints all settings with their sources, in the format of the file.";

/// Stands for the adapter in [`Settings`]. The values are in [`Config`] and [`PostgresExtra`].
#[derive(Clone, Debug)]
pub(crate) struct PostgresAdapter;

/// The settings in addition to those of the participant runtime.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PostgresExtra {
    log: String,
    log_format: LogFormat,
    http_listen: Option<SocketAddr>,
    url: String,
    journal: Place,
    outbox: Vec<String>,
    #[serde(with = "humantime_serde")]
    outbox_keep: Duration,
    outbox_only: bool,
    #[serde(with = "humantime_serde")]
    takeover_after: Duration,
    replication_url: Option<String>,
    allow_sql: bool,
    connections: usize,
    #[serde(with = "humantime_serde")]
    call_timeout: Duration,
    #[serde(with = "humantime_serde")]
    orphan_after: Duration,
}

impl Default for PostgresExtra {
    fn default() -> Self {
        let LogSettings { log, log_format } = LogSettings::default();
        let PostgresConfig {
            url,
            replication_url,
            allow_sql,
            connections,
            call_timeout,
            orphan_after,
        } = PostgresConfig::default();
        Self {
            log,
            log_format,
            http_listen: None,
            journal: Place::default(),
            outbox: Vec::new(),
            outbox_keep: Duration::ZERO,
            outbox_only: false,
            takeover_after: copies::TAKEOVER_AFTER,
            url,
            replication_url,
            allow_sql,
            connections,
            call_timeout,
            orphan_after,
        }
    }
}

impl Common for PostgresExtra {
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

impl Process for PostgresAdapter {
    type Config = Config;
    type Extra = PostgresExtra;
    const KEYS: &'static [&'static [Key]] = &[KEYS, JOURNAL_KEYS, RUNTIME_KEYS];
}

const fn key(path: &'static str, kind: Kind, value: &'static str, help: &'static str) -> Key {
    Key::new(path, kind, value, help)
}

#[rustfmt::skip]
const KEYS: &[Key] = &[
    key("url", Kind::Text, "URL", "The database: postgres://ROLE@HOST/DATABASE, or file:PATH of a file with the URL. With --journal database, that file is reloaded when it changes [required]"),
    key("replication_url", Kind::Text, "URL", "The URL of the same server with a role that has the REPLICATION attribute. After a failover, the adapter uses this role to find out which transactions were lost"),
    key("allow_sql", Kind::Switch, "BOOL", "Run the SQL statements that commit requests contain"),
    key("connections", Kind::Number, "N", "How many connections commit and roll back prepared transactions. With --allow-sql, as many more run SQL"),
    key("call_timeout", Kind::Time, "TIME", "The timeout for the adapter's own statements"),
    key("orphan_after", Kind::Time, "TIME", "How long a prepared transaction waits for its commit request before it is rolled back"),
];

/// Runs the participant until a signal.
///
/// # Errors
///
/// The settings are wrong, or the participant cannot start or continue.
pub(crate) async fn run(
    settings: &Settings<PostgresAdapter>,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    let start = |config: &_, folder: &_, extra: PostgresExtra| {
        Postgres::start(config, folder, extra.into())
    };
    database::run(settings, output, start, |around, extra| {
        start_copy(around, extra.into())
    })
    .await
}

/// Starts a copy of the adapter.
///
/// # Errors
///
/// A setting is wrong, or the port is taken.
pub(crate) fn start_copy(
    around: Surroundings,
    database: PostgresConfig,
) -> anyhow::Result<copies::Running> {
    let journal = Postgres::journal(&around.settings.participant.name, &database);
    let journal = journal.map(|journal| {
        journal
            .with_outbox(!around.outbox.is_empty())
            .only_outbox(around.outbox.is_only)
    });
    database::start_copy(around, journal, move |config, folder, facts| {
        Postgres::in_term(config, folder, facts, database.clone())
    })
}

impl From<PostgresExtra> for PostgresConfig {
    fn from(extra: PostgresExtra) -> Self {
        Self {
            url: extra.url,
            replication_url: extra.replication_url,
            allow_sql: extra.allow_sql,
            connections: extra.connections,
            call_timeout: extra.call_timeout,
            orphan_after: extra.orphan_after,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::tests::keys_of;

    #[test]
    fn every_setting_has_a_flag() {
        let keys = PostgresAdapter::keys().map(|key| key.path);
        let flags: std::collections::BTreeSet<_> = keys.collect();
        assert_eq!(keys_of::<PostgresAdapter>(), flags);
    }
}
