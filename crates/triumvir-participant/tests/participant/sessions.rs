//! Votes and outcomes through a session, and reads during a transaction.

use std::time::Duration;

use triumvir_participant::KvConfig;
use triumvir_protocol::{
    Answer, Ballot, Decision, Horizon, HorizonNotice, Message, NoReason, Request, TxnId,
};
use triumvir_wire::v1::kv_operation::Kind;
use triumvir_wire::{Code, Failure, v1};

use crate::fake_replica::FakeReplica;
use crate::support::*;

#[tokio::test]
async fn a_transaction_commits_in_three_phases() {
    let (fake, data) = (FakeReplica::start().await, tempfile::tempdir().unwrap());
    let participant = TestParticipant::start(config("orders", data.path(), fake.address)).await;
    let id = fake.session("orders").await;

    let job = Job::one(id, &[put("order/1", 7), add("stock", 5), get("stock")]);
    let send = |request| fake.send(id, job.txn, job.terms.digest, request);
    send(job.can_commit(id));
    let Answer::Yes { results: found } = fake.answer(id, job.txn).await else {
        panic!()
    };
    assert_eq!(results(&found), [None, Some(5), Some(5)]);
    assert_eq!(
        participant.locks().await,
        [("order/1".to_owned(), true), ("stock".to_owned(), true)]
    );

    // A repeated can-commit gets the same vote.
    send(job.can_commit(id));
    assert!(matches!(fake.answer(id, job.txn).await, Answer::Yes { results } if results == found));

    let ballot = Ballot::ZERO;
    send(Request::Accept {
        ballot,
        value: Decision::Commit,
    });
    assert_eq!(fake.answer(id, job.txn).await, Answer::Ack { ballot });
    send(Request::DoCommit);
    let committed = loop {
        match fake.answer(id, job.txn).await {
            Answer::Decided => {}
            other => break other,
        }
    };
    assert_eq!(committed, Answer::Committed { results: None });
    assert_eq!(
        participant.get(&["order/1", "stock", "none"]).await,
        [Some(7), Some(5), None]
    );
    assert_eq!(participant.locks().await, []);
    participant.stop().await;
}

#[tokio::test]
async fn invalid_operations_are_refused_with_a_reason() {
    let (fake, data) = (FakeReplica::start().await, tempfile::tempdir().unwrap());
    let participant = TestParticipant::start(config("stock", data.path(), fake.address)).await;
    let id = fake.session("stock").await;
    let unknown = v1::KvOperation {
        key: "k".into(),
        kind: None,
    };
    let expect = Kind::Expect(v1::KvExpect {
        value: Some(v1::KvValue { kind: None }),
    });
    let jobs = [
        (Job::new(&[(id, [0xff; 20].as_slice().into())]), "malformed"),
        (Job::one(id, &[unknown]), "malformed"),
        (Job::one(id, &[op("k", expect)]), "malformed"),
        (Job::one(id, &[add("k", -1)]), "minimum"),
        (Job::one(id, &vec![get("k"); 1025]), "too-large"),
    ];
    for (job, expected) in jobs {
        fake.send(id, job.txn, job.terms.digest, job.can_commit(id));
        let answer = fake.answer(id, job.txn).await;
        let Answer::No {
            reason:
                NoReason::Resource {
                    code,
                    detail,
                    retryable,
                },
        } = answer
        else {
            panic!("{answer:?}")
        };
        assert_eq!((&*code, retryable), (expected, false), "{detail}");
        // The refusal is final.
        fake.send(id, job.txn, job.terms.digest, job.can_commit(id));
        assert!(matches!(fake.answer(id, job.txn).await, Answer::No { .. }));
    }
    assert_eq!(participant.locks().await, []);
    participant.stop().await;
}

#[tokio::test]
async fn a_read_waits_for_a_key_in_doubt_until_its_deadline() {
    let (fake, data) = (FakeReplica::start().await, tempfile::tempdir().unwrap());
    let kv = KvConfig {
        read_wait: Duration::from_millis(10),
        ..KvConfig::default()
    };
    let participant =
        TestParticipant::start_kv(config("orders", data.path(), fake.address), kv).await;
    let id = fake.session("orders").await;
    let job = Job::one(id, &[put("a", 1)]);
    fake.send(id, job.txn, job.terms.digest, job.can_commit(id));
    fake.answer(id, job.txn).await;

    let mut reads = participant.reads().await;
    let get = || v1::GetRequest {
        keys: vec!["b".into(), "a".into()],
    };
    let failure = Failure::from_status(&reads.get(get()).await.unwrap_err());
    assert_eq!(failure.code, Code::KeyInDoubt);
    assert!(failure.detail.contains(&job.txn.to_string()), "{failure}");
    let scan = reads
        .scan(v1::ScanRequest {
            prefix: "a".into(),
            ..v1::ScanRequest::default()
        })
        .await;
    assert_eq!(
        Failure::from_status(&scan.unwrap_err()).code,
        Code::KeyInDoubt
    );
    // Other keys can be read.
    assert_eq!(participant.get(&["b"]).await, [None]);

    // Calls with a longer deadline see the outcome.
    let waiting = tokio::spawn(async move {
        let mut get = tonic::Request::new(get());
        get.set_timeout(Duration::from_secs(50));
        let values = reads.get(get).await.unwrap().into_inner().values;
        let mut scan = tonic::Request::new(v1::ScanRequest::default());
        scan.set_timeout(Duration::from_secs(50));
        let mut scan = reads.scan(scan).await.unwrap().into_inner();
        let entries = scan.message().await.unwrap().unwrap().entries;
        (values, entries)
    });
    fake.send(id, job.txn, job.terms.digest, Request::DoCommit);
    let (values, entries) = within(waiting).await.unwrap();
    let numbers: Vec<_> = values
        .into_iter()
        .map(|value| value.value.map(integer))
        .collect();
    assert_eq!(numbers, [None, Some(1)]);
    let [entry] = entries.try_into().unwrap();
    assert_eq!(
        (&*entry.key, entry.value.map(integer)),
        (b"a".as_slice(), Some(1))
    );
    participant.stop().await;
}

