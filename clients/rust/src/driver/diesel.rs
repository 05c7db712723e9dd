//! Diesel with diesel-async, deadpool and PostgreSQL.

use std::error::Error;
use std::ops::{Deref, DerefMut};

use diesel::result::DatabaseErrorKind;
use diesel::sql_types::Text;
use diesel::{ConnectionError, OptionalExtension as _};
use diesel_async::pooled_connection::PoolError as ManagerError;
use diesel_async::pooled_connection::deadpool::{Object, Pool, PoolError};
use diesel_async::{
    AnsiTransactionManager, AsyncPgConnection, RunQueryDsl, SimpleAsyncConnection,
    TransactionManager as _,
};

use crate::driver::{Cause, Driver, Server, Session, async_trait};

pub struct DieselSession(Option<Object<AsyncPgConnection>>);

#[async_trait]
impl Driver for Pool<AsyncPgConnection> {
    type Session = DieselSession;

    const SERVER: Server = Server::Postgres;

    async fn begin(&self, statements: &str) -> anyhow::Result<DieselSession> {
        let connection = self.get().await.map_err(|error| match error {
            PoolError::Backend(ManagerError::ConnectionError(
                ConnectionError::CouldntSetupConfiguration(cause),
            )) => anyhow::Error::new(cause),
            other => other.into(),
        })?;
        let mut session = DieselSession(Some(connection));
        AnsiTransactionManager::begin_transaction_sql(&mut *session, statements).await?;
        Ok(session)
    }

    fn cause(error: &(dyn Error + 'static)) -> Option<Cause> {
        let diesel::result::Error::DatabaseError(kind, about) = error.downcast_ref()? else {
            return None;
        };
        match (about.sqlstate(), kind) {
            (Some(state), _) => Some(Cause::State(state.to_string())),
            (
                None,
                DatabaseErrorKind::ClosedConnection | DatabaseErrorKind::UnableToSendCommand,
            ) => Some(Cause::Lost),
            _ => None,
        }
    }
}

#[async_trait]
impl Session for DieselSession {
    async fn execute(&mut self, statements: &str) -> anyhow::Result<()> {
        Ok(AsyncPgConnection::batch_execute(self, statements).await?)
    }

    async fn query(&mut self, statement: &str) -> anyhow::Result<Option<String>> {
        let query = diesel::dsl::sql::<Text>(statement);
        Ok(RunQueryDsl::get_result(query, &mut **self)
            .await
            .optional()?)
    }

    async fn is_direct(&mut self) -> anyhow::Result<bool> {
        super::tokio_postgres::is_direct(self.cancel_token(), self).await
    }

    async fn end(mut self: Box<Self>, statements: &str) -> anyhow::Result<()> {
        // Diesel learns of the end only by its own ROLLBACK.
        Session::execute(&mut *self, &format!("{statements}; BEGIN")).await?;
        AnsiTransactionManager::rollback_transaction(&mut **self).await?;
        self.0 = None;
        Ok(())
    }
}

impl Drop for DieselSession {
    fn drop(&mut self) {
        drop(self.0.take().map(Object::take));
    }
}

impl Deref for DieselSession {
    type Target = AsyncPgConnection;

    fn deref(&self) -> &AsyncPgConnection {
        self.0.as_ref().expect("only `end` and `drop` take it")
    }
}

impl DerefMut for DieselSession {
    fn deref_mut(&mut self) -> &mut AsyncPgConnection {
        self.0.as_mut().expect("only `end` and `drop` take it")
    }
}
