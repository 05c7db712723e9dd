//! A transaction's work on one connection.

mod carried;
mod dialect;
mod galera;
mod local;
mod mysql;
mod nested;
mod once;
mod open;
mod postgres;
mod semi_sync;

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use triumvir_client::{Part, TxnId};

pub(crate) use self::carried::{Script, Voted};
use self::dialect::Dialect;
pub(crate) use self::dialect::hex;
pub(crate) use self::local::{Failed, LocalPool, Stage};
pub(crate) use self::once::Message;
pub(crate) use self::open::Checked;
pub(crate) use self::postgres::has_met_standby;
use crate::driver::{Cause, Classify, Session};
use crate::{Error, Isolation};

/// After this time, the connection is closed instead. A statement of the work may still be running.
const ROLLBACK_MAX: Duration = Duration::from_secs(1);
const CHECK_MAX: Duration = Duration::from_secs(2);
/// A server keeps a session that waits for its standby, even if the client has gone. So a PREPARE or COMMIT that is given up
/// keeps its place in the pool for this long, and sessions do not pile up.
pub(crate) const LINGER: Duration = Duration::from_secs(600);
const SWALLOWED: &str =
    "a statement has failed, and the work went on. To go on after an error, use `tx.savepoint`";

/// What the statements of a branch depend on.
pub(crate) struct Terms {
    pub(crate) name: Arc<str>,
    pub(crate) txn: TxnId,
    pub(crate) isolation: Option<Isolation>,
    /// PostgreSQL ends a transaction that is idle for so long. So a worker that is paused loses its locks.
    pub(crate) idle_max: Option<Duration>,
}

/// It rolls back when it is dropped.
pub(crate) struct Branch {
    pub(crate) terms: Terms,
    /// `None` once the branch has ended.
    pub(crate) session: Option<Box<dyn Session>>,
    pool: Arc<dyn Any + Send + Sync>,
    dialect: Arc<dyn Dialect>,
    pub(crate) classify: Classify,
    savepoints: usize,
    /// The error of a statement, which no rollback to a savepoint has taken back.
    failure: Option<String>,
}

impl Branch {
    fn session(&mut self) -> &mut dyn Session {
        self.session
            .as_deref_mut()
            .expect("each end consumes the branch")
    }

    /// False in MariaDB with a binary log, if the branch can be prepared.
    pub(crate) fn can_commit(&self) -> bool {
        self.dialect.can_commit()
    }

    /// Gives the branch as many savepoints as its transaction has.
    pub(crate) async fn deepen(&mut self, depth: usize) -> Result<(), Error> {
        while self.savepoints < depth {
            self.execute(&format!("SAVEPOINT triumvir_{}", self.savepoints + 1))
                .await?;
            self.savepoints += 1;
        }
        Ok(())
    }

    /// Ends the savepoint at `depth`, if the branch was used in it.
    pub(crate) async fn leave(&mut self, depth: usize, keeps_work: bool) -> Result<(), Error> {
        if self.savepoints < depth {
            return Ok(());
        }
        let mut statements = format!("RELEASE SAVEPOINT triumvir_{depth}");
        if !keeps_work {
            statements = format!("ROLLBACK TO SAVEPOINT triumvir_{depth}; {statements}");
            self.session().take_failure();
            self.failure = None;
        }
        self.savepoints = depth - 1;
        self.execute(&statements).await
    }

    pub(crate) async fn execute(&mut self, statements: &str) -> Result<(), Error> {
        self.check_failure()?;
        let done = self.session().execute(statements).await;
        // This can be the unread error of an earlier statement, which a later savepoint must not take for its own.
        self.failure = done.as_ref().err().map(ToString::to_string);
        done.map_err(|error| self.explain(error))
    }

    fn check_failure(&mut self) -> Result<(), Error> {
        self.failure = self
            .failure
            .take()
            .or_else(|| self.session().take_failure());
        match &self.failure {
            Some(error) => Err(Error::mistake(
                &self.terms.name,
                format!("{SWALLOWED}. Its error: {error}"),
            )),
            None => Ok(()),
        }
    }

    pub(crate) async fn query(&mut self, statement: &str) -> Result<Option<String>, Error> {
        let found = self.session().query(statement).await;
        found.map_err(|error| self.explain(error))
    }