#[tokio::test]
async fn a_read_voter_keeps_its_locks_until_the_outcome_and_its_vote_until_the_horizon() {
    let (fake, data) = (FakeReplica::start().await, tempfile::tempdir().unwrap());
    let participant = TestParticipant::start(config("orders", data.path(), fake.address)).await;
    let id = fake.session("orders").await;
    let job = Job::one(id, &[get("a")]);
    let send = |request| fake.send(id, job.txn, job.terms.digest, request);
    send(job.can_commit(id));
    assert!(matches!(
        fake.answer(id, job.txn).await,
        Answer::Read { .. }
    ));
    assert_eq!(participant.locks().await, [("a".to_owned(), false)]);
    send(Request::Abort);
    participant.unlocked().await;
    // The vote is still known.
    send(job.can_commit(id));
    assert!(matches!(
        fake.answer(id, job.txn).await,
        Answer::Read { .. }
    ));

    // Its record has not ended.
    let (horizon, open) = (Horizon(job.txn), [job.txn].into());
    fake.tell_horizon(
        id,
        HorizonNotice {
            horizon,
            open,
            ..HorizonNotice::default()
        },
    );
    send(job.can_commit(id));
    assert!(matches!(
        fake.answer(id, job.txn).await,
        Answer::Read { .. }
    ));

    let open = [].into();
    fake.tell_horizon(
        id,
        HorizonNotice {
            horizon,
            open,
            ..HorizonNotice::default()
        },
    );
    send(job.can_commit(id));
    assert_eq!(
        fake.answer(id, job.txn).await,
        Answer::Forgotten { horizon }
    );
    participant.stop().await;
}

#[tokio::test]
async fn a_branch_in_doubt_asks_the_replicas() {
    let (fake, data) = (FakeReplica::start().await, tempfile::tempdir().unwrap());
    let participant = TestParticipant::start(impatient("orders", data.path(), fake.address)).await;
    let id = fake.session("orders").await;
    // This peer does not exist, so only the replica can resolve the branch.
    let nowhere = triumvir_protocol::ParticipantId(99);
    let job = Job::new(&[(id, payload(&[put("a", 1)])), (nowhere, payload(&[]))]);
    fake.send(id, job.txn, job.terms.digest, job.can_commit(id));
    assert!(matches!(fake.answer(id, job.txn).await, Answer::Yes { .. }));
    for _ in 0..2 {
        let inquiry = loop {
            if let Message::Inquiry(inquiry) = fake.receive(id, job.txn).await {
                break inquiry;
            }
        };
        assert_eq!(inquiry.terms, job.terms);
    }
    fake.send(id, job.txn, job.terms.digest, Request::Abort);
    assert_eq!(fake.answer(id, job.txn).await, Answer::Aborted);
    assert_eq!(participant.get(&["a"]).await, [None]);
    participant.stop().await;
}

#[tokio::test]
async fn a_lost_session_is_opened_again() {
    let data = tempfile::tempdir().unwrap();
    let first = FakeReplica::start().await;
    let second = FakeReplica::start().await;
    // The second replica does not know the registration, so sessions with it fail and are retried.
    // The port numbers decide which of the two replicas gets the first registration request.
    second.lose_leader();
    let mut config = config("orders", data.path(), first.address);
    config.replicas.push(second.address.to_string());
    let participant = TestParticipant::start(config).await;
    let id = first.session("orders").await;
    let job = Job::one(id, &[put("a", 1)]);
    first.send(id, job.txn, job.terms.digest, job.can_commit(id));
    assert!(matches!(
        first.answer(id, job.txn).await,
        Answer::Yes { .. }
    ));
    first.drop_sessions();
    assert_eq!(first.session("orders").await, id);
    first.send(id, job.txn, job.terms.digest, Request::DoCommit);
    assert!(matches!(
        first.answer(id, job.txn).await,
        Answer::Committed { .. }
    ));
    assert!(second.received_nothing(TxnId::default()));
    participant.stop().await;
}

#[tokio::test]
async fn a_branch_in_doubt_asks_as_soon_as_a_session_is_up() {
    let (fake, data) = (FakeReplica::start().await, tempfile::tempdir().unwrap());
    let mut config = config("orders", data.path(), fake.address);
    // Too long for the test to wait for.
    config.timers.inquire = Duration::from_secs(3600);
    config.timers.fence = config.timers.inquire;
    let participant = TestParticipant::start(config).await;
    let id = fake.session("orders").await;
    let job = Job::one(id, &[put("a", 1)]);
    fake.send(id, job.txn, job.terms.digest, job.can_commit(id));
    assert!(matches!(fake.answer(id, job.txn).await, Answer::Yes { .. }));
    assert!(fake.received_nothing(job.txn));
    fake.drop_sessions();
    assert!(matches!(
        fake.receive(id, job.txn).await,
        Message::Inquiry(inquiry) if inquiry.terms == job.terms
    ));
    participant.stop().await;
}
