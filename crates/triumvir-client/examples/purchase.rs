//! One purchase at two participants. Needs a cluster with the key-value participants `orders` and
//! `inventory`: `cargo run --example purchase -- HOST:PORT...`

use std::process::ExitCode;

use triumvir_client::{Applied, Client, CommitError, add, draw_txn, put};

#[tokio::main]
async fn main() -> anyhow::Result<ExitCode> {
    let client = Client::builder()
        .replicas(std::env::args().skip(1))
        .build()?;
    // An application that must know the outcome after its own crash stores this id before it
    // commits.
    let txn = draw_txn();
    let bought = client
        .transaction()
        .id(txn)
        .at("orders", put(format!("order/{txn}"), "two chairs"))
        .at("inventory", add("chair", -2).min(0))
        .retry_conflicts()
        .commit()
        .await;
    match bought {
        Ok(committed) => {
            let left = committed.results.at("inventory")?;
            anyhow::ensure!(!left.is_empty(), "an add has a result");
            Ok(ExitCode::SUCCESS)
        }
        Err(CommitError::Aborted { cause, .. }) if cause.word() == "minimum" => {
            Ok(ExitCode::from(2)) // Sold out.
        }
        Err(error) if error.applied() == Applied::Unknown => {
            // Do not repeat the purchase under a new id. First find out how this transaction ended.
            client.decide(txn).await?;
            Ok(ExitCode::from(3))
        }
        Err(error) => Err(error.into()),
    }
}
