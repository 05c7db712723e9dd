//! How a copy is started, and whether that would work.

use std::error::Error;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use triumvir_adapter::copies::{Found, JournalServer, Running, contained};
use triumvir_adapter::database::Missed;
use triumvir_postgres::{Postgres, PostgresConfig};

use crate::command::participant::copy::Surroundings;

/// Starts a copy with this URL.
pub(crate) type Start = Arc<dyn Fn(Surroundings, &str) -> anyhow::Result<Running> + Send + Sync>;

/// All that is needed to start a copy. It is not `Debug`: the URL may have a password.
#[derive(Clone)]
pub(crate) struct Recipe {
    pub(crate) around: Surroundings,
    /// The database with the journal.
    pub(crate) url: String,
    /// Whether that database is the participant, too.
    pub(crate) has_work: bool,
    /// The URL and the login of the broker or the service, as a text to compare, if they can change.
    pub(crate) store: Option<String>,
    /// The receivers of webhooks. A copy works without them, so only `triumvir check` tries them.
    pub(crate) receivers: String,
    pub(crate) call_timeout: Duration,
    /// The other settings that can change, as a text to compare.
    pub(crate) settings: String,
    pub(crate) start: Start,
}

impl Recipe {
    pub(super) fn is_same(&self, other: &Self) -> bool {
        (&self.url, &self.store, &self.settings) == (&other.url, &other.store, &other.settings)
    }

    /// Whether the copy listens by itself, and not on the port of its replica.
    pub(super) fn has_port(&self) -> bool {
        self.around.settings.participant.guest().is_none()
    }

    /// Starts the copy. It gets the port `kept`, unless the settings have one.
    pub(super) fn start(&self, kept: u16) -> anyhow::Result<Running> {
        let mut around = self.around.clone();
        let listen = &mut around.settings.participant.listen;
        if listen.port() == 0 {
            listen.set_port(kept);
        }
        (self.start)(around, &self.url)
    }

    /// Fails if the participant would refuse its settings.
    pub(crate) fn check_settings(&self) -> Result<(), String> {
        let mut config = self.around.settings.participant.clone();
        // A copy sets these two when it starts.
        (config.data, config.advertise) = ("unused".into(), Some("unused:1".to_owned()));
        config.check().map_err(|error| error.to_string())
    }

    /// Fails if this could not take the place of the `copy` that was started with `old`.
    pub(super) async fn check(&self, copy: &Running, old: &Self) -> Result<(), String> {
        self.check_settings()?;
        let config = &self.around.settings.participant;
        config.credentials().map_err(|error| error.to_string())?;
        if self.has_port() && ![0, copy.listen().port()].contains(&config.listen.port()) {
            let bound = TcpListener::bind(config.listen);
            bound.map_err(|error| format!("cannot listen on {}: {error}", config.listen))?;
        }
        if self.store != old.store {
            let checked = self.around.host.check_store().await;
            checked.map_err(|why| format!("the new URL or login does not work: {why}"))?;
        }
        if self.url == old.url {
            return Ok(());
        }
        let seen = self.look().await;
        let new = seen
            .map_err(|why| format!("the new URL does not work: {why}"))?
            .server;
        // One wrong secret reaches all copies at once, and would leave none in the real database.
        match copy.database_in_use() {
            Some(used) if used != new => Err(format!(
                "the new URL leads to {new}, but the participant works in {used}. To move it, drain it first, or stop \
                 that server"
            )),
            _ => Ok(()),
        }
    }

    /// Counts the participant's prepared transactions.
    pub(super) async fn prepared(&self) -> Result<usize, String> {
        Ok(self.visit().await?.prepared)
    }

    /// Looks at the database, and at the journal in it.
    pub(crate) async fn look(&self) -> Result<Found, String> {
        Ok(self.visit().await?.found)
    }

    /// Logs in as a copy would.
    async fn visit(&self) -> Result<Seen, String> {
        let recipe = self.clone();
        contained(async move || recipe.log_in().await).await?
    }

    async fn log_in(&self) -> Result<Seen, String> {
        let (name, url) = (&self.around.settings.participant.name, self.url.clone());
        let call_timeout = self.call_timeout;
        match self.url.split_once("://").map(|(scheme, _)| scheme) {
            #[cfg(feature = "mariadb")]
            Some("mysql" | "mariadb") if self.has_work => {
                let config = triumvir_mariadb::MariadbConfig {
                    url,
                    call_timeout,
                    ..Default::default()
                };
                let (outbox, journal) = (
                    &self.around.outbox,
                    triumvir_mariadb::Mariadb::journal(name, &config),
                );
                see(journal.map(|one| one.with_outbox(!outbox.is_empty(), outbox.is_only))).await
            }
            #[cfg(feature = "mariadb")]
            Some("mysql" | "mariadb") => {
                see(triumvir_mariadb::Journal::new(name, &url, call_timeout)).await
            }
            _ if self.has_work => {
                let config = PostgresConfig {
                    url,
                    call_timeout,
                    ..PostgresConfig::default()
                };
                let has_outbox = !self.around.outbox.is_empty();
                see(Postgres::journal(name, &config).map(|one| one.with_outbox(has_outbox))).await
            }
            _ => see(triumvir_postgres::Journal::new(name, &url, call_timeout)).await,
        }
    }
}

/// What is behind a URL.
struct Seen {
    found: Found,
    prepared: usize,
}

async fn see(journal: Result<impl JournalServer, impl Error>) -> Result<Seen, String> {
    let journal = journal.map_err(|error| error.to_string())?;
    let opened = journal.open().await;
    let mut connection = opened.map_err(|(Missed::Database(why) | Missed::Problem(why))| why)?;
    let prepared = journal.prepared(&mut connection).await?.len();
    let found = journal.look(&mut connection).await?;
    Ok(Seen { found, prepared })
}
