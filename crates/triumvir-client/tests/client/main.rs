//! Tests of the client with fake replicas on the loopback interface. Deadlines are checked by the
//! result of the call, never by a clock.

mod conflicts;
mod fake;
mod outbox;
mod silence;

use std::time::Duration;

use fake::{Fake, Reaction, not_leading};
use futures::StreamExt as _;
use prost::Message as _;
use tokio::net::TcpListener;
use tokio::time::timeout;
use triumvir_client::{
    AbortCause, Applied, Client, Code, CommitError, Failure, Mode, Outcome, ResultsError, State,
    Transaction, Value, WatchEvent, add, draw_txn, get, payload, put,
};
use triumvir_wire::{ids, limits, v1};

/// The timeout of a test.
const OVERALL: Duration = Duration::from_secs(60);
/// The deadline of calls that are never answered.
const SHORT: Duration = Duration::from_millis(300);
/// The deadline of calls that are answered or refused again and again.
const ENOUGH: Duration = Duration::from_secs(4);

fn client(fakes: &[&Fake]) -> Client {
    let addresses = fakes.iter().map(|fake| fake.address.clone());
    Client::builder()
        .replicas(addresses)
        .timeout(OVERALL)
        .build()
        .unwrap()
}

fn purchase(client: &Client) -> Transaction {
    client
        .transaction()
        .at("inventory", add("chair", -2).min(0))
        .at("orders", payload("an order"))
        .at("inventory", put("seen", "yes"))
}

async fn commit(transaction: Transaction) -> Result<triumvir_client::Committed, CommitError> {
    timeout(OVERALL, transaction.commit())
        .await
        .expect("every commit ends")
}

#[tokio::test]
async fn parts_of_one_participant_are_joined_and_results_come_back() {
    let fake = Fake::start(|_, _| Reaction::Commit).await;
    let txn = draw_txn();
    let committed = commit(purchase(&client(&[&fake])).id(txn).mode(Mode::TwoPhase))
        .await
        .unwrap();

    assert_eq!((committed.txn, committed.attempts), (txn, 1));
    let results = committed.results.at("inventory").unwrap();
    assert_eq!(results, [Some(Value::Integer(3)), None]);
    let missing = committed.results.at("orders").unwrap_err();
    assert_eq!(
        missing,
        ResultsError::Missing {
            participant: "orders".to_owned()
        }
    );
    assert_eq!(missing.applied(), Applied::Applied);

    let [request] = fake.requests().try_into().unwrap();
    assert_eq!(request.txn, ids::txn_bytes(txn));
    assert_eq!(request.mode(), v1::Mode::TwoPhase);
    let names: Vec<_> = request
        .parts
        .iter()
        .map(|part| part.participant.as_str())
        .collect();
    assert_eq!(names, ["inventory", "orders"]);
    let operations = v1::KvOperations::decode(request.parts[0].payload.clone()).unwrap();
    assert_eq!(operations.version, limits::KV_VERSION);
    let bounded = v1::KvAdd {
        delta: -2,
        min: Some(0),
        max: None,
    };
    assert_eq!(
        operations.operations[0].kind,
        Some(v1::kv_operation::Kind::Add(bounded))
    );
    assert_eq!(&operations.operations[1].key[..], b"seen");
}

#[tokio::test]
async fn follows_the_leader_that_is_named_and_stays_with_it() {
    let leader = Fake::start(|_, _| Reaction::Commit).await;
    let address = leader.address.clone();
    let follower = Fake::start(move |_, _| not_leading(&address)).await;
    let client = client(&[&follower]);
    commit(purchase(&client)).await.unwrap();
    commit(purchase(&client)).await.unwrap();
    assert_eq!((follower.requests().len(), leader.requests().len()), (1, 2));
    assert_eq!(
        follower.requests()[0],
        leader.requests()[0],
        "the same attempt, not another"
    );
}

#[tokio::test]
async fn an_unknown_outcome_is_resolved_by_repeating_the_same() {
    for unknown in [
        || Reaction::Fail(Code::OutcomeUnknown.into()),
        || Reaction::Fail(Code::Stopped.into()),
        || Reaction::Foreign(tonic::Code::Unavailable),
    ] {
        let fake =
            Fake::start(move |at, _| if at < 2 { unknown() } else { Reaction::Commit }).await;
        let committed = commit(purchase(&client(&[&fake]))).await.unwrap();
        let asked = fake.requests();
        assert_eq!(asked.len(), 3);
        assert!(asked.iter().all(|request| *request == asked[0]));
        assert_eq!(asked[0].txn, ids::txn_bytes(committed.txn));
    }
}

