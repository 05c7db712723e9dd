//! Starts copies of the adapter of a shop's `stock`, and follows their logs.

use triumvir_client::{CommitError, TxnId, draw_txn};
use triumvir_testkit::{Cluster, ProcessName};
use triumvir_tests::Shop;

pub(super) const HOLDS: &str = "this copy is the holder";
pub(super) const STANDS_BY: &str = "standing by";

/// The second copy.
pub(super) fn second() -> ProcessName {
    ProcessName::copy("stock", 2)
}

/// Starts a process, and waits until it logs `words`.
pub(super) async fn start(
    cluster: &mut Cluster,
    process: &ProcessName,
    words: &str,
) -> anyhow::Result<()> {
    let from = log_of(cluster, process)?.len();
    cluster.restart(process)?;
    wait_logged(cluster, process, from, words).await
}

/// Everything that was logged under the name of `process`.
pub(super) fn log_of(cluster: &Cluster, process: &ProcessName) -> anyhow::Result<String> {
    Ok(std::fs::read_to_string(cluster.slot(process)?.log()).unwrap_or_default())
}

/// Waits until the log has `words` after its first `from` bytes.
pub(super) async fn wait_logged(
    cluster: &mut Cluster,
    process: &ProcessName,
    from: usize,
    words: &str,
) -> anyhow::Result<()> {
    let probe = async |cluster: &mut Cluster| {
        let log = log_of(cluster, process).map_err(|error| error.to_string())?;
        let is_there = log.get(from..).is_some_and(|new| new.contains(words));
        is_there.then_some(()).ok_or_else(|| "not yet".to_owned())
    };
    Ok(cluster
        .wait_until(&format!("{process} to log {words:?}"), probe)
        .await?)
}

/// Has `process` run the adapter of `stock` at `hosts`, with `flags`.
pub(super) fn set_adapter(
    cluster: &mut Cluster,
    process: &ProcessName,
    hosts: &str,
    flags: &[&str],
) -> anyhow::Result<()> {
    let url = format!("postgres://app@{hosts}/stock");
    let replicas: Vec<_> = cluster
        .addresses()
        .iter()
        .map(ToString::to_string)
        .collect();
    let replicas = replicas.join(",");
    let line = [
        "participant",
        "postgres",
        "--name",
        "stock",
        "--cluster",
        "testkit",
    ];
    let addresses = ["--url", &url, "--replicas", &replicas];
    Ok(cluster.set_command(process, line.iter().chain(&addresses).chain(flags))?)
}

/// Places orders until one is committed, and checks each. An adapter may still be connecting.
pub(super) async fn order(shop: &mut Shop) -> anyhow::Result<TxnId> {
    loop {
        let txn = draw_txn();
        shop.prepare_both(txn).await?;
        let committed = match shop.commit(txn).await {
            Ok(_) => true,
            Err(CommitError::Aborted { .. }) => false,
            Err(error) => return Err(error.into()),
        };
        shop.wait_nothing_prepared().await?;
        shop.check(txn, committed).await?;
        if committed {
            return Ok(txn);
        }
    }
}
