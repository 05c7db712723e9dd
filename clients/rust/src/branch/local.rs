//! Branches that commit without the cluster. They have the same guards as all others.

use std::any::Any;
use std::sync::{Arc, Mutex, OnceLock};

use tokio::time::{Instant, timeout};

use super::dialect::Dialect;
use super::galera::{Galera, NO_XA};
use super::mysql::MySql;
use super::nested::Outer;
use super::postgres::Postgres;
use super::semi_sync::{SemiSync, Status};
use super::{Branch, Checked, LINGER, Terms};
use crate::driver::{Cause, Classify, Driver, Server, Session, async_trait};
use crate::{Error, lock};

/// A [`Driver`] without its type.
#[async_trait]
trait AnyDriver: Any + Send + Sync {
    async fn session(&self, statements: &str) -> anyhow::Result<Box<dyn Session>>;
}

#[async_trait]
impl<D: Driver> AnyDriver for D {
    async fn session(&self, statements: &str) -> anyhow::Result<Box<dyn Session>> {
        Ok(Box::new(self.begin(statements).await?))
    }
}

/// A commit that is not clean.
pub(crate) struct Failed {
    pub(crate) stage: Stage,
    pub(crate) error: Error,
}

/// How far such a commit has come.
#[derive(Clone, Copy)]
pub(crate) enum Stage {
    Unsent,
    /// The error is that of the message with the COMMIT.
    Sent,
    /// The error says nothing about the commit.
    Unconfirmed,
}

impl Stage {
    pub(crate) fn failed(self, error: Error) -> Failed {
        Failed { stage: self, error }
    }
}

impl From<Failed> for Error {
    fn from(failed: Failed) -> Self {
        failed.error
    }
}

/// A pool for local steps and one-phase commits. The cluster need not know its database.
pub(crate) struct LocalPool {
    pub(crate) server: Server,
    pool: Arc<dyn AnyDriver>,
    classify: Classify,
    dialect: Mutex<Option<Arc<dyn Dialect>>>,
    /// What [`Self::identify`] has last found.
    pub(super) checked: Mutex<Option<Arc<Checked>>>,
    /// When [`Self::compare`] has last succeeded.
    pub(super) compared: Mutex<Option<Instant>>,
    semi_sync: SemiSync,
    /// If this is set, all branches run inside it.
    outer: OnceLock<Outer>,
}

impl LocalPool {
    pub(crate) fn new<D: Driver>(pool: Arc<D>) -> Self {
        Self {
            server: D::SERVER,
            pool,
            classify: D::cause,
            dialect: Mutex::default(),
            checked: Mutex::default(),
            compared: Mutex::default(),
            semi_sync: SemiSync::default(),
            outer: OnceLock::new(),
        }
    }

    pub(crate) fn cause(&self, error: &Error) -> Option<Cause> {
        match error {
            Error::Work(error) => Cause::of(error, self.classify),
            _ => None,
        }
    }

    /// A transaction without guards.
    pub(crate) async fn plain(&self) -> anyhow::Result<Box<dyn Session>> {
        self.pool.session("START TRANSACTION").await
    }

    /// Begins the transaction of a test. It has the guards of a local step, and rolls back when it is dropped.
    #[cfg(feature = "testing")]
    pub(crate) async fn begin_outer(&self, name: &str) -> anyhow::Result<()> {
        let terms = Terms {
            name: name.into(),
            txn: triumvir_client::draw_txn(),
            isolation: None,
            idle_max: None,
        };
        let mut branch = self.begin(terms).await?;
        branch.execute(super::nested::MARK).await?;
        self.outer.get_or_init(|| Outer::new(branch.into()));
        Ok(())
    }

    pub(crate) fn has_outer(&self) -> bool {
        self.outer.get().is_some()
    }

    pub(crate) async fn begin(&self, terms: Terms) -> anyhow::Result<Branch> {
        self.begin_as(terms, |dialect| dialect).await
    }