#[tokio::test]
async fn a_refused_repetition_does_not_settle_an_unknown_attempt() {
    for refusal in [Code::IdInUse, Code::IdExpired, Code::UnknownParticipant] {
        let fake = Fake::start(move |at, _| {
            Reaction::Fail(
                if at == 0 {
                    Code::OutcomeUnknown
                } else {
                    refusal
                }
                .into(),
            )
        })
        .await;
        let error = commit(purchase(&client(&[&fake]))).await.unwrap_err();
        assert!(
            matches!(error, CommitError::Unknown { .. }),
            "{refusal}: {error}"
        );
        assert_eq!(error.applied(), Applied::Unknown);
        assert_eq!(fake.requests().len(), 2);
    }
}

#[tokio::test]
async fn if_no_attempt_was_applied_the_error_is_refused() {
    let fake = Fake::start(|_, _| Reaction::Fail(Code::Busy.into())).await;
    let error = commit(purchase(&client(&[&fake])).timeout(ENOUGH))
        .await
        .unwrap_err();
    assert_eq!(
        (error.code(), error.applied()),
        ("TV0013", Applied::NotApplied)
    );
    assert!(fake.requests().len() > 1, "it was repeated");
}

#[tokio::test]
async fn a_refusal_does_not_settle_an_id_that_may_have_been_used_before() {
    for refusal in [
        Code::Busy,
        Code::Draining,
        Code::NoLeader,
        Code::TooManyOpen,
    ] {
        let fake = Fake::start(move |_, _| Reaction::Fail(refusal.into())).await;
        let again = purchase(&client(&[&fake])).id(draw_txn()).timeout(SHORT);
        let error = commit(again).await.unwrap_err();
        assert!(
            matches!(error, CommitError::Unknown { .. }),
            "{refusal}: {error}"
        );
        let fresh = purchase(&client(&[&fake]))
            .fresh_id(draw_txn())
            .timeout(ENOUGH);
        let error = commit(fresh).await.unwrap_err();
        assert_eq!(error.applied(), Applied::NotApplied, "{refusal}: {error}");
    }
}

#[tokio::test]
async fn one_unknown_attempt_makes_the_outcome_unknown() {
    let fake = Fake::start(|at, _| {
        Reaction::Fail(
            if at == 0 {
                Code::OutcomeUnknown
            } else {
                Code::Busy
            }
            .into(),
        )
    })
    .await;
    let error = commit(purchase(&client(&[&fake])).timeout(ENOUGH))
        .await
        .unwrap_err();
    assert_eq!(
        (error.code(), error.applied()),
        ("TV0002", Applied::Unknown)
    );
}

#[tokio::test]
async fn a_server_that_never_answers_leaves_the_outcome_unknown() {
    let fake = Fake::start(|_, _| Reaction::Never).await;
    let txn = draw_txn();
    let error = commit(purchase(&client(&[&fake])).id(txn).timeout(SHORT))
        .await
        .unwrap_err();
    assert!(
        matches!(&error, CommitError::Unknown { txn: named, .. } if *named == txn),
        "{error}"
    );
    assert!(!error.is_retryable());
}

#[tokio::test]
async fn calls_to_a_silent_server_time_out() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = silent.local_addr().unwrap().to_string();
    let client = Client::builder()
        .replicas([&address])
        .timeout(SHORT)
        .build()
        .unwrap();
    let error = commit(purchase(&client)).await.unwrap_err();
    assert_eq!(error.applied(), Applied::Unknown);
    let failure = timeout(OVERALL, client.describe(draw_txn()))
        .await
        .unwrap()
        .unwrap_err();
    assert_eq!(failure.applied, Applied::NotApplied);
    let status = timeout(OVERALL, client.status()).await.unwrap();
    assert!(status[0].status.is_err());
    assert_eq!(status[0].address, address, "as it was given");
    let reader = client.kv(address).unwrap();
    assert!(
        timeout(OVERALL, reader.get(["key"]))
            .await
            .unwrap()
            .is_err()
    );
    let scanned: Vec<_> = timeout(OVERALL, reader.scan("").collect()).await.unwrap();
    assert!(matches!(&scanned[..], [Err(_)]));
    drop(silent);
}

