//! The log is bounded by its bytes, too.

use crate::propose;
use crate::replica::{Cluster, eventually};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn few_large_entries_are_purged_and_survive_a_restart() {
    let mut cluster = Cluster::start(1, |_| {}).await;
    let large = &*"x".repeat(1 << 19).leak();
    let first = propose(&cluster, large).await;
    let mut last = first;
    for _ in 0..33 {
        last = propose(&cluster, large).await;
    }
    let leader = cluster.leader().await;
    let replica = cluster.replica(leader);
    eventually(|| replica.log.status().purged_index >= Some(first)).await;
    assert!(replica.log.status().purged_index < Some(last));

    let state = replica.state();
    cluster.stop(leader).await;
    cluster.restart(leader).await;
    cluster.replica(leader).applied(state.len()).await;
    assert!(cluster.replica(leader).state() == state);
    cluster.shutdown().await;
}
