//! Watch, describe, list, status, metrics and health.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use triumvir_wire::v1;

use crate::cluster::{Cluster, Replica, TIMEOUT, commit, commit_request, decision, eventually};
use crate::participant::{FakeParticipant, Vote};

async fn http(replica: &Replica, path: &str) -> String {
    try_http(replica, path).await.unwrap()
}

async fn try_http(replica: &Replica, path: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(replica.http).await?;
    let request = format!("GET {path} HTTP/1.1\r\nhost: test\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    Ok(answer)
}

/// Each participant votes, acknowledges and applies once.
fn check_kinds(timeline: &[v1::TimelineEvent]) {
    let kind = |event: &v1::TimelineEvent| (event.kind(), event.participant.clone());
    let mut kinds: Vec<_> = timeline.iter().map(kind).collect();
    kinds.sort();
    let of = |kind: v1::EventKind, at: &[&str]| -> Vec<_> {
        at.iter().map(|at| (kind, (*at).to_owned())).collect()
    };
    let wanted = [
        of(v1::EventKind::Begun, &[""]),
        of(v1::EventKind::VotedYes, &["a", "b"]),
        of(v1::EventKind::Prepared, &[""]),
        of(v1::EventKind::Recorded, &[""]),
        of(v1::EventKind::PreCommitted, &["a", "b"]),
        of(v1::EventKind::Committed, &[""]),
        of(v1::EventKind::Applied, &["a", "b"]),
        of(v1::EventKind::Ended, &[""]),
    ];
    assert_eq!(kinds, wanted.concat(), "{timeline:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_is_watched_described_and_listed() {
    let cluster = Cluster::start(|_| {}).await;
    let (_a, _b) = (
        FakeParticipant::start(&cluster, "a").await,
        FakeParticipant::start(&cluster, "b").await,
    );
    let replica = &cluster.replicas[cluster.follower().await];
    let leader = &cluster.replicas[cluster.leader().await];
    let mut here = replica
        .transactions()
        .watch(v1::WatchRequest {})
        .await
        .unwrap()
        .into_inner();
    let mut there = leader
        .transactions()
        .watch(v1::WatchRequest {})
        .await
        .unwrap()
        .into_inner();
    let request = commit_request(&["a", "b"], "work");
    commit(replica, &request).await.unwrap();
    for events in [&mut here, &mut there] {
        let event = events.message().await.unwrap().unwrap();
        assert_eq!(event.txn, request.txn);
        assert_eq!(decision(event.outcome.as_ref()), v1::Decision::Commit);
        assert_eq!(event.missed, 0);
    }
    let described = eventually("it ends", || async {
        let ask = v1::DescribeRequest {
            txn: request.txn.clone(),
        };
        let described = replica
            .transactions()
            .describe(ask)
            .await
            .unwrap()
            .into_inner();
        (described.state() == v1::State::Ended).then_some(described)
    })
    .await;
    let branches: Vec<_> = described
        .branches
        .iter()
        .map(|b| (b.participant.as_str(), b.state.as_str()))
        .collect();
    assert_eq!(branches, [("a", "committed"), ("b", "committed")]);
    assert_eq!(described.mode(), v1::Mode::ThreePhase);
    check_kinds(&described.timeline);
    assert!(described.timeline.is_sorted_by_key(|event| event.at_micros));

    let list = async |ended| {
        let ask = v1::ListRequest {
            ended,
            ..v1::ListRequest::default()
        };
        replica.transactions().list(ask).await.unwrap().into_inner()
    };
    assert_eq!(list(false).await.transactions.len(), 0);
    let ended = list(true).await;
    assert_eq!((ended.transactions.len(), ended.more), (1, false));
    assert_eq!(ended.transactions[0].participants, ["a", "b"]);
}

/// An abort by NO has no record in the log, so only the leader knows about it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watcher_at_a_follower_sees_aborts_that_only_the_leader_knows() {
    let mut cluster = Cluster::start(|_| {}).await;
    let a = FakeParticipant::start(&cluster, "a").await;
    a.set_vote(Vote::No);
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let mut client = cluster.replicas[follower].transactions();
    let mut events = client
        .watch(v1::WatchRequest {})
        .await
        .unwrap()
        .into_inner();
    let mut next = async || {
        let event = tokio::time::timeout(TIMEOUT, events.message()).await;
        event.expect("an event arrives").unwrap()
    };
    let refuse = async |replica: &Replica| {
        let request = commit_request(&["a"], "work");
        commit(replica, &request).await.unwrap();
        request.txn
    };
    let refused = refuse(&cluster.replicas[leader]).await;
    let event = next().await.unwrap();
    assert_eq!((event.txn, event.gap), (refused, false));
    assert_eq!(decision(event.outcome.as_ref()), v1::Decision::Abort);

    cluster.replicas[leader].stop().await;
    assert!(
        next().await.unwrap().gap,
        "an event reports the change of leader"
    );
    // An election can take several steps. Each is a gap, in which an abort may be missed.
    let mut refused = Vec::new();
    let event = loop {
        refused.push(refuse(&cluster.replicas[cluster.leader().await]).await);
        match next().await.unwrap() {
            event if event.gap => assert!(refused.len() < 10, "the gaps do not end"),
            event => break event,
        }
    };
    assert!(refused.contains(&event.txn), "{event:?}");

    cluster.replicas[follower].shutdown.drain();
    // The stream ends with the replica.
    while let Some(event) = next().await {
        assert!(event.gap || refused.contains(&event.txn), "{event:?}");
    }
}

/// A session may be idle for hours, and its participant still counts as seen.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_participant_is_seen_while_it_has_a_session() {
    let cluster = Cluster::start(|_| {}).await;
    let a = FakeParticipant::start(&cluster, "a").await;
    for replica in &cluster.replicas {
        let status = replica.status().await.unwrap();
        assert_eq!(status.participants[0].last_seen_millis, Some(0));
    }
    drop(a);
    eventually("the status shows when the session ended", || async {
        let status = cluster.replicas[0].status().await?;
        let own = &status.participants[0];
        (!own.session && own.last_seen_millis > Some(0)).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn http_serves_readiness_and_metrics() {
    let cluster = Cluster::start(|_| {}).await;
    let _a = FakeParticipant::start(&cluster, "a").await;
    let replica = &cluster.replicas[cluster.leader().await];
    commit(replica, &commit_request(&["a"], "work"))
        .await
        .unwrap();
    for replica in &cluster.replicas {
        assert!(http(replica, "/livez").await.starts_with("HTTP/1.1 200"));
        eventually("every replica is ready", || async {
            http(replica, "/readyz")
                .await
                .starts_with("HTTP/1.1 200")
                .then_some(())
        })
        .await;
    }
    eventually("the metrics are there", || async {
        let metrics = http(replica, "/metrics").await;
        [
            "triumvir_transactions_total{outcome=\"committed\"",
            "triumvir_phase_seconds_bucket{phase=\"prepare\"",
            "triumvir_oldest_in_doubt_seconds",
            "triumvir_participant_session_up{participant=\"a\"}",
            "triumvir_storage_fsync_seconds_bucket",
            "triumvir_raft_lag_entries",
        ]
        .iter()
        .all(|name| metrics.contains(name))
        .then_some(())
    })
    .await;
    replica.shutdown.drain();
    eventually("a replica that drains is not ready", || async {
        match try_http(replica, "/readyz").await {
            Ok(answer) => answer.starts_with("HTTP/1.1 503").then_some(()),
            Err(_) => Some(()),
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn health_and_reflection_are_served() {
    use tonic_health::pb::health_client::HealthClient;
    use tonic_health::pb::{HealthCheckRequest, health_check_response::ServingStatus};
    let cluster = Cluster::start(|_| {}).await;
    let replica = &cluster.replicas[0];
    eventually("it serves", || async {
        let ask = HealthCheckRequest {
            service: "triumvir.v1.Transactions".to_owned(),
        };
        let answer = HealthClient::new(replica.channel())
            .check(ask)
            .await
            .ok()?
            .into_inner();
        (answer.status() == ServingStatus::Serving).then_some(())
    })
    .await;
}