#[tokio::test]
async fn a_call_that_reached_no_replica_is_not_applied() {
    let (_port, address) = fake::refusing();
    let client = Client::builder()
        .replicas([address])
        .timeout(ENOUGH)
        .build()
        .unwrap();
    let error = commit(purchase(&client)).await.unwrap_err();
    assert_eq!(
        (error.code(), error.applied()),
        ("TV0028", Applied::NotApplied),
        "{error}"
    );
}

#[tokio::test]
async fn a_lost_replica_is_left_for_another() {
    let (_port, lost) = fake::refusing();
    let fake = Fake::start(|_, _| Reaction::Commit).await;
    let both = [lost, fake.address.clone()];
    let client = Client::builder()
        .replicas(both)
        .timeout(OVERALL)
        .build()
        .unwrap();
    commit(purchase(&client)).await.unwrap();
    assert_eq!(fake.requests().len(), 1);
}

/// Another gRPC service, or a proxy without a route, answers that it does not know the method.
#[tokio::test]
async fn an_address_of_another_service_is_left_for_the_next() {
    let other = Fake::start(|_, _| Reaction::Foreign(tonic::Code::Unimplemented)).await;
    let fake = Fake::start(|_, _| Reaction::Commit).await;
    while other.requests().is_empty() {
        // Each client begins with a random address.
        commit(purchase(&client(&[&other, &fake]))).await.unwrap();
    }
    let error = commit(purchase(&client(&[&other]))).await.unwrap_err();
    assert_eq!(
        (error.code(), error.applied()),
        ("TV0017", Applied::NotApplied)
    );
}

#[tokio::test]
async fn a_hint_to_a_leader_that_is_gone_does_not_trap_the_client() {
    let (_port, gone) = fake::refusing();
    let follower = Fake::start(move |at, _| {
        if at < 4 {
            not_leading(&gone)
        } else {
            Reaction::Commit
        }
    })
    .await;
    commit(purchase(&client(&[&follower]))).await.unwrap();
    assert_eq!(follower.requests().len(), 5);
}

/// The error is that of the replica that answers and has its address, in any order of the attempts.
#[tokio::test]
async fn with_one_replica_up_every_call_returns_its_error() {
    let (_port, gone) = fake::refusing();
    let hint = gone.clone();
    let follower = Fake::start(move |_, _| not_leading(&hint)).await;
    let client = Client::builder()
        .replicas([gone, follower.address.clone()])
        .timeout(ENOUGH)
        .build()
        .unwrap();
    for _ in 0..4 {
        let error = commit(purchase(&client)).await.unwrap_err();
        assert_eq!(
            (error.code(), error.applied()),
            ("TV0001", Applied::NotApplied)
        );
        assert!(error.to_string().contains(&follower.address), "{error}");
    }
}

#[tokio::test]
async fn an_outcome_stays_unknown_if_no_replica_can_be_reached() {
    let (_port, address) = fake::refusing();
    let builder = Client::builder().replicas([address]).timeout(ENOUGH);
    let (client, txn) = (builder.build().unwrap(), draw_txn());
    for failure in [
        client.outcome(txn).await.unwrap_err(),
        client.decide(txn).await.unwrap_err(),
        client.abort(txn).await.unwrap_err(),
    ] {
        assert_eq!(
            (failure.code, failure.applied),
            (Code::Unreachable, Applied::Unknown)
        );
    }
}

#[tokio::test]
async fn a_refusal_is_not_repeated() {
    for code in [
        Code::IdInUse,
        Code::UnknownParticipant,
        Code::Malformed,
        Code::IdAhead,
    ] {
        let refusal = move || Failure::new(code, "as the script says");
        let fake = Fake::start(move |_, _| Reaction::Fail(refusal())).await;
        let error = commit(purchase(&client(&[&fake]))).await.unwrap_err();
        assert_eq!(error, CommitError::Refused(refusal()));
        assert_eq!(fake.requests().len(), 1);
    }
}

