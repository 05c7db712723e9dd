//! The settings of the databases whose adapters a replica hosts.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use triumvir_adapter::copies;
use triumvir_participant::Timers;
use triumvir_postgres::PostgresConfig;

use crate::command::participant::copy::TAKEOVER_AFTER_MIN;
use crate::command::participant::database::{OUTBOX_KEEP, OUTBOX_ONLY};
use crate::command::participant::reload::url_in;
use crate::settings::{Key, Kind};

const fn key(path: &'static str, kind: Kind, value: &'static str, help: &'static str) -> Key {
    Key::new(path, kind, value, help)
}

#[rustfmt::skip]
pub(crate) const KEYS: &[Key] = &[
    key("database", Kind::Databases, "NAME=URL", "A database that takes part as the participant NAME: postgres://ROLE@HOST/DATABASE, mysql://USER@HOST/DATABASE, or file:PATH of a file with the URL. Repeat it for each database, and give all replicas the same ones [variables: TRIUMVIR_DATABASE_NAME]"),
    key("outbox", Kind::Lists, "NAME=LIST", "Relay the rows of the table triumvir_outbox in the database NAME to these destinations, such as orders=events,saga.order. Each is the name of a broker's participant, or saga.KIND. Repeat it for each database, or separate them by semicolons"),
    key("adapters.allow_sql", Kind::Switch, "BOOL", "PostgreSQL: run the SQL statements that commit requests contain"),
    key("adapters.allow_mysql_sql", Kind::Switch, "BOOL", "The same for MariaDB and MySQL. In the table of one database, the key is allow_sql"),
    key("adapters.connections", Kind::Number, "N", "The size of each pool of connections to a database"),
    key("adapters.call_timeout", Kind::Time, "TIME", "The timeout for an adapter's statements"),
    key("adapters.orphan_after", Kind::Time, "TIME", "How long a prepared transaction waits for its commit request before it is rolled back"),
    key("adapters.takeover_after", Kind::Time, "TIME", "How long the holder may be silent before this replica's copy takes over"),
    key("adapters.outbox_keep", Kind::Time, "TIME", OUTBOX_KEEP),
    key("adapters.outbox_only", Kind::Switch, "BOOL", OUTBOX_ONLY),
    key("adapters.dev", Kind::Text, "ID", "Set by `triumvir dev`: discard journals that another development cluster has left, or that the cluster refuses. Never in production"),
    key("adapters.timers.inquire", Kind::Time, "TIME", "How long a transaction may be in doubt before the participant asks for its outcome"),
    key("adapters.timers.fence", Kind::Time, "TIME", "How long a transaction may be in doubt before the participants decide it without the replicas"),
    key("adapters.timers.fence_rank", Kind::Time, "TIME", "The delay between one participant's attempt to decide the transaction and the next one's"),
    key("adapters.timers.finish", Kind::Time, "TIME", "How long a pre-committed transaction waits for the decision before the participant commits it"),
    key("adapters.timers.work", Kind::Time, "TIME", "The timeout for preparing a transaction"),
    key("adapters.timers.repeat_max", Kind::Time, "TIME", "The maximum time before a message is sent again"),
];

/// The table `[adapters]`: the defaults of all databases.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Adapters {
    pub(super) allow_sql: bool,
    pub(super) allow_mysql_sql: bool,
    pub(super) connections: usize,
    #[serde(with = "humantime_serde")]
    pub(super) call_timeout: Duration,
    #[serde(with = "humantime_serde")]
    pub(super) orphan_after: Duration,
    #[serde(with = "humantime_serde")]
    pub(super) takeover_after: Duration,
    #[serde(with = "humantime_serde")]
    pub(super) outbox_keep: Duration,
    pub(super) outbox_only: bool,
    pub(super) dev: Option<String>,
    pub(super) timers: Timers,
}

