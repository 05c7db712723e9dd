//! Finds and creates the tables of markers: `triumvir_step` for local steps, and `triumvir_commit` for one-phase commits.
//! docs/internals/local-steps.md explains their statements.

mod marker;
mod steps;
mod table;
mod template;

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use anyhow::Context as _;
use tokio::time::Instant;
use triumvir_wire::v1;

pub(crate) use self::marker::Marker;
pub(crate) use self::steps::StepTable;
pub(crate) use self::table::Table;
use crate::branch::LocalPool;
use crate::driver::Server;
use crate::lock;

/// What the users of one table in one database share.
pub(crate) struct Markers {
    pub(crate) database: Arc<str>,
    /// What the table is for, in the words of an error.
    purpose: &'static str,
    pub(crate) pool: Arc<LocalPool>,
    /// The table's full name. It is looked up once, because the work may change the search path or the current database.
    table: Mutex<Option<Arc<str>>>,
    /// For each kind of saga, when a sweep has last begun a batch.
    swept: Mutex<HashMap<String, Instant>>,
}

impl Markers {
    pub(crate) fn new(database: &str, purpose: &'static str, pool: Arc<LocalPool>) -> Self {
        Self {
            database: database.into(),
            purpose,
            pool,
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
        match self.look_up(sql).await? {
            Some(name) => Ok(name),
            None => Ok(self.remember(self.create(sql).await?)),
        }
    }

    /// The same, but it creates nothing.
    pub(crate) async fn look_up(
        &self,
        sql: &v1::MarkerStatements,
    ) -> anyhow::Result<Option<Arc<str>>> {
        if let Some(known) = lock(&self.table).clone() {
            return Ok(Some(known));
        }
        Ok(self.find(sql).await?.map(|name| self.remember(name)))
    }

    fn remember(&self, name: String) -> Arc<str> {
        lock(&self.table).get_or_insert(name.into()).clone()
    }

    pub(crate) fn forget(&self) {
        *lock(&self.table) = None;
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
            "{}: the table for {} is missing ({why}). Create it, and grant SELECT, INSERT and DELETE on it: {create}",
            self.database,
            self.purpose
        )
    }
}