    /// Fails if the work has made a mistake that the server would commit.
    pub(crate) async fn check_work(&mut self) -> Result<(), Error> {
        self.check_failure()?;
        if let Some(query) = self.dialect.mistake_query(&self.terms)
            && let Some(mistake) = self.query(query).await?
        {
            return Err(Error::mistake(&self.terms.name, mistake));
        }
        Ok(())
    }

    /// Returns the part for the commit request. With `is_prompt`, that request must follow at once.
    pub(crate) async fn prepare(mut self, is_prompt: bool) -> Result<Part, Error> {
        self.check_work().await?;
        let (statements, part) = self.dialect.prepare(&self.terms, is_prompt);
        let mut session = self.session.take().expect("each end consumes the branch");
        let prepared = match self.dialect.must_disconnect() {
            true => session.execute(&statements).await,
            false => session.end(&statements).await,
        };
        prepared.map(|()| part).map_err(|error| self.explain(error))
    }

    /// Ends the branch of work that has failed. Returns a truer error if that work has ended the transaction itself.
    pub(crate) async fn fail(mut self, cause: Option<&Cause>) -> Option<Error> {
        self.session.as_ref()?;
        let has_leaked = tokio::time::timeout(CHECK_MAX, self.has_leaked(cause)).await;
        let truer = (has_leaked == Ok(true)).then(|| Error::Leaked(self.terms.name.to_string()));
        match has_leaked.is_err() || cause.is_some_and(Cause::is_read_only) {
            // The server is busy or may be a former primary, so the pool must not get this connection back.
            true => self.session = None,
            false => self.roll_back().await,
        }
        truer
    }

    async fn has_leaked(&mut self, cause: Option<&Cause>) -> bool {
        // If the work has replaced the error, only the driver's text still has its number.
        let failure = self
            .failure
            .take()
            .or_else(|| self.session().take_failure())
            .unwrap_or_default();
        let has_had = |number: &u16| {
            cause == Some(&Cause::Number(*number)) || failure.contains(&format!(": {number} ("))
        };
        if self.dialect.drops_guard().iter().any(has_had) {
            return false;
        }

        for (check, sign) in self.dialect.leak_checks(&self.terms) {
            let Err(error) = self.session().execute(&check).await else {
                return false;
            };
            if Cause::of(&error, self.classify) == Some(sign) {
                return true;
            }
        }
        false
    }

    pub(crate) async fn roll_back(mut self) {
        self.rollback().await;
    }

    /// The outcome does not depend on it, so it has no error.
    pub(crate) async fn commit_reader(mut self) {
        self.end(self.dialect.commit_reader(&self.terms)).await;
    }

    fn rollback(&mut self) -> impl Future<Output = ()> + use<> {
        self.end(self.dialect.rollback(&self.terms))
    }

    fn end(&mut self, statements: String) -> impl Future<Output = ()> + use<> {
        let session = self.session.take();
        async move {
            if let Some(session) = session {
                // After a failure the connection is closed, which rolls back, too.
                let _ = tokio::time::timeout(ROLLBACK_MAX, session.end(&statements)).await;
            }
        }
    }

    /// Names the mistake that the error of one of our own statements stands for.
    fn explain(&self, error: anyhow::Error) -> Error {
        let name = &self.terms.name;
        let is_sign = |cause: &Cause| {
            self.dialect
                .leak_checks(&self.terms)
                .iter()
                .any(|(_, sign)| sign == cause)
        };
        let state = match Cause::of(&error, self.classify) {
            Some(Cause::State(state)) => state,
            Some(cause) if is_sign(&cause) => return Error::Leaked(name.to_string()),
            _ => return Error::Work(error),
        };
        match &*state {
            "25P02" => Error::mistake(name, SWALLOWED),
            // The guard or a savepoint is gone. The server does not tell what the session has committed since.
            "34000" | "25P01" | "3B001" => Error::Leaked(name.to_string()),
            _ => Error::Work(error),
        }
    }
}

impl Drop for Branch {
    fn drop(&mut self) {
        if self.session.is_some()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(self.rollback());
        }
    }
}
