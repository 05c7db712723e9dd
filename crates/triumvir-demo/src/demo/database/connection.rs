//! The demo's own connections to the database. All values are text, so that both kinds of databases
//! are read in the same way.

use std::time::Duration;

use triumvir_postgres::PostgresConfig;

use super::{Engine, mariadb, postgres};

/// The limit for opening a connection, and for each statement.
pub(super) const LIMIT: Duration = Duration::from_secs(30);

/// A connection. It ends when it is dropped.
pub(super) enum Connection {
    Postgres(Box<triumvir_postgres::Console>),
    Mariadb(Box<mariadb::Console>),
}

/// The database refused a statement, or did not answer.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(super) struct SqlError {
    pub(super) message: String,
    /// Whether the user lacks a right.
    pub(super) is_denied: bool,
}

impl Connection {
    pub(super) async fn open(engine: Engine, url: &str) -> anyhow::Result<Self> {
        Ok(match engine {
            Engine::Postgres => Self::Postgres(postgres::connect(url).await?.into()),
            Engine::Mariadb => Self::Mariadb(mariadb::connect(url).await?.into()),
        })
    }

    /// Runs one statement, and returns its rows.
    pub(super) async fn run(&mut self, statement: &str) -> Result<Vec<Vec<String>>, SqlError> {
        match self {
            Self::Postgres(console) => postgres::run(console, statement).await,
            Self::Mariadb(console) => mariadb::run(console, statement).await,
        }
    }
}

/// Checks whether a database can take part in transactions.
///
/// # Errors
///
/// What must be changed first.
pub(super) async fn check(engine: Engine, participant: &str, url: &str) -> Result<(), String> {
    let call_timeout = Duration::from_secs(5);
    match engine {
        Engine::Postgres => {
            let config = PostgresConfig {
                url: url.to_owned(),
                call_timeout,
                ..PostgresConfig::default()
            };
            triumvir_postgres::check(participant, &config).await
        }
        Engine::Mariadb => mariadb::check(url, call_timeout).await,
    }
}
