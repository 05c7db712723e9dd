//! Begins a branch, but only in the participant's database. Work in any other would stay prepared for ever.

use std::sync::Arc;

use triumvir_client::TxnId;

use super::dialect::Dialect;
use super::mysql::MySql;
use super::postgres::Postgres;
use super::{Branch, Terms};
use crate::cluster::{Cluster, Identity};
use crate::driver::{Cause, Driver, Server, Session as _};
use crate::{Database, Error, lock};

/// A pool leads to the database with this identity.
pub(crate) struct Checked {
    identity: Arc<Identity>,
    dialect: Arc<dyn Dialect>,
}

impl Branch {
    /// Checks that work for `database` belongs on this connection. Another pool can have another server, user or schema.
    pub(crate) fn check_serves<D>(&self, database: &Database<D>) -> Result<(), Error> {
        let mistake = if !std::ptr::addr_eq(Arc::as_ptr(&self.pool), Arc::as_ptr(&database.pool)) {
            "the transaction uses another `Database` of this name. Make one, and clone it"
        } else if database.isolation.is_some() && database.isolation != self.terms.isolation {
            "only the first `tx.at` can set the isolation level, or the declaration of a local step"
        } else {
            return Ok(());
        };
        Err(Error::mistake(&database.name, mistake))
    }

    pub(crate) async fn open<D: Driver>(
        cluster: &Cluster,
        database: &Database<D>,
        txn: TxnId,
    ) -> Result<Self, Error> {
        let name = &database.name;
        let terms = Terms {
            name: name.clone(),
            txn,
            isolation: database.isolation,
            idle_max: None,
        };
        let local = &database.markers.pool;
        if local.has_outer() {
            return local.begin(terms).await.map_err(Error::Work);
        }
        let identity = cluster.identity(name).await?;
        let known = lock(&database.checked).clone();
        let checked = match known.filter(|known| known.identity == identity) {
            Some(checked) => checked,
            None => check(cluster, database).await?,
        };
        let session = database.pool.begin(&checked.dialect.begin(&terms)).await;
        let session = session.map_err(|error| match Cause::of(&error, D::cause) {
            Some(cause) if cause.is_wrong_value() || cause.is("25P02", &[]) => {
                *lock(&database.checked) = None;
                Error::Conflict(format!(
                    "{name}: the server has changed, or the connection had an open transaction"
                ))
            }
            _ => Error::Work(error),
        })?;
        Ok(Self {
            terms,
            session: Some(Box::new(session)),
            pool: database.pool.clone(),
            dialect: checked.dialect.clone(),
            classify: D::cause,
            savepoints: 0,
            failure: None,
        })
    }
}

async fn check<D: Driver>(
    cluster: &Cluster,
    database: &Database<D>,
) -> Result<Arc<Checked>, Error> {
    let name = &database.name;
    // The database may have moved since the last answer.
    let identity = cluster.ask_identity(name).await?;
    if identity.server != D::SERVER {
        return Err(Error::mistake(
            name,
            "its pool is for another kind of server",
        ));
    }
    let (found, dialect) = ask(&*database.pool, &identity).await.map_err(Error::Work)?;
    if found != identity.value {
        let rights = match D::SERVER {
            Server::Postgres => "",
            Server::MySql => ", and that its user may insert into triumvir_branch",
        };
        let expected = &identity.value;
        let text = format!(
            "its pool leads to {found}, but the cluster to {expected}. Check the pool's URL{rights}"
        );
        return Err(Error::mistake(name, text));
    }
    let checked = Arc::new(Checked { identity, dialect });
    *lock(&database.checked) = Some(checked.clone());
    Ok(checked)
}

async fn ask<D: Driver>(
    pool: &D,
    identity: &Identity,
) -> anyhow::Result<(String, Arc<dyn Dialect>)> {
    let mut session = Box::new(pool.begin("START TRANSACTION").await?);
    let query = format!("SELECT COALESCE(({}), 'no database')", identity.query);
    let found = session.query(&query).await?.unwrap_or_default();
    let dialect: Arc<dyn Dialect> = match D::SERVER {
        Server::Postgres => Arc::new(Postgres::ask(&mut *session).await?),
        Server::MySql => Arc::new(MySql::ask(&mut *session, identity).await?),
    };
    // A connection to the former place of a database that has moved must not stay in the pool.
    if found == identity.value {
        session.end("ROLLBACK").await?;
    }
    Ok((found, dialect))
}
