//! A replica whose data folder is an old copy.

use triumvir_replication::ReplicatedLog;

use crate::propose;
use crate::replica::{Cluster, eventually};

/// Whether the leader knows that `follower` has the last entry. The status can be older than the entry `index`.
fn knows(leader: &ReplicatedLog, follower: u64, index: u64) -> bool {
    let status = leader.status();
    let matched = status
        .peers
        .get(&follower)
        .and_then(|peer| peer.matched_index);
    matched >= Some(index) && matched == status.last_log_index
}

/// Proves: a follower that comes back with an old copy of its folder learns that from the leader, which remembers what the
/// follower has acknowledged. A copy of everything that it has acknowledged is accepted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_copy_of_a_folder_is_refused() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    propose(&cluster, "a").await;
    let leader = cluster.leader().await;
    let follower = cluster.other_than(leader);
    cluster.stop(follower).await;
    let old = cluster.copy(follower);
    cluster.restart(follower).await;
    let index = propose(&cluster, "b").await;
    eventually(|| knows(&cluster.replica(leader).log, follower, index)).await;
    cluster.stop(follower).await;
    let new = cluster.copy(follower);

    cluster.put_back(follower, &old);
    cluster.restart(follower).await;
    eventually(|| cluster.replica(follower).log.old_copy().is_some()).await;
    cluster.stop(follower).await;

    cluster.put_back(follower, &new);
    cluster.restart(follower).await;
    propose(&cluster, "c").await;
    cluster.replica(follower).applied(3).await;
    assert_eq!(cluster.replica(follower).log.old_copy(), None);
    cluster.shutdown().await;
}
