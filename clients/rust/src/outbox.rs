//! Inserts an [`OutboxRow`] in a transaction of sqlx. That needs no client, and no running cluster.

use sqlx::{Database, Encode, Executor, IntoArguments, Type};
use triumvir_client::OutboxRow;

/// A database of sqlx that can have an outbox.
pub trait HasOutbox: Database {
    /// The statement that inserts a row.
    const INSERT: &str;
}

#[cfg(feature = "sqlx-postgres")]
impl HasOutbox for sqlx::Postgres {
    const INSERT: &str = OutboxRow::INSERT_POSTGRES;
}

#[cfg(feature = "sqlx-mysql")]
impl HasOutbox for sqlx::MySql {
    const INSERT: &str = OutboxRow::INSERT_MYSQL;
}

/// Inserts `row`, which the cluster delivers if `transaction` commits. It takes no pool, because a row that commits apart from
/// its work promises nothing.
///
/// # Errors
///
/// The error of sqlx, for example if the table `triumvir_outbox` is missing.
pub async fn insert<DB>(
    transaction: &mut sqlx::Transaction<'_, DB>,
    row: &OutboxRow,
) -> sqlx::Result<()>
where
    DB: HasOutbox<Arguments: IntoArguments<DB>>,
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
    for<'q> &'q str: Encode<'q, DB> + Type<DB>,
{
    let insert = sqlx::query(DB::INSERT).bind(row.at()).bind(row.part());
    insert.execute(&mut **transaction).await.map(drop)
}
