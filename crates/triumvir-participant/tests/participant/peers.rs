//! Participants resolve a transaction among themselves when no replica is running.

use std::net::SocketAddr;
use std::path::Path;

use tokio_stream::StreamExt as _;
use triumvir_participant::{Config, DataFolder, JournalledBranch};
use triumvir_protocol::{Answer, Ballot, Decision, Digest, Message, ParticipantId, Request, TxnId};
use triumvir_wire::v1;
use triumvir_wire::v1::peers_client::PeersClient;
use triumvir_wire::versions::Versions;

use crate::fake_replica::FakeReplica;
use crate::support::*;

struct Pair {
    fake: FakeReplica,
    folders: [tempfile::TempDir; 2],
    participants: [TestParticipant; 2],
    ids: [ParticipantId; 2],
    job: Job,
}

impl Pair {
    /// Two participants that have both voted YES on one transaction.
    async fn prepared(config: impl Fn(&str, &Path, SocketAddr) -> Config) -> Self {
        let fake = FakeReplica::start().await;
        let folders = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let orders =
            TestParticipant::start(config("orders", folders[0].path(), fake.address)).await;
        let orders_id = fake.session("orders").await;
        let stock = TestParticipant::start(config("stock", folders[1].path(), fake.address)).await;
        let ids = [orders_id, fake.session("stock").await];
        let job = Job::new(&[
            (ids[0], payload(&[put("order", 1)])),
            (ids[1], payload(&[add("left", 9)])),
        ]);
        // Both get the work at once. A participant refuses it if its peer has asked about it before.
        for id in ids {
            fake.send(id, job.txn, job.terms.digest, job.can_commit(id));
        }
        for id in ids {
            assert!(matches!(fake.answer(id, job.txn).await, Answer::Yes { .. }));
        }
        Self {
            fake,
            folders,
            participants: [orders, stock],
            ids,
            job,
        }
    }
}

#[tokio::test]
async fn a_fence_round_aborts_if_no_participant_has_pre_committed() {
    let Pair {
        fake,
        folders: _kept,
        participants: [orders, stock],
        ..
    } = Pair::prepared(impatient).await;
    fake.stop().await;
    orders.unlocked().await;
    stock.unlocked().await;
    assert_eq!(orders.get(&["order"]).await, [None]);
    assert_eq!(stock.get(&["left"]).await, [None]);
    orders.stop().await;
    stock.stop().await;
}

#[tokio::test]
async fn a_pre_committed_participant_commits_and_tells_the_other() {
    let Pair {
        fake,
        folders: _kept,
        participants: [orders, stock],
        ids,
        job,
    } = Pair::prepared(|name, data, replica| {
        // No fence round must come before the pre-commit.
        let mut impatient = impatient(name, data, replica);
        impatient.timers.fence = config(name, data, replica).timers.fence;
        impatient
    })
    .await;
    let (ballot, value) = (Ballot::ZERO, Decision::Commit);
    fake.send(
        ids[1],
        job.txn,
        job.terms.digest,
        Request::Accept { ballot, value },
    );
    while fake.answer(ids[1], job.txn).await != (Answer::Ack { ballot }) {}
    fake.stop().await;
    orders.unlocked().await;
    stock.unlocked().await;
    assert_eq!(orders.get(&["order"]).await, [Some(1)]);
    assert_eq!(stock.get(&["left"]).await, [Some(9)]);
    orders.stop().await;
    stock.stop().await;
}

#[tokio::test]
async fn restarted_participants_finish_without_any_replica() {
    let Pair {
        fake,
        folders,
        participants,
        ..
    } = Pair::prepared(config).await;
    let images = [
        crash_image(folders[0].path()),
        crash_image(folders[1].path()),
    ];
    let (replica, listen) = (
        fake.address,
        [participants[0].address, participants[1].address],
    );
    fake.stop().await;
    for participant in participants {
        participant.stop().await;
    }
    // Each participant knows the other's address from its own journal. One address has changed.
    let orders = Config {
        listen: listen[0],
        ..impatient("orders", images[0].path(), replica)
    };
    let orders = TestParticipant::start(orders).await;
    assert_eq!(orders.locks().await, [("order".to_owned(), true)]);
    let address = orders.address.to_string();
    let peer_addresses = [("orders".to_owned(), address)].into();
    let stock = Config {
        peer_addresses,
        ..impatient("stock", images[1].path(), replica)
    };
    let stock = TestParticipant::start(stock).await;
    orders.unlocked().await;
    stock.unlocked().await;
    assert_eq!(orders.get(&["order"]).await, [None]);
    assert_eq!(stock.get(&["left"]).await, [None]);
    orders.stop().await;
    stock.stop().await;
}

#[tokio::test]
async fn an_unregistered_participant_does_not_answer_about_unknown_transactions() {
    let Pair {
        fake,
        folders,
        participants: [orders, stock],
        ids,
        job,
    } = Pair::prepared(config).await;
    let image = crash_image(folders[0].path());
    let replica = fake.address;
    fake.stop().await;
    orders.stop().await;
    stock.stop().await;
    // Until the participant is registered, its folder may be an old copy.
    let orders_config = config("orders", image.path(), replica);
    let orders = TestParticipant::start(orders_config.clone()).await;
    let mut peer = PeersClient::connect(format!("http://{}", orders.address))
        .await
        .unwrap();
    let unknown = txn();
    let poll = |txn: TxnId, digest: Digest| {
        v1::PeerMessage::try_from((txn, digest, Message::Request(Request::Poll))).unwrap()
    };
    let hello = v1::PeerHello {
        versions: Some(Versions::supported().into()),
        cluster: "test".to_owned(),
        participant: ids[1].0,
    };
    let frame = v1::PeerFrame {
        hello: Some(hello),
        messages: vec![
            poll(unknown, Digest([7; 32])),
            poll(job.txn, job.terms.digest),
        ],
    };
    let frames = tokio_stream::once(frame).chain(tokio_stream::pending());
    let mut answers = peer.exchange(frames).await.unwrap().into_inner();
    'known: loop {
        let frame = within(answers.message()).await.unwrap().unwrap();
        for message in frame.messages {
            let (of, _, message): (TxnId, Digest, Message) = message.try_into().unwrap();
            assert_eq!(of, job.txn);
            if let Message::Answer(answer) = message {
                assert!(matches!(answer, Answer::Prepared { .. }), "{answer:?}");
                break 'known;
            }
        }
    }
    orders.stop().await;
    let folder = DataFolder::open(&orders_config).unwrap();
    let stored = folder.journal().branch(unknown).unwrap();
    assert_eq!(stored, JournalledBranch::Unknown);
}
