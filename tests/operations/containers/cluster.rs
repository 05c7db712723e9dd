//! Commits transactions from a container while others are killed, cut off and restarted.

use anyhow::ensure;

use super::engine::{Containers, REPLICAS, docker};

/// Proves: the cluster of deploy/compose.yaml forms, and a client in another container commits, also after
/// the leader's container is killed, while the leader is cut off from the network, while all replicas are
/// restarted one by one, and while one that has lost its volume is replaced. Nothing is lost or aborted. Each
/// container sees only its own certificate.
#[tokio::test(flavor = "multi_thread")]
async fn clients_commit_while_replicas_fail_and_are_replaced() -> anyhow::Result<()> {
    let containers = Containers::start().await?;
    let line = [
        "commit",
        "--at",
        "orders",
        "put:42=book",
        "--at",
        "stock",
        "add:book=5",
    ];
    let committed = containers.triumvir(&line).await?;
    ensure!(committed["outcome"] == "committed", "{committed}");
    for service in [&REPLICAS[..], &triumvir_tests::PARTICIPANTS].concat() {
        let files = containers.certificates(service).await?;
        ensure!(files == ["ca.crt", "tls.crt", "tls.key"], "{files:?}");
    }
    let load = containers.start_load().await?;
    containers.wait_progress(&load).await?;

    let leader = containers.id(&containers.leader().await?).await?;
    docker(&["kill", &leader]).await?;
    containers.wait_progress(&load).await?;
    docker(&["start", &leader]).await?;

    let leader = containers.leader().await?;
    containers.cut_off(&leader).await?;
    containers.wait_progress(&load).await?;
    containers.reconnect(&leader).await?;

    for replica in REPLICAS {
        containers.wait_healthy(replica).await?;
    }
    for replica in REPLICAS {
        let id = containers.id(replica).await?;
        docker(&["restart", "--time", "60", &id]).await?;
        containers.wait_healthy(replica).await?;
    }
    containers.wait_progress(&load).await?;

    // As in docs/run/containers.md.
    containers.triumvir(&["cluster", "remove", "3"]).await?;
    containers
        .triumvir(&["cluster", "add", "4=tv3:7401"])
        .await?;
    let issue =
        "run --rm certificates cert issue /certs replica 4 --hosts tv3 --into /certs/replica-3";
    let issue: Vec<_> = issue.split(' ').collect();
    containers.compose(&issue).await?;
    containers.remove_with_volume("tv3").await?;
    containers.compose(&["up", "--detach", "tv3"]).await?;
    containers.wait_healthy("tv3").await?;
    containers.promote("4").await?;
    containers.wait_progress(&load).await?;
    containers.end_load(&load).await
}
