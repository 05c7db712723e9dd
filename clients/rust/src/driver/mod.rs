//! What this crate needs of a database library. A driver only sends texts: it knows no statement of the protocol.
//!
//! | Feature | The pool | What the work gets |
//! |---|---|---|
//! | `sqlx-postgres` | `sqlx::PgPool` | `&mut PgConnection` |
//! | `sqlx-mysql` | `sqlx::MySqlPool` | `&mut MySqlWatched`, which is a `MySqlExecutor` |
//! | `deadpool-postgres` | `deadpool_postgres::Pool` | `&deadpool_postgres::Client` |
//! | `sea-orm` | `sea_orm::DatabaseConnection` for PostgreSQL | `&DatabaseTransaction` |
//! | `diesel-async` | Its deadpool `Pool<AsyncPgConnection>` | `&mut AsyncPgConnection` |

mod cause;
#[cfg(feature = "deadpool-postgres")]
mod deadpool;
#[cfg(feature = "diesel-async")]
mod diesel;
#[cfg(feature = "sea-orm")]
mod sea_orm;
#[cfg(any(feature = "sqlx-postgres", feature = "sqlx-mysql"))]
mod sqlx;
#[cfg(any(feature = "deadpool-postgres", feature = "diesel-async"))]
mod tokio_postgres;

use std::any::Any;
use std::error::Error;
use std::ops::Deref;

pub use async_trait::async_trait;

pub use self::cause::Cause;
pub(crate) use self::cause::Classify;
#[cfg(feature = "sqlx-mysql")]
pub use self::sqlx::mysql::MySqlWatched;

/// A kind of database server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Server {
    /// PostgreSQL.
    Postgres,
    /// MariaDB or MySQL.
    MySql,
}

/// A pool of connections.
#[async_trait]
pub trait Driver: Send + Sync + 'static {
    /// The work gets what this dereferences to. It must not be able to outlive that borrow.
    type Session: Session + Deref;

    /// The server that the library talks to.
    const SERVER: Server;

    /// Takes a connection, and sends `statements` in one message, in place of BEGIN. If the library has transactions of
    /// its own, it must know that one is open, so that the next one is a savepoint.
    ///
    /// If this fails or its future is dropped, the connection must be closed.
    async fn begin(&self, statements: &str) -> anyhow::Result<Self::Session>;

    /// What `error` means, if it is one of this library. The caller also asks about its sources.
    fn cause(error: &(dyn Error + 'static)) -> Option<Cause>;
}

/// A connection inside a transaction. **Dropping it must close the connection.** Only [`Session::end`] returns it to its
/// pool.
#[async_trait]
pub trait Session: Any + Send {
    /// Sends `statements` in one message. They have no parameters.
    async fn execute(&mut self, statements: &str) -> anyhow::Result<()>;

    /// Sends one statement that returns a text, or no row.
    async fn query(&mut self, statement: &str) -> anyhow::Result<Option<String>>;

    /// Sends `statements`, which end the transaction. If they succeed, returns the connection to its pool.
    async fn end(self: Box<Self>, statements: &str) -> anyhow::Result<()>;

    /// For PostgreSQL: whether the server has begun its session for this connection, and not for a pooler. Only then may the
    /// crate change the session's settings.
    ///
    /// If the library shows the process id that it has got at its login, compare that with `pg_backend_pid()`. The default
    /// is wrong behind a PgBouncer that has `client_encoding` in its line for the database.
    async fn is_direct(&mut self) -> anyhow::Result<bool> {
        has_set_at_login(self, "client_encoding").await
    }

    /// The first error of the work's statements since the last call. A driver for MariaDB and MySQL must implement
    /// this, because those servers let a transaction go on after an error.
    fn take_failure(&mut self) -> Option<String> {
        None
    }

    /// For MariaDB: this transaction has no XA, so the server would obey a COMMIT or a change of the schema. A driver that
    /// sees the work's statements should refuse those from now on.
    fn refuse_commits(&mut self) {}
}

/// Whether `setting` was in the message that has begun the session in PostgreSQL.
async fn has_set_at_login(
    session: &mut (impl Session + ?Sized),
    setting: &str,
) -> anyhow::Result<bool> {
    // The default shows the source of the first value, even after a SET.
    let reset = format!("SET LOCAL {setting} TO DEFAULT");
    session.execute(&reset).await?;
    let query = format!("SELECT source FROM pg_settings WHERE name = '{setting}'");
    Ok(session.query(&query).await?.as_deref() == Some("client"))
}

/// sqlx hides the process id of its login. But it sends this setting there, which PgBouncer can neither pass on nor set.
#[cfg(feature = "sqlx-postgres")]
const SET_BY_SQLX: &str = "extra_float_digits";
