//! One purchase at two participants. Needs a cluster with the key-value participants `orders` and
//! `inventory`: `cargo run --example purchase -- HOST:PORT...`

use std::process::ExitCode;

use triumvir_client::{Client, CommitError, add, put};

#[tokio::main]
async fn main() -> anyhow::Result<ExitCode> {
    let client = Client::builder()
        .replicas(std::env::args().skip(1))
        .build()?;
    let bought = client
        .transaction()
        .at("orders", put("order/17", "two chairs"))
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
        Err(CommitError::Unknown { txn, .. }) => {
            // Do not repeat the purchase under a new id. First find out how this transaction ended.
            client.decide(txn).await?;
            Ok(ExitCode::from(3))
        }
        Err(error) => Err(error.into()),
    }
}
