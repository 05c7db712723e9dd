//! Limits: requests that are refused and have no effect, and outcomes that are forgotten.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use triumvir_wire::{Applied, Code, limits, v1};
use uuid::{NoContext, Timestamp, Uuid};

use crate::cluster::{Cluster, commit, commit_request, decision, eventually, failure, outcome};
use crate::participant::{FakeParticipant, Vote};

fn id_of_second(seconds: u64) -> Bytes {
    let at = Timestamp::from_unix(NoContext, seconds, 0);
    Bytes::copy_from_slice(Uuid::new_v7(at).as_bytes())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_invalid_request_is_refused_with_its_own_code() {
    let cluster = Cluster::start(|config| config.payload_max_bytes = 1000).await;
    let _a = FakeParticipant::start(&cluster, "a").await;
    let replica = &cluster.replicas[cluster.follower().await];
    let (seconds, _) = Uuid::now_v7().get_timestamp().unwrap().to_unix();
    let mut ahead = commit_request(&["a"], "work");
    ahead.txn = id_of_second(seconds + 3600);
    let mut malformed = commit_request(&["a"], "work");
    malformed.txn = Bytes::from_static(b"short");
    for (request, code) in [
        (
            commit_request(&["nobody"], "work"),
            Code::UnknownParticipant,
        ),
        (commit_request(&[], "work"), Code::NoParticipants),
        (commit_request(&["a", "a"], "work"), Code::ParticipantTwice),
        (
            commit_request(&["a"; 65], "work"),
            Code::TooManyParticipants,
        ),
        (
            commit_request(&["a"], &"x".repeat(1001)),
            Code::PayloadTooLarge,
        ),
        (ahead, Code::IdAhead),
        (malformed, Code::Malformed),
    ] {
        let refused = commit(replica, &request).await.unwrap_err();
        assert_eq!(
            (refused.code, refused.applied),
            (code, Applied::NotApplied),
            "{refused}"
        );
        assert!(refused.leader.is_some(), "the error names the leader");
    }
}

/// The commits of earlier frames still get their answers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frame_with_too_many_commits_is_refused() {
    let cluster = Cluster::start(|_| {}).await;
    let _a = FakeParticipant::start(&cluster, "a").await;
    let numbered = |number| v1::NumberedCommit {
        number,
        request: Some(commit_request(&["a"], "work")),
        timeout_millis: 0,
    };
    let frames = [1, limits::FRAME_COMMITS_MAX + 1].map(|count| v1::CommitFrame {
        commits: (0..count as u64).map(numbered).collect(),
    });
    let replica = &cluster.replicas[cluster.leader().await];
    let frames = futures::stream::iter(frames);
    let answers = replica.transactions().commit_many(frames).await.unwrap();
    let mut answers = answers.into_inner();
    let first = answers.message().await.unwrap().unwrap();
    assert_eq!(first.answers.len(), 1);
    let refused = failure(&answers.message().await.unwrap_err());
    assert_eq!(refused.code, Code::RequestTooLarge, "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_beyond_inflight_max_are_refused() {
    let cluster = Cluster::start(|config| config.inflight_max = 1).await;
    let a = FakeParticipant::start(&cluster, "a").await;
    a.set_vote(Vote::Silent);
    let replica = &cluster.replicas[cluster.leader().await];
    let waiting = commit_request(&["a"], "work");
    let more = async {
        a.received("can-commit").await;
        let refused = commit(replica, &commit_request(&["a"], "more"))
            .await
            .unwrap_err();
        a.set_vote(Vote::Yes);
        refused
    };
    let (answer, refused) = tokio::join!(commit(replica, &waiting), more);
    assert_eq!(
        (refused.code, refused.applied),
        (Code::Busy, Applied::NotApplied)
    );
    assert_eq!(
        decision(answer.unwrap().outcome.as_ref()),
        v1::Decision::Commit
    );
}

/// What the leader has taken up is committed, although the budget is used up.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_beyond_the_memory_budget_are_refused() {
    let cluster = Cluster::start(|config| {
        config.request_max_bytes = 100_000;
        // Requests count from their arrival. Two must fit even if all ten arrive at once.
        config.memory_budget_bytes = 800_000;
    })
    .await;
    let a = FakeParticipant::start(&cluster, "a").await;
    a.set_vote(Vote::Silent);
    let replica = &cluster.replicas[cluster.leader().await];
    let large = "x".repeat(50_000);
    let requests: Vec<_> = (0..10).map(|_| commit_request(&["a"], &large)).collect();
    let calls = requests.iter().map(|request| commit(replica, request));
    let mut calls: FuturesUnordered<_> = calls.collect();
    let first = calls.next().await.unwrap().unwrap_err();
    assert_eq!(
        (first.code, first.applied),
        (Code::MemoryBudget, Applied::NotApplied)
    );
    a.set_vote(Vote::Yes);
    let (mut committed, mut refused) = (0, 1);
    while let Some(answer) = calls.next().await {
        match answer {
            Ok(answer) => {
                assert_eq!(decision(answer.outcome.as_ref()), v1::Decision::Commit);
                committed += 1;
            }
            Err(failure) => {
                assert_eq!(failure.code, Code::MemoryBudget, "{failure}");
                refused += 1;
            }
        }
    }
    assert!(committed >= 2, "{committed} committed, {refused} refused");
    for _ in 0..10 {
        eventually("there is room again", || async {
            commit(replica, &commit_request(&["a"], &large)).await.ok()
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_content_under_the_id_of_a_transaction_in_flight_is_refused() {
    let cluster = Cluster::start(|_| {}).await;
    let a = FakeParticipant::start(&cluster, "a").await;
    a.set_vote(Vote::Silent);
    let replica = &cluster.replicas[cluster.leader().await];
    let first = commit_request(&["a"], "work");
    let other = v1::CommitRequest {
        txn: first.txn.clone(),
        ..commit_request(&["a"], "other")
    };
    let more = async {
        a.received("can-commit").await;
        let refused = commit(replica, &other).await.unwrap_err();
        a.set_vote(Vote::Yes);
        refused
    };
    let (answer, refused) = tokio::join!(commit(replica, &first), more);
    assert_eq!(
        (refused.code, refused.applied),
        (Code::IdContested, Applied::NotApplied)
    );
    assert!(answer.is_ok());
}

/// More callers ask for the outcome of one transaction in flight than are allowed to wait. No
/// answer may say "not applied".
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_in_flight_is_never_reported_as_not_applied() {
    let cluster = Cluster::start(|config| config.inflight_max = 1).await;
    let a = FakeParticipant::start(&cluster, "a").await;
    a.set_vote(Vote::Silent);
    let replica = &cluster.replicas[cluster.leader().await];
    let request = commit_request(&["a"], "work");
    let calls = (0..8).map(|_| async {
        let mut timed = tonic::Request::new(request.clone());
        timed.set_timeout(Duration::from_secs(2));
        replica.transactions().commit(timed).await.unwrap_err()
    });
    for status in futures::future::join_all(calls).await {
        assert_eq!(failure(&status).applied, Applied::Unknown, "{status}");
    }
}

/// The refused call must not have an effect when the transaction is aborted later.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_abort_that_is_refused_as_busy_notifies_no_participant() {
    let cluster = Cluster::start(|config| config.inflight_max = 1).await;
    let a = FakeParticipant::start(&cluster, "a").await;
    let b = FakeParticipant::start(&cluster, "b").await;
    a.set_vote(Vote::Silent);
    let replica = &cluster.replicas[cluster.leader().await];
    let request = commit_request(&["a"], "work");
    let waiting = futures::future::join_all((0..4).map(|_| commit(replica, &request)));
    let txn = commit_request(&["b"], "work").txn;
    let refused = async {
        eventually("the maximum number of callers wait", || async {
            let refused = outcome(replica, &txn, false).await.err()?;
            (refused.code == Code::Busy).then_some(())
        })
        .await;
        let abort = v1::AbortRequest {
            txn: txn.clone(),
            participants: vec!["b".to_owned()],
        };
        let refused = replica.transactions().abort(abort).await.unwrap_err();
        a.set_vote(Vote::Yes);
        failure(&refused).code
    };
    let (_, refused) = tokio::join!(waiting, refused);
    assert_eq!(refused, Code::Busy);
    let aborted = outcome(replica, &txn, true).await.unwrap();
    assert_eq!(decision(aborted.outcome.as_ref()), v1::Decision::Abort);
    commit(replica, &commit_request(&["b"], "more"))
        .await
        .unwrap();
    assert!(!b.has_received("abort"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ids_older_than_the_retention_are_refused() {
    let cluster = Cluster::start(|config| config.retention = Duration::from_millis(500)).await;
    let a = FakeParticipant::start(&cluster, "a").await;
    let replica = &cluster.replicas[cluster.follower().await];
    let request = eventually("a commit before its id has expired", || async {
        let request = commit_request(&["a"], "work");
        commit(replica, &request).await.ok().map(|_| request)
    })
    .await;
    eventually("the horizon passes it", || async {
        let refused = commit(replica, &request).await.err()?;
        (refused.code == Code::IdExpired).then_some(())
    })
    .await;
    eventually("the follower has applied that horizon", || async {
        (replica.status().await?.horizon > request.txn).then_some(())
    })
    .await;
    drop(a);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn at_most_outcomes_max_outcomes_are_kept() {
    let cluster = Cluster::start(|config| config.outcomes_max = Some(5)).await;
    let _a = FakeParticipant::start(&cluster, "a").await;
    let replica = &cluster.replicas[cluster.leader().await];
    for _ in 0..20 {
        commit(replica, &commit_request(&["a"], "work"))
            .await
            .unwrap();
    }
    eventually("the oldest outcomes are forgotten", || async {
        (replica.status().await?.ended <= 5).then_some(())
    })
    .await;
}
