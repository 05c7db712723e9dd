//! A client that runs in a container of its own. It commits transactions until SIGTERM. Its exit status
//! is 0 only if every commit succeeded, and the stores contain exactly the committed transactions.

// Prints its progress for the test.
#![allow(clippy::print_stdout)]

use std::time::Duration;

use anyhow::Context as _;
use tokio::signal::unix::{SignalKind, signal};
use triumvir_client::{Client, Credentials};
use triumvir_tests::{Load, PARTICIPANTS};

/// The number of clients.
const CLIENTS: u64 = 2;
/// The timeout of one commit, with all its attempts.
const COMMIT_MAX: Duration = Duration::from_secs(90);
/// How often to print the number of commits.
const PRINT_EVERY: Duration = Duration::from_millis(200);

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let mut ended = signal(SignalKind::terminate())?;
    let replicas = std::env::var("TRIUMVIR_REPLICAS").context("TRIUMVIR_REPLICAS")?;
    let replicas = replicas.split(',');
    let client = Client::builder().replicas(replicas).timeout(COMMIT_MAX);
    let client = client.credentials(Credentials::load("/certs")?);
    let client = client.build()?;
    let load = Load::start_some(&client, CLIENTS);
    while tokio::time::timeout(PRINT_EVERY, ended.recv())
        .await
        .is_err()
    {
        println!("{}", load.committed());
    }
    let committed = load.finish().await?;
    let [orders, stock] = PARTICIPANTS.map(|name| client.kv(format!("{name}:7601")));
    Load::check(&orders?, &stock?, committed).await?;
    println!("{committed} transactions are committed, and both stores have them");
    Ok(())
}