    /// `choose` gets the pool's dialect, and returns that of the branch.
    async fn begin_as(
        &self,
        terms: Terms,
        choose: fn(Arc<dyn Dialect>) -> Arc<dyn Dialect>,
    ) -> anyhow::Result<Branch> {
        if let Some(outer) = self.outer.get() {
            return Branch::inside(outer.clone(), terms).await;
        }
        let known = lock(&self.dialect).clone();
        let mut dialect = choose(match known {
            Some(dialect) => dialect,
            None => self.ask_dialect().await?,
        });
        let needs_other = |cause: Cause| cause.is_wrong_value() || cause == NO_XA;
        let mut session = match self.pool.session(&dialect.begin(&terms)).await {
            Err(error) if Cause::of(&error, self.classify).is_some_and(needs_other) => {
                dialect = choose(match self.server {
                    // The server has changed, or the connection had an open transaction.
                    Server::Postgres => self.ask_dialect().await?,
                    // The error has closed the connection, so the pool keeps this dialect, which is safe on any server.
                    Server::MySql => lock(&self.dialect).insert(Arc::new(Galera)).clone(),
                });
                self.pool.session(&dialect.begin(&terms)).await?
            }
            session => session?,
        };
        if !dialect.can_prepare() {
            session.refuse_commits();
        }
        Ok(Branch {
            terms,
            session: Some(session),
            pool: self.pool.clone(),
            dialect,
            classify: self.classify,
            savepoints: 0,
            failure: None,
        })
    }

    /// Begins a branch that may still have to be prepared.
    pub(crate) async fn begin_unchecked(&self, terms: Terms) -> Result<Branch, Error> {
        let name = terms.name.clone();
        let begun = self.begin_as(terms, |dialect| match dialect.can_prepare() {
            true => dialect,
            false => Arc::new(MySql::default()),
        });
        let no_xa = "this server has no XA transactions, so only local steps work there";
        begun
            .await
            .map_err(|error| match Cause::of(&error, self.classify) {
                Some(cause) if cause.is_wrong_start() => Error::wrong_start(&name),
                Some(cause) if cause == NO_XA => Error::mistake(&name, no_xa),
                _ => Error::Work(error),
            })
    }

    async fn ask_dialect(&self) -> anyhow::Result<Arc<dyn Dialect>> {
        let dialect: Arc<dyn Dialect> = match self.server {
            Server::MySql => Arc::new(MySql::without_binary_log()),
            Server::Postgres => {
                let mut session = self.plain().await?;
                let dialect = Postgres::ask(&mut *session).await?;
                session.end("ROLLBACK").await?;
                Arc::new(dialect)
            }
        };
        *lock(&self.dialect) = Some(dialect.clone());
        Ok(dialect)
    }

    /// Sends the `last` statements, and commits. It fails unless that commit is clean, so it can fail although it has committed.
    pub(crate) async fn commit(
        self: &Arc<Self>,
        branch: Branch,
        last: String,
    ) -> Result<(), Failed> {
        let (pool, name) = (self.clone(), branch.terms.name.clone());
        let commit = async move { pool.finish(branch, &last).await };
        match tokio::spawn(timeout(LINGER, commit)).await {
            Ok(Ok(ended)) => ended,
            _ => Err(Stage::Unconfirmed.failed(Error::Work(anyhow::anyhow!(
                "{name} has not answered COMMIT"
            )))),
        }
    }

    async fn finish(&self, mut branch: Branch, last: &str) -> Result<(), Failed> {
        let mut stage = Stage::Unsent;
        let committed = async {
            branch.check_work().await?;
            let before = self.status(&mut branch).await?;
            stage = Stage::Sent;
            branch
                .execute(&branch.dialect.commit(&branch.terms, last))
                .await?;
            stage = Stage::Unconfirmed;
            Ok(self.status(&mut branch).await?.follows(&before))
        };
        let committed: Result<_, Error> = committed.await;
        let is_clean = match committed {
            Ok(is_clean) => is_clean,
            // A failed statement may hide that the work has ended its transaction before.
            Err(error @ Error::NotPrepared(_)) => {
                return Err(stage.failed(branch.fail(None).await.unwrap_or(error)));
            }
            Err(error) => {
                // This closes the connection, which may lead to a former primary.
                branch.session = None;
                return Err(stage.failed(error));
            }
        };
        let nothing = match self.server {
            Server::Postgres => "SELECT 1",
            // Without autocommit, even the query for the status can begin a transaction.
            Server::MySql => "ROLLBACK AND NO CHAIN",
        };
        if let Some(session) = branch.session.take() {
            // After a failure, the connection is closed.
            let _ = session.end(nothing).await;
        }
        let name = &branch.terms.name;
        is_clean.then_some(()).ok_or_else(|| {
            stage.failed(Error::Work(anyhow::anyhow!(
                "{name}: the standby server may lack a commit"
            )))
        })
    }

    async fn status(&self, branch: &mut Branch) -> Result<Status, Error> {
        match self.server {
            Server::MySql => self.semi_sync.ask(branch).await,
            // Its commit fails if there is a synchronous standby.
            Server::Postgres => Ok(Status::Off),
        }
    }
}
