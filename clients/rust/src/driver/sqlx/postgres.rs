//! sqlx with PostgreSQL.

use std::error::Error;
use std::ops::{Deref, DerefMut};

use sqlx::postgres::PgDatabaseError;
use sqlx::{AssertSqlSafe, Executor as _, PgConnection, PgPool, Postgres, Row as _};

use super::Begun;
use crate::driver::{Cause, Driver, SET_BY_SQLX, Server, Session, async_trait, has_set_at_login};

pub struct PgSession(Begun<Postgres>);

#[async_trait]
impl Driver for PgPool {
    type Session = PgSession;

    const SERVER: Server = Server::Postgres;

    async fn begin(&self, statements: &str) -> anyhow::Result<PgSession> {
        Ok(PgSession(Begun::begin(self, statements).await?))
    }

    fn cause(error: &(dyn Error + 'static)) -> Option<Cause> {
        super::cause(error, |it: &PgDatabaseError| {
            Cause::postgres(it.code(), it.routine())
        })
    }
}

#[async_trait]
impl Session for PgSession {
    async fn execute(&mut self, statements: &str) -> anyhow::Result<()> {
        self.0
            .connection()
            .execute(AssertSqlSafe(statements))
            .await?;
        Ok(())
    }

    async fn query(&mut self, statement: &str) -> anyhow::Result<Option<String>> {
        let rows = self
            .0
            .connection()
            .fetch_all(AssertSqlSafe(statement))
            .await?;
        Ok(rows
            .first()
            .map(|row| row.try_get_unchecked(0))
            .transpose()?)
    }

    async fn is_direct(&mut self) -> anyhow::Result<bool> {
        has_set_at_login(self, SET_BY_SQLX).await
    }

    async fn end(mut self: Box<Self>, statements: &str) -> anyhow::Result<()> {
        // Without a transaction, the ROLLBACK of sqlx would log a warning.
        Session::execute(&mut *self, &format!("{statements}; BEGIN")).await?;
        self.0.release();
        Ok(())
    }
}

impl Deref for PgSession {
    type Target = PgConnection;

    fn deref(&self) -> &PgConnection {
        self.0.borrow_transaction()
    }
}

impl DerefMut for PgSession {
    fn deref_mut(&mut self) -> &mut PgConnection {
        self.0.connection()
    }
}
