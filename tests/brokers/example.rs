//! The adapter from docs/internals/adapters.md, whose broker is a folder.

use std::process::Stdio;

use anyhow::ensure;
use tokio::process::Command;
use triumvir_client::{draw_txn, publish, put};
use triumvir_tests::{Setup, System, binary, wait};

/// Proves: the example becomes a participant, and publishes the message of a committed transaction.
#[tokio::test(flavor = "multi_thread")]
async fn the_example_of_an_adapter_works() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text().default_name()).await?;
    let folder = tempfile::tempdir()?;
    std::fs::write(folder.path().join("new-orders"), "")?;
    // Cargo puts it beside the program.
    let program = binary().with_file_name("examples").join("file");
    let replicas: Vec<_> = system.cluster.addresses();
    let replicas: Vec<_> = replicas.iter().map(ToString::to_string).collect();
    let mut adapter = Command::new(program);
    adapter.args(["files", &replicas.join(","), "."]);
    let adapter = adapter.current_dir(folder.path()).stdout(Stdio::null());
    let _adapter = adapter.kill_on_drop(true).spawn()?;
    let txn = wait("the adapter to take part", async || {
        let txn = draw_txn();
        let transaction = system.client.transaction().id(txn);
        let order = transaction.at("orders", put(txn.to_string(), "book"));
        let committed = order.at("files", publish("new-orders", "42")).commit();
        Ok(committed
            .await
            .map(|_| txn)
            .map_err(|error| error.to_string()))
    })
    .await?;
    let published = wait("the message", async || {
        let content = std::fs::read_to_string(folder.path().join("new-orders"))?;
        Ok(if content.is_empty() {
            Err("nothing")
        } else {
            Ok(content)
        })
    })
    .await?;
    ensure!(published == format!("{txn}/files/1 42\n"), "{published}");
    Ok(())
}
