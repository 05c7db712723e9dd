//! What a follower applies and acknowledges, with the test in the role of its leader.

use std::time::Duration;

use bytes::Bytes;
use tonic::transport::{Channel, Endpoint};
use triumvir_replication::Config;
use triumvir_wire::v1;
use triumvir_wire::v1::replication_client::ReplicationClient;

use crate::replica::{Replica, within};

const VOTE: v1::RaftVote = v1::RaftVote {
    term: 1,
    replica: 2,
    granted: true,
};

async fn follower() -> (Replica, ReplicationClient<Channel>) {
    follower_with(|_| {}).await
}

async fn follower_with(change: fn(&mut Config)) -> (Replica, ReplicationClient<Channel>) {
    let replica = Replica::start(1, change).await;
    let endpoint = Endpoint::from_shared(format!("http://{}", replica.address)).unwrap();
    (replica, ReplicationClient::new(endpoint.connect_lazy()))
}

fn envelope() -> v1::ReplicaEnvelope {
    v1::ReplicaEnvelope {
        format: 1,
        cluster: "test".to_owned(),
        from_replica: 2,
        to_replica: 1,
        ..v1::ReplicaEnvelope::default()
    }
}

fn log_id(term: u64, index: u64) -> v1::RaftLogId {
    v1::RaftLogId {
        term,
        replica: 2,
        index,
    }
}

/// The first entry of the log, from the leader of `term`.
fn append(term: u64, data: &'static str, committed: Option<v1::RaftLogId>) -> v1::AppendRequest {
    v1::AppendRequest {
        envelope: Some(envelope()),
        vote: Some(v1::RaftVote { term, ..VOTE }),
        previous: None,
        entries: vec![v1::RaftEntry {
            id: Some(log_id(term, 0)),
            payload: Some(v1::raft_entry::Payload::Data(Bytes::from(data))),
        }],
        committed,
    }
}

/// Proves: a late request of an earlier term does not commit its entry with what a later term has committed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_entry_that_a_later_leader_has_overwritten_is_not_applied() {
    let (replica, mut client) = follower().await;
    let committed = Some(log_id(3, 0));
    for request in [append(1, "old", committed), append(3, "new", committed)] {
        client.append(request).await.unwrap();
    }
    replica.applied(1).await;
    assert_eq!(replica.state(), ["new"]);
    replica.stop().await;
}

/// Proves: a snapshot that is skipped, because the log has its entries, is not acknowledged while they are only in memory.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_skipped_snapshot_is_acknowledged_when_the_log_is_on_disk() {
    let (replica, mut client) = follower().await;
    let mut heartbeat = append(1, "", None);
    heartbeat.entries.clear();
    client.append(heartbeat).await.unwrap();
    let (release, stalled) = std::sync::mpsc::channel::<()>();
    replica.writer.submit_lazy(0, move |_| {
        let _ = stalled.recv();
        Ok(())
    });
    let mut appender = client.clone();
    let request = append(1, "a", Some(log_id(1, 0)));
    let appended = tokio::spawn(async move { appender.append(request).await });
    replica.applied(1).await;

    let head = v1::SnapshotHead {
        row_count: 0,
        vote: Some(VOTE),
        meta: Some(v1::RaftSnapshotMeta {
            last: Some(log_id(1, 0)),
            membership: Some(v1::RaftMembership::default()),
            ..v1::RaftSnapshotMeta::default()
        }),
        size_bytes: 0,
    };
    let piece = v1::SnapshotPiece {
        rows: Default::default(),
        envelope: Some(envelope()),
        head: Some(head),
        data: Bytes::new(),
    };
    let mut installed = Box::pin(client.install_snapshot(tokio_stream::once(piece)));
    // A slow machine can only hide the fault.
    let early = tokio::time::timeout(Duration::from_millis(300), &mut installed).await;
    assert!(early.is_err(), "{early:?}");
    drop(release);
    within(installed).await.unwrap();
    appended.await.unwrap().unwrap();
    replica.stop().await;
}

/// Proves: an election overrides the leader's lease if that leader has asked for it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_leaders_own_transfer_overrides_its_lease() {
    let former = v1::RaftVote { term: 0, ..VOTE };
    for (transferred_by, is_granted) in [(None, false), (Some(former), false), (Some(VOTE), true)] {
        let long_lease =
            |config: &mut Config| config.election_timeout_max = Duration::from_secs(3600);
        let (replica, mut client) = follower_with(long_lease).await;
        client.append(append(1, "a", None)).await.unwrap();
        let request = v1::RaftVoteRequest {
            envelope: Some(envelope()),
            vote: Some(v1::RaftVote {
                term: 2,
                replica: 3,
                granted: false,
            }),
            last: Some(log_id(1, 0)),
            transferred_by,
        };
        let answer = client.vote(request.clone()).await.unwrap().into_inner();
        assert_eq!(answer.granted, is_granted, "{request:?}");
        replica.stop().await;
    }
}
