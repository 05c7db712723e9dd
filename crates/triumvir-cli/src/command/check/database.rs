//! Asks the adapter of a database, and the relay of its outbox, what they would miss.

use std::time::Duration;

use triumvir_adapter::database::{Dialect, Queries, TextRow};
use triumvir_adapter::needs::{Lack, Needs};
use triumvir_outbox::sql::SqlTable;

use super::within;
use crate::command::participant::reload::Recipe;

/// The limit for one login or statement, if the participant's own is higher.
const CALL_MAX: Duration = Duration::from_secs(10);
/// The limit for all of them.
const DATABASE_MAX: Duration = Duration::from_secs(30);

pub(super) async fn lacks(recipe: Recipe) -> Vec<Lack> {
    let ask = async move || match recipe.url.split_once("://") {
        Some(("postgres" | "postgresql", _)) => ask::<Postgres>(&recipe).await,
        #[cfg(feature = "mariadb")]
        Some(("mysql" | "mariadb", _)) => ask::<Mariadb>(&recipe).await,
        #[cfg(not(feature = "mariadb"))]
        Some(("mysql" | "mariadb", _)) => {
            vec![Lack::new(crate::command::participant::mariadb::HELP)]
        }
        _ => vec![Lack::new(
            "the URL of the journal must begin with postgres:// or mysql://",
        )],
    };
    within(DATABASE_MAX, ask)
        .await
        .unwrap_or_else(|why| vec![Lack::new(why)])
}

async fn ask<S: Session>(recipe: &Recipe) -> Vec<Lack> {
    let needs = Needs {
        participant: &recipe.around.settings.participant.name,
        url: &recipe.url,
        timeout: recipe.call_timeout.min(CALL_MAX),
        has_work: recipe.has_work,
        outbox: (!recipe.around.outbox.is_empty()).then_some(SqlTable::<S>::NEEDED),
    };
    let relay = async {
        needs.outbox?;
        Some(
            SqlTable::new(S::open(needs).await?, recipe.around.outbox.keep)
                .lacks()
                .await,
        )
    };
    let (adapter, relay) = tokio::join!(S::lacks(needs), relay);
    [adapter, relay.unwrap_or_default()].concat()
}

/// A session for the relay's queries. A missing login, table or right is no error here, because [`Self::lacks`] has it.
trait Session: Queries + Sized {
    async fn open(needs: Needs<'_>) -> Option<Self>;

    /// What the adapter of this kind of database would miss.
    async fn lacks(needs: Needs<'_>) -> Vec<Lack>;
}

struct Postgres(triumvir_postgres::Console);

impl Session for Postgres {
    async fn open(needs: Needs<'_>) -> Option<Self> {
        triumvir_postgres::Console::connect(needs.url, needs.timeout)
            .await
            .ok()
            .map(Self)
    }

    async fn lacks(needs: Needs<'_>) -> Vec<Lack> {
        triumvir_postgres::lacks(needs).await
    }
}

impl Queries for Postgres {
    const DIALECT: Dialect = Dialect::Postgres;

    async fn query(&self, text: &str) -> Result<Vec<TextRow>, String> {
        use triumvir_postgres::{DatabaseError, is_denied};
        const NO_TABLE: &str = "42P01";
        match self.0.rows(text).await {
            Err(DatabaseError::Refused { code, .. }) if code.code() == NO_TABLE => Ok(Vec::new()),
            Err(error) if is_denied(&error) => Ok(Vec::new()),
            rows => rows.map(bytes).map_err(|error| error.to_string()),
        }
    }
}

#[cfg(feature = "mariadb")]
struct Mariadb(tokio::sync::Mutex<triumvir_mariadb::Console>);

#[cfg(feature = "mariadb")]
impl Session for Mariadb {
    async fn open(needs: Needs<'_>) -> Option<Self> {
        let console = triumvir_mariadb::Console::connect(needs.url, needs.timeout).await;
        Some(Self(console.ok()?.into()))
    }

    async fn lacks(needs: Needs<'_>) -> Vec<Lack> {
        triumvir_mariadb::lacks(needs).await
    }
}

#[cfg(feature = "mariadb")]
impl Queries for Mariadb {
    const DIALECT: Dialect = Dialect::Mysql;

    async fn query(&self, text: &str) -> Result<Vec<TextRow>, String> {
        const NO_TABLE: u16 = 1146;
        match self.0.lock().await.rows(text).await {
            Err(error) if error.is(&NO_TABLE) || triumvir_mariadb::is_denied(&error) => {
                Ok(Vec::new())
            }
            rows => rows.map(bytes).map_err(|error| error.to_string()),
        }
    }
}

fn bytes(rows: Vec<Vec<String>>) -> Vec<TextRow> {
    let row = |row: Vec<String>| {
        row.into_iter()
            .map(|value| Some(value.into_bytes()))
            .collect()
    };
    rows.into_iter().map(row).collect()
}
