//! Tests of three replicas in one process, with real gRPC on loopback and real files: elections,
//! failover, restarts, snapshots and transfers. Tests wait for conditions, not for fixed times.

mod compaction;
mod follower;
mod interrupted_removal;
mod link;
mod old_copy;
mod refusal;
mod replica;
mod slow_link;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use replica::{Cluster, Replica, eventually, within};
use triumvir_replication::{
    InitializeError, Member, MembershipError, Outcome, ReadError, TransferError,
};

/// A member whose process never runs.
fn absent() -> Member {
    Member {
        address: "127.0.0.1:1".to_owned(),
        disk: 0,
    }
}

/// Proposes `data` to the current leader until it is applied. Returns its index.
async fn propose(cluster: &Cluster, data: &'static str) -> u64 {
    within(async {
        loop {
            let leader = cluster.leader().await;
            let proposal = cluster.replica(leader).log.propose(Bytes::from(data)).await;
            match proposal.await {
                Outcome::Applied { index } => return index,
                Outcome::NotLeader { .. } | Outcome::NoQuorum | Outcome::Unknown { .. } => {
                    tokio::task::yield_now().await;
                }
                Outcome::Stopped => panic!("the leader's log has stopped"),
            }
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn elects_replicates_fails_over_and_restarts() {
    // The timeouts are long, so that only the stopped leader is replaced, not a slow one.
    let mut cluster = Cluster::start(3, |config| {
        config.election_timeout_min = Duration::from_secs(2);
        config.election_timeout_max = Duration::from_secs(3);
    })
    .await;
    // The first leader may still be replaced before the first entry is applied.
    propose(&cluster, "settled").await;
    let first = cluster.leader().await;
    let replica = cluster.replica(first);
    assert!(matches!(
        replica.log.initialize(BTreeMap::new()).await,
        Err(InitializeError::NotPristine)
    ));

    // Many proposals in flight from one task keep their order.
    let mut proposals = Vec::new();
    for number in 0..200_u32 {
        proposals.push(replica.log.propose(Bytes::from(number.to_string())).await);
    }
    let mut last = None;
    for proposal in proposals {
        let index = match within(proposal).await {
            Outcome::Applied { index } => index,
            other => panic!("after {last:?}: {other:?}"),
        };
        assert!(last < Some(index));
        last = Some(index);
    }
    let read = within(replica.log.read_barrier()).await.unwrap();
    assert!(Some(read) >= last);
    let follower = cluster.other_than(first);
    assert!(matches!(
        cluster.replica(follower).log.read_barrier().await,
        Err(ReadError::NotLeader { leader }) if leader == Some(first)
    ));
    for replica in cluster.replicas() {
        replica.applied(201).await;
    }

    let mut leadership = cluster.replica(first).log.leadership();
    cluster.stop(first).await;
    // A stopped replica must not look like a leader.
    within(async { while leadership.changed().await.is_ok() {} }).await;
    assert!(!leadership.borrow().is_leader);
    propose(&cluster, "after failover").await;
    let second = cluster.leader().await;
    assert_ne!(second, first);

    cluster.restart(first).await;
    propose(&cluster, "after restart").await;
    for replica in cluster.replicas() {
        eventually(|| {
            replica
                .state()
                .last()
                .is_some_and(|last| last == "after restart")
        })
        .await;
    }
    let expected = cluster.replica(second).state();
    for replica in cluster.replicas() {
        assert_eq!(replica.state(), expected);
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_whole_cluster_restarts_from_disk() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    for data in ["a", "b", "c"] {
        propose(&cluster, data).await;
    }
    // A proposal waits only for a majority.
    for replica in cluster.replicas() {
        replica.applied(3).await;
    }
    let members = cluster.replica(1).log.members();
    assert_eq!(
        members.voters.keys().copied().collect::<Vec<_>>(),
        [1, 2, 3]
    );
    assert_eq!(members.voters[&2].disk, replica::disk(2));
    for id in 1..=3 {
        cluster.stop(id).await;
    }
    for id in 1..=3 {
        cluster.restart(id).await;
        // The members are known before any peer answers.
        assert_eq!(cluster.replica(id).log.members().voters.len(), 3);
        assert!(!cluster.replica(id).log.is_pristine().await.unwrap());
    }
    propose(&cluster, "d").await;
    for replica in cluster.replicas() {
        replica.applied(4).await;
        assert_eq!(replica.state(), ["a", "b", "c", "d"]);
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_missed_purged_entries_catches_up_by_snapshot() {
    let mut cluster = Cluster::start(3, |config| config.kept_entries = 0).await;
    propose(&cluster, "before").await;
    let leader = cluster.leader().await;
    let lagging = cluster.other_than(leader);
    cluster.stop(lagging).await;
    let log = cluster.replica(cluster.leader().await).log.clone();
    within(log.add_learner(4, absent())).await.unwrap();
    within(log.remove(4, false)).await.unwrap();

    let mut index = 0;
    for _ in 0..50 {
        index = propose(&cluster, "meanwhile").await;
    }
    for replica in cluster.replicas() {
        replica.applied(51).await;
        replica.log.trigger_snapshot().await.unwrap();
        eventually(|| replica.log.status().purged_index >= Some(index)).await;
    }

    cluster.restart(lagging).await;
    propose(&cluster, "after").await;
    let replica = cluster.replica(lagging);
    replica.applied(52).await;
    eventually(|| replica.log.status().snapshot_index >= Some(index)).await;
    assert!(
        replica.log.is_removed(4),
        "a received snapshot contains former members"
    );
    let leader = cluster.leader().await;
    assert_eq!(replica.state(), cluster.replica(leader).state());

    // After another restart it loads its own snapshot and log.
    cluster.stop(lagging).await;
    cluster.restart(lagging).await;
    let replica = cluster.replica(lagging);
    replica.applied(52).await;
    assert!(
        replica.log.is_removed(4),
        "a snapshot on disk contains former members"
    );
    assert_eq!(
        replica.state(),
        cluster.replica(cluster.leader().await).state()
    );
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_is_transferred() {
    let cluster = Cluster::start(3, |_| {}).await;
    propose(&cluster, "a").await;
    let leader = cluster.leader().await;
    let target = cluster.other_than(leader);
    // A replica that lacks an entry gets no votes.
    cluster.replica(target).applied(1).await;
    let refused = cluster.replica(target).log.transfer_leadership(None).await;
    assert!(
        matches!(refused, Err(TransferError::NotLeader { .. })),
        "{refused:?}"
    );
    let refused = cluster
        .replica(leader)
        .log
        .transfer_leadership(Some(9))
        .await;
    assert!(
        matches!(refused, Err(TransferError::NoTarget)),
        "{refused:?}"
    );

    let taken = within(
        cluster
            .replica(leader)
            .log
            .transfer_leadership(Some(target)),
    )
    .await;
    assert_eq!(taken.unwrap(), target);
    propose(&cluster, "b").await;
    let leader = cluster.leader().await;
    let taken = within(cluster.replica(leader).log.transfer_leadership(None))
        .await
        .unwrap();
    assert_ne!(taken, leader);
    propose(&cluster, "c").await;
    for replica in cluster.replicas() {
        replica.applied(3).await;
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deposed_leader_confirms_nothing() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    propose(&cluster, "kept").await;
    let deposed = cluster.leader().await;
    for id in (1..=3).filter(|id| *id != deposed) {
        cluster.cut(deposed, id).await;
    }
    let old = cluster.replica(deposed);
    // Appended only on the deposed leader.
    let lost = old.log.propose(Bytes::from("lost")).await;
    assert!(matches!(
        within(old.log.read_barrier()).await,
        Err(ReadError::NoQuorum)
    ));

    // The other replicas elect a new leader and continue.
    let survivor = cluster.replica(cluster.other_than(deposed));
    let mut leadership = survivor.log.leadership();
    within(leadership.wait_for(|now| now.leader.is_some_and(|leader| leader != deposed)))
        .await
        .unwrap();
    let index = within(async {
        loop {
            let leader = survivor.log.leadership().borrow().leader;
            let Some(leader) = leader.filter(|leader| *leader != deposed) else {
                tokio::task::yield_now().await;
                continue;
            };
            let proposal = cluster
                .replica(leader)
                .log
                .propose(Bytes::from("new"))
                .await;
            if let Outcome::Applied { index } = proposal.await {
                return index;
            }
        }
    })
    .await;

    cluster.heal().await;
    let old = cluster.replica(deposed);
    let outcome = within(lost).await;
    assert!(
        matches!(
            outcome,
            Outcome::Unknown { .. } | Outcome::NotLeader { .. } | Outcome::NoQuorum
        ),
        "{outcome:?}"
    );
    eventually(|| old.log.status().applied_index >= Some(index)).await;
    let refused = within(old.log.propose(Bytes::from("late")).await).await;
    assert!(
        matches!(
            refused,
            Outcome::NotLeader {
                leader: Some(_),
                ..
            }
        ),
        "{refused:?}"
    );
    for replica in cluster.replicas() {
        replica.applied(2).await;
        assert_eq!(replica.state(), ["kept", "new"]);
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_are_added_promoted_and_removed() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    propose(&cluster, "a").await;
    let leader = cluster.leader().await;
    let newcomer = Replica::start(4, |_| {}).await;
    let member = Member {
        address: newcomer.address.clone(),
        disk: replica::disk(4),
    };
    cluster.add(newcomer).await;
    let log = cluster.replica(leader).log.clone();
    within(log.add_learner(4, member.clone())).await.unwrap();
    assert!(log.members().learners.contains_key(&4));
    cluster.replica(4).applied(1).await;
    within(log.add_learner(4, member.clone())).await.unwrap();
    let caught_up = || {
        let peers = log.status().peers;
        peers
            .get(&4)
            .is_some_and(|peer| peer.lag_entries == 0 && peer.ack_millis.is_some())
    };
    eventually(caught_up).await;
    within(log.promote(4)).await.unwrap();
    let removed = cluster.ids().find(|id| *id != leader && *id != 4).unwrap();
    let leads = within(log.remove(leader, false)).await.unwrap_err();
    assert!(
        matches!(leads, MembershipError::IsLeader { .. }),
        "{leads:?}"
    );
    within(log.remove(removed, false)).await.unwrap();
    within(log.remove(removed, false)).await.unwrap();
    assert!(log.is_removed(removed));
    let again = within(log.add_learner(removed, member.clone())).await;
    assert!(
        matches!(again, Err(MembershipError::IdUsed { free: 5, .. })),
        "{again:?}"
    );
    let twice = within(log.add_learner(5, member)).await;
    assert!(
        matches!(twice, Err(MembershipError::AddressTaken { holder: 4, .. })),
        "{twice:?}"
    );
    let members = log.members();
    assert!(!members.changing);
    let expected: BTreeSet<u64> = (1..=4).filter(|id| *id != removed).collect();
    assert_eq!(
        members.voters.keys().copied().collect::<BTreeSet<_>>(),
        expected
    );
    assert!(members.learners.is_empty());
    cluster.stop(removed).await;
    propose(&cluster, "b").await;
    cluster.replica(4).applied(2).await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_that_would_lose_the_majority_is_refused() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    propose(&cluster, "a").await;
    let leader = cluster.leader().await;
    let (down, up) = {
        let mut others = cluster.ids().filter(|id| *id != leader);
        (others.next().unwrap(), others.next().unwrap())
    };
    let log = cluster.replica(leader).log.clone();
    within(log.add_learner(4, absent())).await.unwrap();
    let early = within(log.promote(4)).await;
    assert!(
        matches!(early, Err(MembershipError::Behind { .. })),
        "{early:?}"
    );
    within(log.set_disk(4, 9)).await.unwrap();
    within(log.set_disk(4, 9)).await.unwrap();
    let other = within(log.set_disk(4, 10)).await;
    assert!(
        matches!(other, Err(MembershipError::OtherDisk { known: 9, .. })),
        "{other:?}"
    );
    cluster.stop(down).await;
    let silent = || {
        let peers = log.status().peers;
        peers
            .get(&down)
            .is_some_and(|peer| peer.ack_millis.is_none_or(|age| age > 10_000))
    };
    eventually(silent).await;
    let refused = within(log.remove(up, false)).await;
    assert!(
        matches!(
            refused,
            Err(MembershipError::NoMajority {
                voters: 2,
                answering: 1,
                ..
            })
        ),
        "{refused:?}"
    );
    // With `force` the removal starts, and ends only when a majority of the remaining voters is
    // back.
    let forced = {
        let log = log.clone();
        tokio::spawn(async move { log.remove(up, true).await })
    };
    eventually(|| log.members().changing).await;
    let meanwhile = within(log.promote(4)).await;
    assert!(
        matches!(meanwhile, Err(MembershipError::ChangeInProgress)),
        "{meanwhile:?}"
    );
    cluster.restart(down).await;
    within(forced).await.unwrap().unwrap();
    assert!(log.is_removed(up));
    propose(&cluster, "b").await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_with_a_wiped_disk_gets_no_messages() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    propose(&cluster, "a").await;
    let leader = cluster.leader().await;
    let wiped = cluster.other_than(leader);
    cluster.stop(wiped).await;
    cluster.wipe(wiped).await;
    assert!(cluster.replica(wiped).log.is_pristine().await.unwrap());
    propose(&cluster, "b").await;
    // The leader's messages name the old disk id, so the replica on the new disk refuses them.
    let leader = cluster.replica(cluster.leader().await);
    eventually(|| cluster.replica(wiped).refused() > 0).await;
    assert!(leader.log.status().leadership.is_leader);
    assert!(cluster.replica(wiped).log.is_pristine().await.unwrap());
    cluster.shutdown().await;
}
