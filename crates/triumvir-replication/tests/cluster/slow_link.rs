//! A follower behind a link on which one append takes longer than a heartbeat.

use std::time::Duration;

use crate::propose;
use crate::replica::Cluster;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_catches_up_over_a_slow_link() {
    let mut cluster = Cluster::start(3, |config| {
        config.append_timeout = Duration::from_secs(30);
    })
    .await;
    propose(&cluster, "before").await;
    let lagging = cluster.other_than(cluster.leader().await);
    cluster.stop(lagging).await;
    let large = "x".repeat(900_000).leak();
    for _ in 0..3 {
        propose(&cluster, large).await;
    }

    cluster.restart_far_away(lagging).await;
    cluster.replica(lagging).applied(4).await;
    cluster.shutdown().await;
}
