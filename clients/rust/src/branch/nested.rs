//! Branches inside a transaction that a test rolls back. They take turns on its connection.
//!
//! One savepoint marks the end of the work that counts as committed. A commit moves it, and each branch begins by rolling back
//! to it. So a branch that fails or is dropped has nothing to send.

use std::any::Any;
use std::sync::Arc;

use tokio::sync::{Mutex, OwnedMutexGuard};
use triumvir_client::Part;

use super::dialect::Dialect;
use super::{Branch, Terms};
use crate::Error;
use crate::driver::{Session, async_trait};

pub(super) const MARK: &str = "SAVEPOINT triumvir_test";
/// In PostgreSQL, this fails if the work has swallowed an error or has ended the transaction.
const CHECK: &str = "SAVEPOINT triumvir_check; RELEASE SAVEPOINT triumvir_check";

/// The transaction of a test.
pub(super) type Outer = Arc<Mutex<Branch>>;

/// Its connection, for one turn.
struct Nested(OwnedMutexGuard<Branch>);

struct Savepoints;

impl Branch {
    pub(super) async fn inside(outer: Outer, terms: Terms) -> anyhow::Result<Self> {
        let (mut outer, begin) = (outer.lock_owned().await, Savepoints.begin(&terms));
        // The first call may only get the error of a statement that was still running.
        if outer.session().execute(&begin).await.is_err() {
            outer.session().execute(&begin).await.map_err(|error| {
                anyhow::anyhow!("{}: the test's transaction has ended: {error}", terms.name)
            })?;
        }
        outer.session().take_failure();
        Ok(Self {
            terms,
            pool: outer.pool.clone(),
            dialect: Arc::new(Savepoints),
            classify: outer.classify,
            session: Some(Box::new(Nested(outer))),
            savepoints: 0,
            failure: None,
        })
    }

    pub(crate) fn is_nested(&self) -> bool {
        self.session
            .as_deref()
            .is_some_and(|session| (session as &dyn Any).is::<Nested>())
    }

    /// Takes the place of PREPARE in a nested branch.
    pub(crate) async fn check_nested(&mut self) -> Result<(), Error> {
        self.execute(CHECK).await
    }

    /// Takes the place of the adapter's commit.
    pub(crate) async fn keep_nested(mut self) -> Result<(), Error> {
        self.execute(&format!("RELEASE {MARK}; {MARK}")).await
    }

    /// The session that the driver has made.
    pub(crate) fn driver_session(&self) -> Option<&dyn Any> {
        let session: &dyn Any = self.session.as_deref()?;
        match session.downcast_ref() {
            Some(Nested(outer)) => outer.driver_session(),
            None => Some(session),
        }
    }

    pub(crate) fn driver_session_mut(&mut self) -> Option<&mut dyn Any> {
        let session: &mut dyn Any = self.session.as_deref_mut()?;
        match session.is::<Nested>() {
            true => session.downcast_mut::<Nested>()?.0.driver_session_mut(),
            false => Some(session),
        }
    }
}

#[async_trait]
impl Session for Nested {
    async fn execute(&mut self, statements: &str) -> anyhow::Result<()> {
        self.0.session().execute(statements).await
    }

    async fn query(&mut self, statement: &str) -> anyhow::Result<Option<String>> {
        self.0.session().query(statement).await
    }

    async fn end(self: Box<Self>, _: &str) -> anyhow::Result<()> {
        Ok(())
    }

    fn take_failure(&mut self) -> Option<String> {
        self.0.session().take_failure()
    }
}

impl Dialect for Savepoints {
    fn begin(&self, _: &Terms) -> String {
        format!("ROLLBACK TO {MARK}")
    }

    fn prepare(&self, _: &Terms, _: bool) -> (String, Part) {
        unreachable!("a nested branch is only checked")
    }

    fn commit(&self, _: &Terms, last: &str) -> String {
        format!("{CHECK}; {last}; RELEASE {MARK}; {MARK}")
    }

    fn rollback(&self, _: &Terms) -> String {
        String::new()
    }
}
