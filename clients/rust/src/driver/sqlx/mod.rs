//! What the drivers for sqlx share.

#[cfg(feature = "sqlx-mysql")]
mod ending;
#[cfg(feature = "sqlx-mysql")]
pub(super) mod mysql;
#[cfg(feature = "sqlx-postgres")]
mod postgres;

use std::error::Error;

use sqlx::error::DatabaseError;
use sqlx::pool::PoolConnection;
use sqlx::{AssertSqlSafe, Connection as _, Database, Pool, Transaction};

use super::Cause;

/// A connection that is closed when it is dropped.
struct Lent<DB: Database> {
    connection: PoolConnection<DB>,
    is_clean: bool,
}

impl<DB: Database> Drop for Lent<DB> {
    fn drop(&mut self) {
        if !self.is_clean {
            self.connection.close_on_drop();
        }
    }
}

/// A transaction of sqlx. The one from `Pool::begin_with` would have no way to close its connection.
#[ouroboros::self_referencing]
struct Begun<DB: Database> {
    lent: Lent<DB>,
    #[borrows(mut lent)]
    #[covariant]
    transaction: Transaction<'this, DB>,
}

impl<DB: Database> Begun<DB> {
    async fn begin(pool: &Pool<DB>, statements: &str) -> sqlx::Result<Self> {
        let lent = Lent {
            connection: pool.acquire().await?,
            is_clean: false,
        };
        let statements = AssertSqlSafe(statements.to_owned());
        Self::try_new_async_send(lent, |lent| {
            Box::pin(lent.connection.begin_with(statements))
        })
        .await
    }

    fn connection(&mut self) -> &mut DB::Connection {
        self.with_transaction_mut(|transaction| &mut **transaction)
    }

    /// sqlx sends ROLLBACK before the pool has the connection back.
    fn release(self) {
        let mut lent = self.into_heads().lent;
        lent.is_clean = !lent.connection.is_in_transaction();
    }
}

/// `of_server` reads the error of one kind of server.
fn cause<E: DatabaseError>(
    error: &(dyn Error + 'static),
    of_server: fn(&E) -> Cause,
) -> Option<Cause> {
    // A transparent wrapper shows only the source of an `sqlx::Error`.
    if let Some(error) = error.downcast_ref::<Box<dyn DatabaseError>>() {
        return error.try_downcast_ref().map(of_server);
    }
    match error.downcast_ref()? {
        sqlx::Error::Database(error) => error.try_downcast_ref().map(of_server),
        sqlx::Error::Io(_) | sqlx::Error::PoolTimedOut => Some(Cause::Lost),
        _ => None,
    }
}