impl Default for Adapters {
    fn default() -> Self {
        let database = PostgresConfig::default();
        Self {
            allow_sql: database.allow_sql,
            allow_mysql_sql: true,
            connections: database.connections,
            call_timeout: database.call_timeout,
            orphan_after: database.orphan_after,
            takeover_after: copies::TAKEOVER_AFTER,
            outbox_keep: Duration::ZERO,
            outbox_only: false,
            dev: None,
            timers: Timers::default(),
        }
    }
}

impl Adapters {
    /// The settings in a test server with this id. It has no standby, and its machine may stall.
    pub(crate) fn for_tests(id: String) -> Self {
        Self {
            allow_sql: true,
            takeover_after: Duration::from_secs(10),
            dev: Some(id),
            timers: Timers {
                inquire: Duration::from_secs(10),
                ..Timers::default()
            },
            ..Self::default()
        }
    }
}

/// A table `[database.NAME]`. It is not `Debug`: the URL may have a password.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Database {
    url: Option<String>,
    pub(super) url_file: Option<PathBuf>,
    allow_sql: Option<bool>,
    connections: Option<usize>,
    #[serde(with = "humantime_serde")]
    call_timeout: Option<Duration>,
    #[serde(with = "humantime_serde")]
    orphan_after: Option<Duration>,
    #[serde(with = "humantime_serde")]
    takeover_after: Option<Duration>,
    #[serde(with = "humantime_serde")]
    outbox_keep: Option<Duration>,
    outbox_only: Option<bool>,
    timers: BTreeMap<String, String>,
}

impl Database {
    pub(crate) fn at(url: &str) -> Self {
        Self {
            url: Some(url.to_owned()),
            ..Self::default()
        }
    }

    /// A table with only the keys that other participants have, too.
    pub(super) fn timing(
        takeover_after: Option<humantime_serde::Serde<Duration>>,
        timers: BTreeMap<String, String>,
    ) -> Self {
        Self {
            takeover_after: takeover_after.map(humantime_serde::Serde::into_inner),
            timers,
            ..Self::default()
        }
    }

    pub(super) fn url(&self) -> Result<String, String> {
        match (&self.url, &self.url_file) {
            (Some(url), None) => Ok(url.trim().to_owned()),
            (None, Some(file)) => url_in(file),
            _ => Err("one of url and url_file must be set".to_owned()),
        }
    }

    /// Its own settings, and otherwise the `defaults`.
    pub(super) fn over(&self, defaults: &Adapters) -> Result<Adapters, String> {
        let mut timers = serde_json::json!(defaults.timers);
        for (name, time) in &self.timers {
            timers[name] = time.as_str().into();
        }
        let own = Adapters {
            allow_sql: self.allow_sql.unwrap_or(defaults.allow_sql),
            allow_mysql_sql: self.allow_sql.unwrap_or(defaults.allow_mysql_sql),
            connections: self.connections.unwrap_or(defaults.connections),
            call_timeout: self.call_timeout.unwrap_or(defaults.call_timeout),
            orphan_after: self.orphan_after.unwrap_or(defaults.orphan_after),
            takeover_after: self.takeover_after.unwrap_or(defaults.takeover_after),
            outbox_keep: self.outbox_keep.unwrap_or(defaults.outbox_keep),
            outbox_only: self.outbox_only.unwrap_or(defaults.outbox_only),
            dev: defaults.dev.clone(),
            timers: serde_json::from_value(timers).map_err(|error| format!("timers: {error}"))?,
        };
        if own.connections == 0 {
            return Err("connections must be at least 1".to_owned());
        }
        if own.call_timeout.is_zero() {
            return Err("call_timeout must be greater than zero".to_owned());
        }
        if own.takeover_after < TAKEOVER_AFTER_MIN {
            return Err(format!(
                "takeover_after must be at least {TAKEOVER_AFTER_MIN:?}"
            ));
        }
        Ok(own)
    }
}
