//! The answers to clients while nothing fails.

use std::time::Duration;

use triumvir_wire::status::LEADER_METADATA;
use triumvir_wire::{Applied, Code, v1};

use crate::cluster::{
    Cluster, cause, commit, commit_request, decision, eventually, new_txn, outcome,
};
use crate::participant::{FakeParticipant, Vote, register, registration};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commits_at_any_replica_and_repeats_the_answer() {
    let cluster = Cluster::start(|_| {}).await;
    let (a, b) = (
        FakeParticipant::start(&cluster, "a").await,
        FakeParticipant::start(&cluster, "b").await,
    );
    for replica in &cluster.replicas {
        let mut request = commit_request(&["b", "a"], "work");
        request.mode = v1::Mode::TwoPhase.into();
        for mode in [v1::Mode::TwoPhase, v1::Mode::ThreePhase] {
            request.mode = mode.into();
            request.txn = new_txn();
            let first = commit(replica, &request).await.unwrap();
            assert_eq!(decision(first.outcome.as_ref()), v1::Decision::Commit);
            assert_eq!(first.txn, request.txn);
            let names: Vec<_> = first
                .results
                .iter()
                .map(|r| r.participant.as_str())
                .collect();
            assert_eq!(names, ["b", "a"], "in the order of the request");
            assert_eq!(
                a.ended(&request.txn).await,
                triumvir_protocol::Decision::Commit
            );
            assert_eq!(
                b.ended(&request.txn).await,
                triumvir_protocol::Decision::Commit
            );
            let again = commit(replica, &request).await.unwrap();
            assert_eq!(again, first);
        }
        let mut other = commit_request(&["b", "a"], "other work");
        other.txn = request.txn;
        let refused = commit(replica, &other).await.unwrap_err();
        assert_eq!(
            (refused.code, refused.applied),
            (Code::IdInUse, Applied::NotApplied)
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_without_an_id_gets_one() {
    let cluster = Cluster::start(|_| {}).await;
    let a = FakeParticipant::start(&cluster, "a").await;
    let mut request = commit_request(&["a"], "work");
    request.txn.clear();
    let replica = &cluster.replicas[cluster.follower().await];
    let answer = commit(replica, &request).await.unwrap();
    assert_eq!(
        a.ended(&answer.txn).await,
        triumvir_protocol::Decision::Commit
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_no_aborts_and_names_the_participant_and_the_reason() {
    let cluster = Cluster::start(|_| {}).await;
    let (a, b) = (
        FakeParticipant::start(&cluster, "a").await,
        FakeParticipant::start(&cluster, "b").await,
    );
    b.set_vote(Vote::No);
    let request = commit_request(&["a", "b"], "work");
    let answer = commit(&cluster.replicas[cluster.follower().await], &request)
        .await
        .unwrap();
    assert_eq!(decision(answer.outcome.as_ref()), v1::Decision::Abort);
    let cause = answer.outcome.unwrap().cause.unwrap();
    assert_eq!(cause.kind(), v1::abort_cause::Kind::No);
    assert_eq!(
        (cause.participant.as_str(), cause.no.unwrap().code.as_str()),
        ("b", "minimum")
    );
    assert_eq!(
        a.ended(&request.txn).await,
        triumvir_protocol::Decision::Abort
    );
}

/// A NO aborts the transaction with this content only. Until there is a record, other content may still
/// commit under the same id.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_id_that_was_refused_may_commit_with_other_content() {
    let cluster = Cluster::start(|_| {}).await;
    let a = FakeParticipant::start(&cluster, "a").await;
    a.set_vote(Vote::No);
    let replica = &cluster.replicas[cluster.leader().await];
    let request = commit_request(&["a"], "work");
    let answer = commit(replica, &request).await.unwrap();
    assert_eq!(decision(answer.outcome.as_ref()), v1::Decision::Abort);
    eventually("the leader forgets the refused transaction", || async {
        let list = replica
            .transactions()
            .list(v1::ListRequest::default())
            .await;
        list.ok()?
            .into_inner()
            .transactions
            .is_empty()
            .then_some(())
    })
    .await;
    let asked = outcome(replica, &request.txn, false).await.unwrap();
    assert_eq!((asked.state(), asked.outcome), (v1::State::NoRecord, None));
    a.set_vote(Vote::Yes);
    let mut other = commit_request(&["a"], "other work");
    other.txn = request.txn;
    let answer = commit(replica, &other).await.unwrap();
    assert_eq!(decision(answer.outcome.as_ref()), v1::Decision::Commit);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_names_the_leader_in_its_answer() {
    let cluster = Cluster::start(|_| {}).await;
    let _a = FakeParticipant::start(&cluster, "a").await;
    let leader = cluster.leader().await;
    for (index, replica) in cluster.replicas.iter().enumerate() {
        let request = commit_request(&["a"], "work");
        let answer = replica.transactions().commit(request).await.unwrap();
        let named = answer.metadata().get(LEADER_METADATA);
        let named = named.map(|leader| leader.to_str().unwrap());
        let other = (index != leader).then(|| cluster.replicas[leader].address());
        assert_eq!(named, other);
    }
}

/// The name belongs to another participant now, so the same request has other content. The error must not
/// say "not applied".
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repetition_after_a_replacement_has_an_unknown_outcome() {
    let cluster = Cluster::start(|_| {}).await;
    let _a = FakeParticipant::start(&cluster, "a").await;
    let request = commit_request(&["a"], "work");
    commit(&cluster.replicas[0], &request).await.unwrap();
    let replacement = v1::RegisterRequest {
        replace: true,
        ..registration("a", 7)
    };
    let replica = &cluster.replicas[cluster.leader().await];
    register(replica.channel(), replacement).await.unwrap();
    for replica in &cluster.replicas {
        let refused = commit(replica, &request).await.unwrap_err();
        assert_eq!(
            (refused.code, refused.applied),
            (Code::IdInUse, Applied::Unknown)
        );
    }
}

/// The resend timers are too long to matter: only the new session causes the resend.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_participant_that_reconnects_gets_missed_messages_at_once() {
    let cluster = Cluster::start(|config| {
        config.resend = Duration::from_secs(600);
        config.resend_max = Duration::from_secs(600);
    })
    .await;
    let mut a = FakeParticipant::start(&cluster, "a").await;
    a.set_vote(Vote::Silent);
    let request = commit_request(&["a"], "work");
    let replica = &cluster.replicas[cluster.leader().await];
    let back = async {
        a.received("can-commit").await;
        a.set_vote(Vote::Yes);
        a.reconnect(&cluster).await;
    };
    let (answer, ()) = tokio::join!(commit(replica, &request), back);
    assert_eq!(
        decision(answer.unwrap().outcome.as_ref()),
        v1::Decision::Commit
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_with_only_read_votes_commits() {
    let cluster = Cluster::start(|_| {}).await;
    let a = FakeParticipant::start(&cluster, "a").await;
    a.set_vote(Vote::Read);
    let request = commit_request(&["a"], "look");
    let answer = commit(&cluster.replicas[0], &request).await.unwrap();
    assert_eq!(decision(answer.outcome.as_ref()), v1::Decision::Commit);
    assert_eq!(answer.results.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_vote_aborts_after_the_vote_timeout() {
    let cluster =
        Cluster::start(|config| config.vote_timeout = std::time::Duration::from_secs(5)).await;
    let (a, b) = (
        FakeParticipant::start(&cluster, "a").await,
        FakeParticipant::start(&cluster, "b").await,
    );
    b.set_vote(Vote::Silent);
    let request = commit_request(&["a", "b"], "work");
    let answer = commit(&cluster.replicas[0], &request).await.unwrap();
    assert_eq!(
        cause(answer.outcome.as_ref()),
        v1::abort_cause::Kind::VoteTimeout
    );
    assert_eq!(answer.outcome.unwrap().cause.unwrap().participant, "b");
    assert_eq!(
        a.ended(&request.txn).await,
        triumvir_protocol::Decision::Abort
    );
    let asked = outcome(&cluster.replicas[0], &request.txn, false)
        .await
        .unwrap();
    assert_eq!(decision(asked.outcome.as_ref()), v1::Decision::Abort);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn asking_for_an_outcome_aborts_only_with_decide() {
    let cluster = Cluster::start(|_| {}).await;
    let _a = FakeParticipant::start(&cluster, "a").await;
    let replica = &cluster.replicas[cluster.follower().await];
    let request = commit_request(&["a"], "work");
    let asked = outcome(replica, &request.txn, false).await.unwrap();
    assert_eq!((asked.state(), asked.outcome), (v1::State::NoRecord, None));
    let decided = outcome(replica, &request.txn, true).await.unwrap();
    assert_eq!(
        cause(decided.outcome.as_ref()),
        v1::abort_cause::Kind::Decided
    );
    let late = commit(replica, &request).await.unwrap();
    assert_eq!(cause(late.outcome.as_ref()), v1::abort_cause::Kind::Decided);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_abort_is_answered_with_the_actual_outcome() {
    let cluster = Cluster::start(|_| {}).await;
    let a = FakeParticipant::start(&cluster, "a").await;
    let replica = &cluster.replicas[cluster.follower().await];
    let abort = async |txn: &bytes::Bytes| {
        let request = v1::AbortRequest {
            txn: txn.clone(),
            participants: Vec::new(),
        };
        replica
            .transactions()
            .abort(request)
            .await
            .unwrap()
            .into_inner()
    };

    let committed = commit_request(&["a"], "work");
    commit(replica, &committed).await.unwrap();
    let too_late = abort(&committed.txn).await;
    assert_eq!(decision(too_late.outcome.as_ref()), v1::Decision::Commit);

    a.set_vote(Vote::Silent);
    let waiting = commit_request(&["a"], "work");
    let (answer, aborted) = tokio::join!(commit(replica, &waiting), abort(&waiting.txn));
    assert_eq!(
        cause(aborted.outcome.as_ref()),
        v1::abort_cause::Kind::Requested
    );
    assert_eq!(
        cause(answer.unwrap().outcome.as_ref()),
        v1::abort_cause::Kind::Requested
    );
}
