//! Failing resources: decisions are carried out anyway, and no message leaves before its record is
//! durable.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use triumvir_participant::{
    BranchId, Payload, Prepared, Recovered, Refusal, Resource, ResourceError, RunError,
    StorageError, TxnId, Write,
};
use triumvir_protocol::{Answer, NoReason, Request};

use crate::fake_replica::FakeReplica;
use crate::support::*;

/// A resource that votes YES on everything and fails as configured.
#[derive(Default)]
struct Failing {
    /// How many calls of `commit` still fail.
    commits: Arc<AtomicUsize>,
    /// Whether the write of `prepare` fails.
    write: bool,
    /// Size of the results, in bytes.
    results: usize,
    /// Number of calls of `abort`.
    aborts: Arc<AtomicUsize>,
}

impl Resource for Failing {
    async fn recover(&self, live: Vec<Recovered>) -> Result<Option<Write>, ResourceError> {
        assert!(live.is_empty());
        Ok(None)
    }

    async fn prepare(&self, _: BranchId, _: Payload) -> Result<Prepared, Refusal> {
        let fails = self.write;
        let write = Write::new(0, move |_| match fails {
            true => Err(StorageError::Corrupted("the resource's table".to_owned())),
            false => Ok(()),
        });
        Ok(Prepared::Yes {
            results: vec![0; self.results].into(),
            write: Some(write),
        })
    }

    async fn commit(&self, _: TxnId) -> Result<Option<Write>, ResourceError> {
        let before = self
            .commits
            .try_update(Ordering::SeqCst, Ordering::SeqCst, |left| {
                left.checked_sub(1)
            });
        match before {
            Ok(_) => Err(ResourceError::new("not now")),
            Err(_) => Ok(None),
        }
    }

    async fn abort(&self, _: TxnId) -> Result<Option<Write>, ResourceError> {
        self.aborts.fetch_add(1, Ordering::SeqCst);
        Ok(None)
    }
}

#[tokio::test]
async fn a_commit_that_fails_is_repeated_until_it_succeeds() {
    let (fake, data) = (FakeReplica::start().await, tempfile::tempdir().unwrap());
    let commits = Arc::new(AtomicUsize::new(2));
    let resource = Failing {
        commits: commits.clone(),
        ..Failing::default()
    };
    let config = config("failing", data.path(), fake.address);
    let participant = TestParticipant::start_with(config, |_| Box::new(resource)).await;
    let id = fake.session("failing").await;
    let job = Job::new(&[(id, Payload::from([]))]);
    fake.send(id, job.txn, job.terms.digest, job.can_commit(id));
    assert!(matches!(fake.answer(id, job.txn).await, Answer::Yes { .. }));
    fake.send(id, job.txn, job.terms.digest, Request::DoCommit);
    assert!(matches!(
        fake.answer(id, job.txn).await,
        Answer::Committed { .. }
    ));
    assert_eq!(commits.load(Ordering::SeqCst), 0);
    participant.stop().await;
}

#[tokio::test]
async fn a_failed_force_stops_the_process_before_the_vote_is_sent() {
    let (fake, data) = (FakeReplica::start().await, tempfile::tempdir().unwrap());
    let resource = Failing {
        write: true,
        ..Failing::default()
    };
    let config = config("failing", data.path(), fake.address);
    let participant = TestParticipant::start_with(config, |_| Box::new(resource)).await;
    let id = fake.session("failing").await;
    let job = Job::new(&[(id, Payload::from([]))]);
    fake.send(id, job.txn, job.terms.digest, job.can_commit(id));
    assert!(matches!(participant.end().await, RunError::Storage(_)));
    assert!(fake.received_nothing(job.txn));
}

/// The resource's results are known before the vote, so the participant can still refuse them.
#[tokio::test]
async fn what_exceeds_the_memory_budget_is_refused_and_may_be_repeated() {
    let (fake, data) = (FakeReplica::start().await, tempfile::tempdir().unwrap());
    let largest = triumvir_wire::limits::PAYLOAD_BYTES_MAX;
    let resource = Failing {
        results: largest,
        ..Failing::default()
    };
    let mut config = config("failing", data.path(), fake.address);
    config.limits.memory_budget_bytes = 2 * largest;
    let participant = TestParticipant::start_with(config, |_| Box::new(resource)).await;
    let id = fake.session("failing").await;
    let vote = async |payload: usize| {
        let job = Job::new(&[(id, vec![0; payload].into())]);
        fake.send(id, job.txn, job.terms.digest, job.can_commit(id));
        (fake.answer(id, job.txn).await, job)
    };
    let is_refused = |answer: &Answer| {
        matches!(answer, Answer::No { reason }
        if reason.code() == "memory-budget" && reason.is_retryable())
    };
    let (first, first_job) = vote(0).await;
    assert!(matches!(first, Answer::Yes { .. }));
    // This payload fits, its results do not.
    let (second, _) = vote(1).await;
    assert!(is_refused(&second));
    let (third, _) = vote(largest).await;
    assert!(is_refused(&third));
    fake.send(id, first_job.txn, first_job.terms.digest, Request::DoCommit);
    assert!(matches!(
        fake.answer(id, first_job.txn).await,
        Answer::Committed { .. }
    ));
    for _ in 0..3 {
        let (answer, job) = vote(largest).await;
        assert!(matches!(answer, Answer::Yes { .. }));
        fake.send(id, job.txn, job.terms.digest, Request::DoCommit);
        assert!(matches!(
            fake.answer(id, job.txn).await,
            Answer::Committed { .. }
        ));
    }
    participant.stop().await;
}

#[tokio::test]
async fn results_too_large_for_a_message_are_refused_and_undone() {
    let (fake, data) = (FakeReplica::start().await, tempfile::tempdir().unwrap());
    let aborts = Arc::new(AtomicUsize::new(0));
    let resource = Failing {
        results: triumvir_wire::limits::PAYLOAD_BYTES_MAX + 1,
        aborts: aborts.clone(),
        // The write must not be carried out.
        write: true,
        ..Failing::default()
    };
    let config = config("failing", data.path(), fake.address);
    let participant = TestParticipant::start_with(config, |_| Box::new(resource)).await;
    let id = fake.session("failing").await;
    let job = Job::new(&[(id, Payload::from([]))]);
    fake.send(id, job.txn, job.terms.digest, job.can_commit(id));
    let answer = fake.answer(id, job.txn).await;
    let Answer::No {
        reason: NoReason::Resource {
            code, retryable, ..
        },
    } = answer
    else {
        panic!("{answer:?}")
    };
    assert_eq!((&*code, retryable), ("results-too-large", false));
    let undone = async {
        while aborts.load(Ordering::SeqCst) == 0 {
            tokio::task::yield_now().await;
        }
    };
    within(undone).await;
    participant.stop().await;
    assert_eq!(aborts.load(Ordering::SeqCst), 1);
}
