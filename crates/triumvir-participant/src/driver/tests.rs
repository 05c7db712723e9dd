//! Tests of the driver.

use std::collections::BTreeMap;

use triumvir_protocol::{
    Answer, Ballot, Digest, Epoch, Horizon, Mode, NotJoined, Request, Rules, Terms,
};
use triumvir_storage::{Database, Options};
use triumvir_wire::v1;

use triumvir_protocol::{Branch, ParticipantId};

use super::*;
use crate::Resource;
use crate::journal::Contents;
use crate::members::context::LostQuestion;
use crate::resource::{BranchId, Recovered, ResourceError};

/// A resource that must not be called.
struct Unasked;

impl Resource for Unasked {
    async fn recover(&self, _: Vec<Recovered>) -> Result<Option<Write>, ResourceError> {
        unreachable!()
    }

    async fn prepare(
        &self,
        _: BranchId,
        _: triumvir_protocol::Payload,
    ) -> Result<Prepared, Refusal> {
        unreachable!()
    }

    async fn commit(&self, _: TxnId) -> Result<Option<Write>, ResourceError> {
        unreachable!()
    }

    async fn abort(&self, _: TxnId) -> Result<Option<Write>, ResourceError> {
        unreachable!()
    }
}

/// No call reports the end of a READ branch's transaction, so an entry for it would stay for ever.
#[tokio::test]
async fn only_branches_with_changes_are_awaited() {
    let directory = tempfile::tempdir().unwrap();
    let database = Database::open(directory.path(), &Options::default()).unwrap();
    let writes = Writes::in_redb(&database);
    let (peers, _commands) = mpsc::channel(1);
    let (_inputs, inbox) = mpsc::channel(8);
    let [reader, writing] = [1, 2].map(TxnId::from_u128);
    let (id, digest) = (ParticipantId(1), Digest([7; 32]));
    let terms = Terms {
        participants: [id].into(),
        mode: Mode::ThreePhase,
        digest,
    };
    let branch = |state| Branch {
        digest,
        state,
        results: [].into(),
    };
    let read = BranchState::Read {
        terms: terms.clone(),
        age: reader,
        released: false,
    };
    let prepared = BranchState::Prepared {
        terms,
        age: writing,
        promised: Ballot::ZERO,
        accepted: None,
    };
    let branches = BTreeMap::from([(reader, branch(read)), (writing, branch(prepared))]);
    let mut driver = Driver::new(
        Participant::restore(Rules::default(), id, Horizon::default(), branches),
        Arc::new(Unasked),
        &Config::default(),
        writes.clone(),
        Arc::new(Router::new(peers)),
        inbox,
        tokio::sync::watch::Sender::new(false),
    );
    driver.on_input(Input::Coordinator {
        replica: ReplicaId(1),
        epoch: Epoch(1),
        since: Horizon::default(),
        horizon: None,
        requests: Vec::new(),
        awaited: vec![reader, writing],
        urgent: Vec::new(),
        forbidden: Vec::new(),
        traces: Vec::new(),
    });
    assert_eq!(driver.awaited.into_keys().collect::<Vec<_>>(), [writing]);
    writes.writer.shutdown();
}

#[tokio::test]
async fn frames_wait_while_too_much_waits_for_the_disk() {
    let directory = tempfile::tempdir().unwrap();
    let database = Database::open(directory.path(), &Options::default()).unwrap();
    let writes = Writes::in_redb(&database);
    let mut config = Config::default();
    config.limits.submissions_in_flight_max = 1;
    let (peers, _commands) = mpsc::channel(1);
    let (inputs, inbox) = mpsc::channel(8);
    let id = ParticipantId(1);
    let none = BTreeMap::new();
    let mut driver = Driver::new(
        Participant::restore(Rules::default(), id, Horizon::default(), none),
        Arc::new(Unasked),
        &config,
        writes.clone(),
        Arc::new(Router::new(peers)),
        inbox,
        tokio::sync::watch::Sender::new(false),
    );
    let (go_on, held) = std::sync::mpsc::channel::<()>();
    let write = Write::new(0, move |_| {
        held.recv().unwrap();
        Ok(())
    });
    driver.batch.write(write.on_durable(|| {}));
    driver.submit();
    for _ in 0..3 {
        inputs.try_send(Input::Disconnected).unwrap();
    }
    driver.gather().await;
    assert_eq!(driver.inbox.len(), 3);
    go_on.send(()).unwrap();
    driver.submitter.wait_for_submission().await;
    driver.gather().await;
    assert_eq!(driver.inbox.len(), 0);
    writes.writer.shutdown();
}

const PREPARED: TxnId = TxnId::from_u128(5);
const DIGEST: Digest = Digest([7; 32]);

