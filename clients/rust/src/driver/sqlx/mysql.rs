//! sqlx with MariaDB and MySQL.

use std::error::Error;
use std::fmt;
use std::ops::{Deref, DerefMut};

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{TryFutureExt as _, TryStreamExt as _};
use sqlx::error::BoxDynError;
use sqlx::mysql::{
    MySqlArguments, MySqlDatabaseError, MySqlQueryResult, MySqlRow, MySqlStatement, MySqlTypeInfo,
};
use sqlx::{
    AssertSqlSafe, Describe, Either, Execute, Executor, MySql, MySqlConnection, MySqlPool,
    Row as _, SqlStr,
};

use super::Begun;
use super::ending::ends_transaction;
use crate::driver::{Cause, Driver, Server, Session, async_trait};

const ENDING: &str =
    "COMMIT, ROLLBACK, BEGIN or a change of the schema inside a local step. Remove it";

pub struct MySqlSession(MySqlWatched);

/// A connection to MariaDB or MySQL that notices when a statement fails. Pass it as `impl MySqlExecutor`.
///
/// These servers let a transaction go on after an error. With a plain connection, work that swallows one would commit
/// without that statement.
pub struct MySqlWatched {
    begun: Begun<MySql>,
    failure: Option<String>,
    refuses_commits: bool,
}

/// A query whose text was read. sqlx shows the text only by consuming the query.
struct Read {
    sql: SqlStr,
    /// sqlx reports an error here in place of sending the query.
    arguments: Result<Option<MySqlArguments>, BoxDynError>,
    is_persistent: bool,
}

impl Execute<'_, MySql> for Read {
    fn sql(self) -> SqlStr {
        self.sql
    }

    fn statement(&self) -> Option<&MySqlStatement> {
        None
    }

    fn take_arguments(&mut self) -> Result<Option<MySqlArguments>, BoxDynError> {
        std::mem::replace(&mut self.arguments, Ok(None))
    }

    fn persistent(&self) -> bool {
        self.is_persistent
    }
}

impl MySqlWatched {
    /// The plain connection, for a function that takes nothing else. That function must return each error.
    pub fn unwatched(&mut self) -> &mut MySqlConnection {
        self.begun.connection()
    }

    fn read<'q>(&self, mut query: impl Execute<'q, MySql>) -> Read {
        let (mut arguments, is_persistent) = (query.take_arguments(), query.persistent());
        let sql = query.sql();
        if self.refuses_commits && ends_transaction(sql.as_str()) {
            arguments = Err(ENDING.into());
        }
        Read {
            sql,
            arguments,
            is_persistent,
        }
    }

    fn watched(&mut self) -> (&mut MySqlConnection, impl FnMut(&sqlx::Error) + Send) {
        let failure = &mut self.failure;
        (self.begun.connection(), move |error| {
            _ = failure.get_or_insert_with(|| error.to_string())
        })
    }
}

impl<'c> Executor<'c> for &'c mut MySqlWatched {
    type Database = MySql;

    fn fetch_many<'e, 'q: 'e, E>(
        self,
        query: E,
    ) -> BoxStream<'e, sqlx::Result<Either<MySqlQueryResult, MySqlRow>>>
    where
        'c: 'e,
        E: Execute<'q, MySql> + 'q,
    {
        let (query, (connection, note)) = (self.read(query), self.watched());
        Box::pin(connection.fetch_many(query).inspect_err(note))
    }

    fn fetch_optional<'e, 'q: 'e, E>(
        self,
        query: E,
    ) -> BoxFuture<'e, sqlx::Result<Option<MySqlRow>>>
    where
        'c: 'e,
        E: Execute<'q, MySql> + 'q,
    {
        let (query, (connection, note)) = (self.read(query), self.watched());
        Box::pin(connection.fetch_optional(query).inspect_err(note))
    }

    fn prepare_with<'e>(
        self,
        sql: SqlStr,
        parameters: &'e [MySqlTypeInfo],
    ) -> BoxFuture<'e, sqlx::Result<MySqlStatement>>
    where
        'c: 'e,
    {
        let (connection, note) = self.watched();
        Box::pin(connection.prepare_with(sql, parameters).inspect_err(note))
    }

    fn describe<'e>(self, sql: SqlStr) -> BoxFuture<'e, sqlx::Result<Describe<MySql>>>
    where
        'c: 'e,
    {
        self.unwatched().describe(sql)
    }
}

impl fmt::Debug for MySqlWatched {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MySqlWatched").finish_non_exhaustive()
    }
}

#[async_trait]
impl Driver for MySqlPool {
    type Session = MySqlSession;

    const SERVER: Server = Server::MySql;

    async fn begin(&self, statements: &str) -> anyhow::Result<MySqlSession> {
        let begun = Begun::begin(self, statements).await?;
        Ok(MySqlSession(MySqlWatched {
            begun,
            failure: None,
            refuses_commits: false,
        }))
    }

    fn cause(error: &(dyn Error + 'static)) -> Option<Cause> {
        super::cause(error, |it: &MySqlDatabaseError| Cause::Number(it.number()))
    }
}

#[async_trait]
impl Session for MySqlSession {
    async fn execute(&mut self, statements: &str) -> anyhow::Result<()> {
        self.0
            .begun
            .connection()
            .execute(AssertSqlSafe(statements))
            .await?;
        Ok(())
    }

    async fn query(&mut self, statement: &str) -> anyhow::Result<Option<String>> {
        let rows = self
            .0
            .begun
            .connection()
            .fetch_all(AssertSqlSafe(statement))
            .await?;
        Ok(rows
            .first()
            .map(|row| row.try_get_unchecked(0))
            .transpose()?)
    }

    async fn end(mut self: Box<Self>, statements: &str) -> anyhow::Result<()> {
        Session::execute(&mut *self, statements).await?;
        self.0.begun.release();
        Ok(())
    }

    fn take_failure(&mut self) -> Option<String> {
        self.0.failure.take()
    }

    fn refuse_commits(&mut self) {
        self.0.refuses_commits = true;
    }
}

impl Deref for MySqlSession {
    type Target = MySqlWatched;

    fn deref(&self) -> &MySqlWatched {
        &self.0
    }
}

impl DerefMut for MySqlSession {
    fn deref_mut(&mut self) -> &mut MySqlWatched {
        &mut self.0
    }
}
