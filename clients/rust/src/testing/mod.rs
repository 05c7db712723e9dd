//! The real engine, for the tests of an application. The program `triumvir` must be in `PATH`.

mod cluster;
mod server;

use std::process::Command;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use triumvir_client::Failure;

pub use self::cluster::LocalCluster;
pub use self::server::{Advance, TestServer};
use crate::Database;
use crate::branch::Message;
use crate::driver::Driver;

/// Like [`Database::new`], but all work runs in savepoints of one transaction, which rolls back when the last clone is dropped.
/// Only [`Tx::at`](crate::Tx::at) sees that work. The cluster need not know the database.
///
/// # Errors
///
/// The pool gives no connection.
pub async fn rolled_back<D: Driver>(name: &str, pool: D) -> anyhow::Result<Database<D>> {
    let database = Database::new(name, pool);
    let markers = &database.markers;
    // MariaDB and MySQL cannot create tables inside the transaction. A failure matters only to work that needs them, which tries again.
    let sql = markers.statements(&triumvir_wire::sagas::markers())?;
    let _ = markers.locate(&sql).await;
    let _ = Message::create_table(&*database.pool).await;
    markers.pool.begin_outer(name).await?;
    Ok(database)
}

/// Runs `workers`, such as `[saga.work()]`, until `test` has ended.
///
/// # Errors
///
/// The error of `test`, or the refusal that has stopped a worker.
pub async fn with_workers<T>(
    workers: impl IntoIterator<Item: Future<Output = Failure>>,
    test: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    let mut workers = FuturesUnordered::from_iter(workers);
    tokio::select! {
        Some(refusal) = workers.next() => Err(anyhow::Error::new(refusal).context("a worker has stopped")),
        ended = test => ended,
    }
}

fn without_credentials(program: &str) -> Command {
    let mut command = Command::new(program);
    command
        .env_remove("TRIUMVIR_TLS")
        .env_remove("TRIUMVIR_TOKEN_FILE");
    command
}

/// The options that name these participants.
fn participant_options(participants: &[(&str, &str)]) -> Vec<String> {
    let option = |(name, what): &(&str, &str)| format!("--participant={name}={what}");
    participants.iter().map(option).collect()
}
