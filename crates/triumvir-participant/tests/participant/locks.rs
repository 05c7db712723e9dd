//! Wait-die locking through the runtime.

use std::time::Duration;

use triumvir_participant::KvConfig;
use triumvir_protocol::{Answer, NoReason, Request};

use crate::fake_replica::FakeReplica;
use crate::support::*;

fn refusal(answer: Answer) -> (String, bool) {
    match answer {
        Answer::No {
            reason: NoReason::Resource {
                code, retryable, ..
            },
        } => (code.to_string(), retryable),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_younger_transaction_is_refused_and_an_older_one_waits() {
    let (fake, data) = (FakeReplica::start().await, tempfile::tempdir().unwrap());
    let kv = KvConfig {
        lock_wait: Duration::from_secs(50),
        ..KvConfig::default()
    };
    let participant =
        TestParticipant::start_kv(config("stock", data.path(), fake.address), kv).await;
    let id = fake.session("stock").await;
    let [oldest, middle, youngest] = [1, 2, 3].map(|delta| Job::one(id, &[add("a", delta)]));
    let send = |job: &Job, request| fake.send(id, job.txn, job.terms.digest, request);

    send(&middle, middle.can_commit(id));
    assert!(matches!(
        fake.answer(id, middle.txn).await,
        Answer::Yes { .. }
    ));
    send(&oldest, oldest.can_commit(id));
    send(&youngest, youngest.can_commit(id));
    assert_eq!(
        refusal(fake.answer(id, youngest.txn).await),
        ("conflict".to_owned(), true)
    );
    assert!(fake.received_nothing(oldest.txn));

    send(&middle, Request::DoCommit);
    let Answer::Yes { results: sum } = fake.answer(id, oldest.txn).await else {
        panic!()
    };
    assert_eq!(results(&sum), [Some(3)]);
    send(&oldest, Request::DoCommit);
    assert!(matches!(
        fake.answer(id, oldest.txn).await,
        Answer::Committed { .. }
    ));
    assert_eq!(participant.get(&["a"]).await, [Some(3)]);

    // A retry has a new id but keeps its age. So it is older than transactions that began after its
    // first attempt.
    let [newer, retry] = [4, 5].map(|delta| Job::one(id, &[add("a", delta)]));
    send(&newer, newer.can_commit(id));
    assert!(matches!(
        fake.answer(id, newer.txn).await,
        Answer::Yes { .. }
    ));
    let Request::CanCommit { terms, payload, .. } = retry.can_commit(id) else {
        unreachable!()
    };
    send(
        &retry,
        Request::CanCommit {
            terms,
            payload,
            age: youngest.txn,
        },
    );
    send(&newer, Request::Abort);
    let Answer::Yes { results: sum } = fake.answer(id, retry.txn).await else {
        panic!()
    };
    assert_eq!(results(&sum), [Some(8)]);
    participant.stop().await;
}

#[tokio::test]
async fn a_lock_wait_ends_at_its_limit() {
    let (fake, data) = (FakeReplica::start().await, tempfile::tempdir().unwrap());
    let kv = KvConfig {
        lock_wait: Duration::from_millis(20),
        ..KvConfig::default()
    };
    let participant =
        TestParticipant::start_kv(config("stock", data.path(), fake.address), kv).await;
    let id = fake.session("stock").await;
    let [older, holder] = [1, 2].map(|delta| Job::one(id, &[add("a", delta)]));
    let send = |job: &Job, request| fake.send(id, job.txn, job.terms.digest, request);
    send(&holder, holder.can_commit(id));
    assert!(matches!(
        fake.answer(id, holder.txn).await,
        Answer::Yes { .. }
    ));
    send(&older, older.can_commit(id));
    assert_eq!(
        refusal(fake.answer(id, older.txn).await),
        ("busy".to_owned(), true)
    );
    send(&holder, Request::Abort);
    assert_eq!(fake.answer(id, holder.txn).await, Answer::Aborted);
    participant.unlocked().await;
    participant.stop().await;
}

#[tokio::test]
async fn a_lock_wait_ends_when_the_transaction_aborts() {
    let (fake, data) = (FakeReplica::start().await, tempfile::tempdir().unwrap());
    let kv = KvConfig {
        lock_wait: Duration::from_secs(3600),
        ..KvConfig::default()
    };
    let participant =
        TestParticipant::start_kv(config("stock", data.path(), fake.address), kv).await;
    let id = fake.session("stock").await;
    let [unwanted, holder] = [1, 2].map(|delta| Job::one(id, &[add("a", delta)]));
    let send = |job: &Job, request| fake.send(id, job.txn, job.terms.digest, request);
    send(&holder, holder.can_commit(id));
    assert!(matches!(
        fake.answer(id, holder.txn).await,
        Answer::Yes { .. }
    ));
    send(&unwanted, unwanted.can_commit(id));
    send(&unwanted, Request::Abort);
    let overtaken = Answer::No {
        reason: NoReason::Overtaken,
    };
    assert_eq!(fake.answer(id, unwanted.txn).await, overtaken);
    send(&holder, Request::Abort);
    assert_eq!(fake.answer(id, holder.txn).await, Answer::Aborted);
    participant.unlocked().await;
    participant.stop().await;
}
