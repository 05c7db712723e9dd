//! Registration, and how sessions open and end.

use std::time::Duration;

use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status, Streaming};
use triumvir_wire::v1::participants_client::ParticipantsClient;
use triumvir_wire::{Applied, Code, v1};

use crate::cluster::{Cluster, Replica, eventually, failure};
use crate::participant::{hello, register, registration};

type Frames = mpsc::Sender<v1::ParticipantFrame>;

/// Opens a session. A follower refuses it until it has applied the registration.
async fn open(
    replica: &Replica,
    hello: v1::ParticipantHello,
) -> Result<(Frames, Streaming<v1::CoordinatorFrame>), Status> {
    eventually("the replica knows the registration", || async {
        match try_open(replica, hello.clone()).await {
            Err(status) if failure(&status).code == Code::NotRegistered => None,
            opened => Some(opened),
        }
    })
    .await
}

async fn try_open(
    replica: &Replica,
    hello: v1::ParticipantHello,
) -> Result<(Frames, Streaming<v1::CoordinatorFrame>), Status> {
    let (frames, outgoing) = mpsc::channel(8);
    frames
        .send(v1::ParticipantFrame {
            hello: Some(hello),
            ..v1::ParticipantFrame::default()
        })
        .await
        .unwrap();
    let mut client = ParticipantsClient::new(replica.channel());
    let answer = client.session(ReceiverStream::new(outgoing)).await?;
    Ok((frames, answer.into_inner()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn registration_is_repeatable_and_tied_to_the_disk_id() {
    let cluster = Cluster::start(|_| {}).await;
    let channel = || cluster.replicas[0].channel();
    let first = registration("a", 1);
    let mut registered = register(channel(), first.clone()).await.unwrap();
    let again = register(channel(), first).await.unwrap();
    // The cluster may have stored the addresses of its replicas in the meantime.
    if let (Some(before), Some(now)) = (&mut registered.directory, &again.directory) {
        before.replicas.clone_from(&now.replicas);
    }
    assert_eq!(again, registered, "the same start");
    assert_eq!(registered.directory.unwrap().entries[0].name, "a");

    let again = v1::RegisterRequest {
        previous: 1,
        ..registration("a", 1)
    };
    assert_eq!(register(channel(), again).await.unwrap().incarnation, 2);
    let wrong = [
        (registration("a", 1), Code::OldCopy),
        (registration("a", 2), Code::OtherDisk),
        (
            v1::RegisterRequest {
                versions: Some(v1::VersionRange { min: 9, max: 10 }),
                ..registration("b", 3)
            },
            Code::UnsupportedVersion,
        ),
        (
            v1::RegisterRequest {
                cluster: "other".to_owned(),
                ..registration("b", 3)
            },
            Code::WrongCluster,
        ),
        (registration("", 3), Code::Malformed),
        // The folder of "a".
        (registration("b", 1), Code::OtherName),
        // Only another cluster can have registered this folder.
        (
            v1::RegisterRequest {
                previous: 1,
                ..registration("b", 3)
            },
            Code::WrongCluster,
        ),
    ];
    for (request, code) in wrong {
        assert_eq!(register(channel(), request).await.unwrap_err().code, code);
    }
}

/// Lets the leader propose for some time after it has lost its followers.
fn long_lease(config: &mut triumvir_replica::Config) {
    config.raft.election_timeout_max = Duration::from_secs(10);
}

/// The participant was restarted at another address while its first call was pending.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_address_counts_although_an_earlier_registration_is_pending() {
    let mut cluster = Cluster::start(long_lease).await;
    let leader = cluster.leader().await;
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    for follower in followers {
        cluster.replicas[follower].stop().await;
    }
    let replica = &cluster.replicas[leader];
    let log = replica.status().await.unwrap().last_log;
    let first = registration("a", 1);
    let second = v1::RegisterRequest {
        address: "moved.test:1".to_owned(),
        ..first.clone()
    };
    let mut request = Request::new(first);
    request.set_timeout(Duration::from_secs(2));
    let mut client = ParticipantsClient::new(replica.channel());
    let earlier = tokio::spawn(async move { client.register(request).await });
    eventually("the first registration is proposed", || async {
        (replica.status().await?.last_log > log).then_some(())
    })
    .await;
    let later = tokio::spawn(register(replica.channel(), second));
    earlier.await.unwrap().unwrap_err();
    for follower in followers {
        cluster.replicas[follower].restart(None).await;
    }
    later.await.unwrap().unwrap();
    eventually("the new address is known", || async {
        let status = cluster.replicas[leader].status().await?;
        (status.participants[0].address == "moved.test:1").then_some(())
    })
    .await;
}

/// The leader has proposed the registration, and may still get a majority for it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_registration_without_a_majority_has_an_unknown_outcome() {
    let mut cluster = Cluster::start(long_lease).await;
    let mut leader = cluster.replicas.swap_remove(cluster.leader().await);
    for follower in &cluster.replicas {
        follower.shutdown.stop();
    }
    for follower in &mut cluster.replicas {
        follower.ended().await.unwrap();
    }
    let mut request = Request::new(registration("a", 1));
    request.set_timeout(Duration::from_secs(1));
    let mut client = ParticipantsClient::new(leader.channel());
    let refused = failure(&client.register(request).await.unwrap_err());
    assert_eq!(refused.applied, Applied::Unknown, "{refused}");
    leader.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_opens_with_hello_and_the_directory() {
    let cluster = Cluster::start(|_| {}).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let registered = register(cluster.replicas[0].channel(), registration("a", 1))
        .await
        .unwrap();
    for (index, leads) in [(leader, true), (follower, false)] {
        let replica = &cluster.replicas[index];
        let (_frames, mut incoming) = open(replica, hello(&registered, 1)).await.unwrap();
        let first = incoming.message().await.unwrap().unwrap();
        let greeting = first.hello.unwrap();
        assert_eq!(greeting.replica, replica.config.replica);
        let vote_timeout = Duration::from_millis(greeting.vote_timeout_millis);
        assert_eq!(vote_timeout, replica.config.vote_timeout);
        let mut entries = first.directory.unwrap().entries;
        assert_eq!(entries[0].name, "a");
        assert_eq!(first.epoch > 0, leads, "only a leader has an epoch");
        if leads {
            register(replica.channel(), registration("b", 2))
                .await
                .unwrap();
        }
        // The directory is also sent when the members of the cluster have changed.
        while entries.len() < 2 {
            let frame = incoming.message().await.unwrap().unwrap();
            entries = frame
                .directory
                .map_or(entries, |directory| directory.entries);
        }
        assert_eq!(entries[1].name, "b", "the new participant is announced");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_newer_process_ends_the_session_of_the_older_one() {
    let cluster = Cluster::start(|_| {}).await;
    let replica = &cluster.replicas[0];
    let older = register(replica.channel(), registration("a", 1))
        .await
        .unwrap();
    let (_frames, mut incoming) = open(replica, hello(&older, 1)).await.unwrap();
    incoming.message().await.unwrap().unwrap();
    let next = v1::RegisterRequest {
        previous: 1,
        ..registration("a", 1)
    };
    let newer = register(replica.channel(), next).await.unwrap();
    let (_newer_frames, mut newer_incoming) = open(replica, hello(&newer, 1)).await.unwrap();
    newer_incoming.message().await.unwrap().unwrap();
    let ended = loop {
        match incoming.message().await {
            Ok(Some(_)) => {}
            Ok(None) => panic!("ended without an error"),
            Err(status) => break failure(&status),
        }
    };
    assert_eq!(ended.code, Code::Superseded);
    let late = open(replica, hello(&older, 1)).await.unwrap_err();
    assert_eq!(failure(&late).code, Code::Superseded);
    let other = open(replica, hello(&newer, 2)).await.unwrap_err();
    assert_eq!(failure(&other).code, Code::OtherDisk);
    let mut stranger = hello(&newer, 1);
    stranger.cluster = "other".to_owned();
    let stranger = open(replica, stranger).await.unwrap_err();
    assert_eq!(failure(&stranger).code, Code::WrongCluster);
}
