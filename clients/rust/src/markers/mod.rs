//! The table `triumvir_step`, whose statements come from the cluster. docs/internals/local-steps.md explains them.

mod marker;
mod table;
mod template;

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use anyhow::Context as _;
use tokio::time::Instant;
use triumvir_wire::v1;

pub(crate) use self::marker::Marker;
pub(crate) use self::table::Table;
use crate::branch::LocalPool;
use crate::driver::{Driver, Server};
use crate::lock;

/// What the local steps in one database share.
pub(crate) struct Markers {
    database: Arc<str>,
    pub(crate) pool: Arc<LocalPool>,
    /// The table's full name. It is looked up once, because a step may change the search path or the current database.
    table: Mutex<Option<Arc<str>>>,
    /// For each kind of saga, when a sweep has last begun a batch.
    swept: Mutex<HashMap<String, Instant>>,
}

impl Markers {
    pub(crate) fn new<D: Driver>(database: &str, pool: Arc<D>) -> Self {
        Self {
            database: database.into(),
            pool: LocalPool::new(pool).into(),
            table: Mutex::default(),
            swept: Mutex::default(),
        }
    }

    pub(crate) fn statements(
        &self,
        all: &v1::MarkersResponse,
    ) -> anyhow::Result<v1::MarkerStatements> {
        let own = match self.pool.server {
            Server::Postgres => &all.postgres,
            Server::MySql => &all.mariadb,
        };
        own.clone()
            .context("the cluster has no statements for this server")
    }

    /// Returns the table's full name. It creates the table if that is missing.
    pub(crate) async fn locate(&self, sql: &v1::MarkerStatements) -> anyhow::Result<Arc<str>> {
        if let Some(known) = lock(&self.table).clone() {
            return Ok(known);
        }
        let name = match self.find(sql).await? {
            Some(name) => name,
            None => self.create(sql).await?,
        };
        Ok(lock(&self.table).get_or_insert(name.into()).clone())
    }

    async fn find(&self, sql: &v1::MarkerStatements) -> anyhow::Result<Option<String>> {
        let mut session = self.pool.plain().await?;
        let name = session.query(&sql.find).await?;
        session.end("ROLLBACK AND NO CHAIN").await?;
        name.as_deref().map(template::unhex).transpose()
    }

    async fn create(&self, sql: &v1::MarkerStatements) -> anyhow::Result<String> {
        let (create, session) = (sql.create.join("; "), self.pool.plain().await?);
        let created = session.end(&format!("{create}; COMMIT AND NO CHAIN")).await;
        // That can fail because another worker does the same.
        if let Some(name) = self.find(sql).await? {
            return Ok(name);
        }
        let why = created
            .err()
            .map_or("it cannot be seen".to_owned(), |error| format!("{error:#}"));
        anyhow::bail!(
            "{}: the table for local steps is missing ({why}). Create it, and grant SELECT, INSERT and DELETE on it: {create}",
            self.database
        )
    }
}
