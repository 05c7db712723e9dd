//! SeaORM with PostgreSQL.

use std::error::Error;
use std::ops::Deref;

use sea_orm::{
    ConnAcquireErr, ConnectionTrait as _, DatabaseConnection, DatabaseTransaction, DbBackend,
    DbErr, RuntimeErr, Statement, TransactionTrait,
};

use crate::driver::{Cause, Driver, SET_BY_SQLX, Server, Session, async_trait, has_set_at_login};

/// SeaORM cannot close a connection, so the server does. The pool notices that when it gets the connection back.
const CLOSE: &str = "ROLLBACK; SELECT pg_terminate_backend(pg_backend_pid())";

pub struct SeaOrmSession(Option<DatabaseTransaction>);

#[async_trait]
impl Driver for DatabaseConnection {
    type Session = SeaOrmSession;

    const SERVER: Server = Server::Postgres;

    async fn begin(&self, statements: &str) -> anyhow::Result<SeaOrmSession> {
        let is_postgres = self.get_database_backend() == DbBackend::Postgres;
        anyhow::ensure!(
            is_postgres,
            "the driver for SeaORM supports only PostgreSQL"
        );
        let session = SeaOrmSession(Some(TransactionTrait::begin(self).await?));
        session
            .execute_unprepared(&format!("ROLLBACK; {statements}"))
            .await?;
        Ok(session)
    }

    fn cause(error: &(dyn Error + 'static)) -> Option<Cause> {
        if let Some(RuntimeErr::SqlxError(error)) = error.downcast_ref() {
            return <sqlx::PgPool as Driver>::cause(&**error);
        }
        matches!(
            error.downcast_ref()?,
            DbErr::ConnectionAcquire(ConnAcquireErr::Timeout)
        )
        .then_some(Cause::Lost)
    }
}

#[async_trait]
impl Session for SeaOrmSession {
    async fn execute(&mut self, statements: &str) -> anyhow::Result<()> {
        self.execute_unprepared(statements).await?;
        Ok(())
    }

    async fn query(&mut self, statement: &str) -> anyhow::Result<Option<String>> {
        let rows = self
            .query_all_raw(Statement::from_string(DbBackend::Postgres, statement))
            .await?;
        Ok(rows
            .first()
            .map(|row| row.try_get_by_index(0))
            .transpose()?)
    }

    async fn is_direct(&mut self) -> anyhow::Result<bool> {
        has_set_at_login(self, SET_BY_SQLX).await
    }

    async fn end(mut self: Box<Self>, statements: &str) -> anyhow::Result<()> {
        // SeaORM rolls back a transaction that is dropped. An inner one can outlive this one, and must not write.
        self.execute_unprepared(&format!("{statements}; BEGIN READ ONLY"))
            .await?;
        self.0 = None;
        Ok(())
    }
}

impl Drop for SeaOrmSession {
    fn drop(&mut self) {
        if let (Some(transaction), Ok(runtime)) =
            (self.0.take(), tokio::runtime::Handle::try_current())
        {
            runtime.spawn(async move {
                // The first call may only get the error of a statement that was still running.
                for _ in 0..2 {
                    let _ = transaction.execute_unprepared(CLOSE).await;
                }
            });
        }
    }
}

impl Deref for SeaOrmSession {
    type Target = DatabaseTransaction;

    fn deref(&self) -> &DatabaseTransaction {
        self.0.as_ref().expect("only `end` and `drop` take it")
    }
}