/// The driver of participant 1, which has prepared a transaction with participant 2.
fn prepared(writes: &Writes) -> Driver {
    let ids = [1, 2].map(ParticipantId);
    let state = BranchState::Prepared {
        terms: Terms::from_parts(Mode::ThreePhase, DIGEST, ids).unwrap(),
        age: PREPARED,
        promised: Ballot::ZERO,
        accepted: None,
    };
    let branch = Branch {
        digest: DIGEST,
        state,
        results: [].into(),
    };
    let branches = BTreeMap::from([(PREPARED, branch)]);
    Driver::new(
        Participant::restore(Rules::default(), ids[0], Horizon::default(), branches),
        Arc::new(Unasked),
        &Config::default(),
        writes.clone(),
        Arc::new(Router::new(mpsc::channel(1).0)),
        mpsc::channel(1).1,
        tokio::sync::watch::Sender::new(false),
    )
}

#[tokio::test]
async fn neither_a_bound_below_a_vote_nor_a_lost_cluster_is_joined() {
    let directory = tempfile::tempdir().unwrap();
    let database = Database::open(directory.path(), &Options::default()).unwrap();
    let writes = Writes::in_redb(&database);
    let mut driver = prepared(&writes);
    let (never, bound) = (Horizon::default(), Horizon(PREPARED));
    let low = Horizon(PREPARED.before());
    assert_eq!(driver.join(low), Err(NotJoined::TooEarly(PREPARED)));
    assert_eq!(driver.join(never), Ok(()));
    assert_eq!(driver.join(bound), Ok(()));
    assert_eq!(driver.join(never), Err(NotJoined::Lost));
    // A session with the lost cluster is still open.
    driver.on_input(Input::Coordinator {
        replica: ReplicaId(1),
        epoch: Epoch(1),
        since: never,
        horizon: None,
        requests: vec![(PREPARED, DIGEST, Request::Abort)],
        awaited: Vec::new(),
        urgent: Vec::new(),
        forbidden: Vec::new(),
        traces: Vec::new(),
    });
    assert_eq!(driver.calls.len(), 0);
    driver.submit();
    writes.writer.shutdown();
    let journal = Contents::load(&database).unwrap();
    assert_eq!((journal.joined.bound, journal.horizon), (bound, bound));
}

#[tokio::test]
async fn a_removed_peer_is_ignored_for_good_before_the_leader_gets_its_answer() {
    let directory = tempfile::tempdir().unwrap();
    let database = Database::open(directory.path(), &Options::default()).unwrap();
    let writes = Writes::in_redb(&database);
    let mut driver = prepared(&writes);
    let since = Horizon(PREPARED);
    driver.join(since).unwrap();
    let (reply, mut frames) = mpsc::channel(1);
    let question = v1::LostQuestion {
        number: 3,
        removed: vec![2],
        poll: Some((PREPARED, DIGEST, Request::Poll).into()),
    };
    driver.answer_lost(LostQuestion {
        replica: ReplicaId(4),
        since,
        question,
        reply,
    });
    assert!(frames.is_empty(), "nothing is durable yet");
    driver.submit();
    let report = frames.recv().await.unwrap().lost.unwrap();
    assert_eq!((report.number, report.in_doubt), (3, 1));
    assert!(report.answer.is_some());

    let restarted =
        prepared(&writes).with_marks(Contents::load(&database).unwrap().joined, Arc::default());
    for mut driver in [driver, restarted] {
        driver.on_input(Input::Peer {
            from: ParticipantId(2),
            messages: vec![(PREPARED, DIGEST, Message::Request(Request::DoCommit))],
        });
        assert_eq!(driver.calls.len(), 0);
    }
    writes.writer.shutdown();
}

/// After a crash, the journal would say *prepared* about work that is undone, and a leader could commit it.
#[tokio::test]
async fn the_only_yes_voter_undoes_nothing_before_its_acceptance_is_durable() {
    let directory = tempfile::tempdir().unwrap();
    let database = Database::open(directory.path(), &Options::default()).unwrap();
    let writes = Writes::in_redb(&database);
    let mut driver = prepared(&writes);
    let answer = Message::Answer(Answer::Read { results: [].into() });
    let read = || Input::Peer {
        from: ParticipantId(2),
        messages: vec![(PREPARED, DIGEST, answer.clone())],
    };
    let confirmed = async |driver: &mut Driver| {
        driver.submit();
        driver.confirmations.recv().await.unwrap()
    };
    // The peer answers a poll, and a fence round begins.
    driver.on_input(read());
    driver.on_timer(PREPARED, ParticipantTimer::Fence);
    let expired = confirmed(&mut driver).await;
    driver.on_confirmed(expired);
    // It answers the fence while the next timer waits for the disk.
    driver.on_timer(PREPARED, ParticipantTimer::Fence);
    let expired = confirmed(&mut driver).await;
    driver.on_input(read());
    driver.on_confirmed(expired);
    assert_eq!(driver.calls.len(), 0);
    let expired = confirmed(&mut driver).await;
    driver.on_confirmed(expired);
    assert_eq!(driver.calls.len(), 1);
    writes.writer.shutdown();
}
