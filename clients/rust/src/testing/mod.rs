//! The real engine, for the tests of an application. The program `triumvir` must be in `PATH`.

mod cluster;
mod server;

use std::process::Command;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use triumvir_client::Failure;

pub use self::cluster::LocalCluster;
pub use self::server::{Advance, TestServer};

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
