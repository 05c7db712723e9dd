//! Begins a branch, and checks that it is in the participant's database. Work in any other would stay prepared for ever.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout};
use triumvir_client::TxnId;

use super::dialect::Dialect;
use super::mysql::MySql;
use super::postgres::Postgres;
use super::{Branch, LocalPool, Terms};
use crate::cluster::{Cluster, Identity};
use crate::driver::{Cause, Driver, Server, Session};
use crate::{Database, Error, lock};

/// For so long, local steps rely on a comparison of their pool with the cluster's database.
const COMPARED_FOR: Duration = Duration::from_secs(10);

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
        checks_later: bool,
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
        if checks_later {
            return database.commits.open(terms).await;
        }
        let identity = cluster.identity(name).await?;
        let known = lock(&database.checked).clone();
        let checked = match known.filter(|known| known.identity == identity) {
            Some(checked) => checked,
            None => check(cluster, database).await?,
        };
        let session = database.pool.begin(&checked.dialect.begin(&terms)).await;
        let session = session.map_err(|error| match Cause::of(&error, D::cause) {
            Some(cause) if cause.is_wrong_start() => {
                *lock(&database.checked) = None;
                Error::wrong_start(name)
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

impl LocalPool {
    /// Fails if the cluster asks for a comparison with its database of this `name`, and the pool leads to another one.
    pub(crate) async fn compare(&self, cluster: &Cluster, name: &str) -> Result<(), Error> {
        if self.has_outer() || lock(&self.compared).is_some_and(|at| at.elapsed() < COMPARED_FOR) {
            return Ok(());
        }
        // The call fails for an unknown name, and while the adapter is down.
        let said = cluster.begin(vec![name.to_owned()]).await.ok();
        let said = said.and_then(|(_, mut all)| all.pop()).unwrap_or_default();
        let server = match &*said.kind {
            _ if said.identity_local.is_empty() => None,
            "postgres" => Some(Server::Postgres),
            "mariadb" => Some(Server::MySql),
            _ => None,
        };
        if let Some(server) = server {
            let (query, value) = (said.identity_query, said.identity);
            let identity = Identity {
                server,
                query,
                value,
            };
            check_server(name, &identity, self.server)?;
            let mut session = self.plain().await.map_err(Error::Work)?;
            let found = find(&mut *session, &identity).await.map_err(Error::Work)?;
            if found != identity.value && found != said.identity_local {
                let expected = &identity.value;
                let text = format!(
                    "{name}: its pool leads to {found}, but the cluster to {expected}. Check the pool's URL"
                );
                // Another worker may have the right one, so this is an ordinary failure.
                return Err(Error::Work(anyhow::Error::msg(text)));
            }
            session.end("ROLLBACK").await.map_err(Error::Work)?;
        }
        *lock(&self.compared) = Some(Instant::now());
        Ok(())
    }

    /// Makes the check that [`Branch::open`] has left for later, on the branch's own connection.
    pub(crate) async fn identify(
        &self,
        cluster: &Cluster,
        branch: &mut Branch,
    ) -> Result<(), Error> {
        let name = branch.terms.name.clone();
        branch.check_failure()?;
        let identity = cluster.identity(&name).await?;
        let known = lock(&self.checked).clone();
        // The first statements of a dialect for PostgreSQL assert its place. One for MySQL is replaced below.
        if known
            .is_some_and(|it| it.identity == identity && Arc::ptr_eq(&it.dialect, &branch.dialect))
        {
            return Ok(());
        }
        check_server(&name, &identity, self.server)?;
        let asked = async {
            let found = find(branch.session(), &identity).await?;
            if self.server == Server::MySql {
                let dialect = MySql::ask(branch.session(), &identity).await?;
                branch.dialect = Arc::new(dialect);
            }
            anyhow::Ok(found)
        };
        let found = timeout(cluster.patience, asked).await;
        let found = found.map_err(|_| Error::silent(&name))?;
        let found = found.map_err(|error| branch.explain(error))?;
        if found != identity.value {
            // A connection to the former place of a database that has moved must not stay in the pool.
            branch.session = None;
            return Err(match cluster.ask_identity(&name).await? == identity {
                true => wrong_database(&name, &found, &identity),
                false => Error::Conflict(format!("{name}: the database has moved")),
            });
        }
        let dialect = branch.dialect.clone();
        *lock(&self.checked) = Some(Arc::new(Checked { identity, dialect }));
        Ok(())
    }
}

async fn check<D: Driver>(
    cluster: &Cluster,
    database: &Database<D>,
) -> Result<Arc<Checked>, Error> {
    let name = &database.name;
    // The database may have moved since the last answer.
    let identity = cluster.ask_identity(name).await?;
    check_server(name, &identity, D::SERVER)?;
    let (found, dialect) = ask(&*database.pool, &identity).await.map_err(Error::Work)?;
    if found != identity.value {
        return Err(wrong_database(name, &found, &identity));
    }
    let checked = Arc::new(Checked { identity, dialect });
    *lock(&database.checked) = Some(checked.clone());
    Ok(checked)
}

fn check_server(name: &str, identity: &Identity, server: Server) -> Result<(), Error> {
    let mistake = || Error::mistake(name, "its pool is for another kind of server");
    (identity.server == server)
        .then_some(())
        .ok_or_else(mistake)
}

fn wrong_database(name: &str, found: &str, identity: &Identity) -> Error {
    let rights = match identity.server {
        Server::Postgres => "",
        Server::MySql => ", and that its user may insert into triumvir_branch",
    };
    let expected = &identity.value;
    let text = format!(
        "its pool leads to {found}, but the cluster to {expected}. Check the pool's URL{rights}"
    );
    Error::mistake(name, text)
}

/// The identity of the session's database.
async fn find(session: &mut dyn Session, identity: &Identity) -> anyhow::Result<String> {
    let query = format!("SELECT COALESCE(({}), 'no database')", identity.query);
    Ok(session.query(&query).await?.unwrap_or_default())
}

async fn ask<D: Driver>(
    pool: &D,
    identity: &Identity,
) -> anyhow::Result<(String, Arc<dyn Dialect>)> {
    let mut session = Box::new(pool.begin("START TRANSACTION").await?);
    let found = find(&mut *session, identity).await?;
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