/// An earlier attempt may have begun the transaction at another replica, which may have committed
/// it. Without one, an id that was drawn for this call proves that nothing was applied.
#[tokio::test]
async fn the_outcome_of_an_expired_id_is_unknown_if_it_was_sent_before() {
    let expired = || Reaction::Fail(Code::IdExpired.into());
    let at_once = Fake::start(move |_, _| expired()).await;
    let later = Fake::start(move |attempt, _| match attempt {
        0 => Reaction::Fail(Code::OutcomeUnknown.into()),
        _ => expired(),
    })
    .await;
    let known = |transaction| async move {
        let error = commit(transaction).await.unwrap_err();
        assert_eq!(error.code(), "TV0004");
        error.applied()
    };
    let drawn = purchase(&client(&[&at_once]));
    assert_eq!(known(drawn.clone()).await, Applied::NotApplied);
    assert_eq!(known(drawn.id(draw_txn())).await, Applied::Unknown);
    let repeated = purchase(&client(&[&later]));
    assert_eq!(known(repeated).await, Applied::Unknown);
}

#[tokio::test]
async fn an_invalid_answer_leaves_the_outcome_unknown() {
    let fake = Fake::start(|_, _| Reaction::Invalid).await;
    let error = commit(purchase(&client(&[&fake]))).await.unwrap_err();
    assert_eq!(error.applied(), Applied::Unknown);
}

#[tokio::test]
async fn an_invalid_transaction_is_refused_before_it_is_sent() {
    let fake = Fake::start(|_, _| Reaction::Commit).await;
    let client = client(&[&fake]);
    let empty = client.transaction();
    let twice = purchase(&client).at("orders", get("key"));
    let large = client
        .transaction()
        .at("a", payload(vec![0; limits::PAYLOAD_BYTES_MAX + 1]));
    let part = || payload(vec![0; limits::PAYLOAD_BYTES_MAX]);
    let huge = (0..5).fold(client.transaction(), |all, at| {
        all.at(format!("p{at}"), part())
    });
    let many = (0..65).fold(client.transaction(), |all, at| {
        all.at(format!("p{at}"), get("key"))
    });
    let late = purchase(&client).timeout(Duration::ZERO);
    for (transaction, code) in [
        (empty, Code::NoParticipants),
        (twice, Code::ParticipantTwice),
        (large, Code::PayloadTooLarge),
        (huge, Code::RequestTooLarge),
        (many, Code::TooManyParticipants),
        (late, Code::BadDeadline),
    ] {
        let error = commit(transaction).await.unwrap_err();
        assert_eq!(
            (error.code(), error.applied()),
            (code.as_str(), Applied::NotApplied)
        );
    }
    assert!(fake.requests().is_empty());
}

#[tokio::test]
async fn without_a_record_the_outcome_is_unknown_until_it_is_decided() {
    let fake = Fake::start(|_, _| Reaction::Commit).await;
    let client = client(&[&fake]);
    let report = client.outcome(draw_txn()).await.unwrap();
    assert_eq!(
        (report.state, report.applied()),
        (State::NoRecord, Applied::Unknown)
    );
    let report = client.decide(draw_txn()).await.unwrap();
    assert!(matches!(
        report.outcome,
        Some(Outcome::Aborted(AbortCause::Unexplained { .. }))
    ));
    assert_eq!(report.applied(), Applied::NotApplied);
    assert!(
        client
            .list(true, 10, None)
            .await
            .unwrap()
            .transactions
            .is_empty()
    );
}

#[tokio::test]
async fn a_watch_ends_if_no_replica_answers_in_time() {
    let (_port, address) = fake::refusing();
    let builder = Client::builder().replicas([address]).timeout(ENOUGH);
    let watch = builder.build().unwrap().watch();
    let seen: Vec<_> = timeout(OVERALL, watch.collect()).await.unwrap();
    assert!(
        matches!(&seen[..], [Err(failure)] if failure.code == Code::Unreachable),
        "{seen:?}"
    );
}

#[tokio::test]
async fn a_watch_continues_after_a_lost_stream_with_a_gap() {
    let fake = Fake::start(|_, _| Reaction::Commit).await;
    let watch = client(&[&fake]).watch();
    let seen: Vec<_> = timeout(OVERALL, watch.take(4).collect()).await.unwrap();
    assert!(
        matches!(
            &seen[..],
            [
                Ok(WatchEvent::Ended { .. }),
                Ok(WatchEvent::Gap), // From the replica.
                Ok(WatchEvent::Gap), // From the client.
                Ok(WatchEvent::Ended { .. })
            ]
        ),
        "{seen:?}"
    );
}
