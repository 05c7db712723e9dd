//! Property tests of the conversions: every message is read back unchanged. Invalid input causes no
//! panic and no invalid value.

use std::collections::BTreeSet;

use bytes::Bytes;
use proptest::collection::{btree_set, vec};
use proptest::option;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use prost::Message as _;
use triumvir_protocol::{
    Accepted, Answer, Ballot, Decision, Digest, Horizon, HorizonNotice, Inquiry, Message, Mode,
    NoReason, ParticipantId, Payload, Request, Terms, TxnId,
};
use triumvir_wire::{Failure, WireError, limits, message, v1};

type About<T> = (TxnId, Digest, T);

fn txn() -> impl Strategy<Value = TxnId> {
    any::<u128>().prop_map(TxnId::from_u128)
}

fn mode() -> impl Strategy<Value = Mode> {
    prop_oneof![Just(Mode::ThreePhase), Just(Mode::TwoPhase)]
}

fn value() -> impl Strategy<Value = Decision> {
    prop_oneof![Just(Decision::Commit), Just(Decision::Abort)]
}

fn ballot() -> impl Strategy<Value = Ballot> {
    any::<(u32, u32)>().prop_map(|(round, proposer)| Ballot { round, proposer })
}

fn accepted() -> impl Strategy<Value = Accepted> {
    (ballot(), value()).prop_map(|(ballot, value)| Accepted { ballot, value })
}

fn payload() -> impl Strategy<Value = Payload> {
    vec(any::<u8>(), 0..64).prop_map(Payload::from)
}

fn list() -> impl Strategy<Value = BTreeSet<u32>> {
    btree_set(1..=u32::MAX, 1..=limits::PARTICIPANTS_MAX)
}

fn terms(digest: [u8; 32]) -> impl Strategy<Value = Terms> {
    (mode(), list()).prop_map(move |(mode, list)| {
        Terms::from_parts(mode, Digest(digest), list.into_iter().map(ParticipantId)).unwrap()
    })
}

fn reason() -> impl Strategy<Value = NoReason> {
    prop_oneof![
        ("[a-z-]{0,40}", ".{0,80}", any::<bool>()).prop_map(|(code, detail, retryable)| {
            NoReason::Resource {
                code: code.into(),
                detail: detail.into(),
                retryable,
            }
        }),
        Just(NoReason::Overtaken),
        Just(NoReason::Timeout),
        Just(NoReason::OtherContent),
    ]
}

fn request(digest: [u8; 32]) -> impl Strategy<Value = Request> {
    prop_oneof![
        (terms(digest), option::of(payload()), txn()).prop_map(|(terms, payload, age)| {
            Request::CanCommit {
                terms,
                payload,
                age,
            }
        }),
        (ballot(), value()).prop_map(|(ballot, value)| Request::Accept { ballot, value }),
        ballot().prop_map(|ballot| Request::Fence { ballot }),
        Just(Request::DoCommit),
        Just(Request::Abort),
        Just(Request::Poll),
        Just(Request::Over),
    ]
}

fn answer() -> impl Strategy<Value = Answer> {
    let acceptor_state = || (ballot(), option::of(accepted()));
    prop_oneof![
        payload().prop_map(|results| Answer::Yes { results }),
        payload().prop_map(|results| Answer::Read { results }),
        reason().prop_map(|reason| Answer::No { reason }),
        Just(Answer::NeedPayload),
        ballot().prop_map(|ballot| Answer::Ack { ballot }),
        acceptor_state().prop_map(|(ballot, accepted)| Answer::Promise { ballot, accepted }),
        acceptor_state().prop_map(|(promised, accepted)| Answer::Refuse { promised, accepted }),
        acceptor_state().prop_map(|(promised, accepted)| Answer::Prepared { promised, accepted }),
        Just(Answer::Decided),
        option::of(payload()).prop_map(|results| Answer::Committed { results }),
        Just(Answer::Aborted),
        txn().prop_map(|txn| Answer::Forgotten {
            horizon: Horizon(txn)
        }),
    ]
}

fn said() -> impl Strategy<Value = About<Message>> {
    (txn(), any::<[u8; 32]>()).prop_flat_map(|(txn, digest)| {
        let message = prop_oneof![
            request(digest).prop_map(Message::Request),
            answer().prop_map(Message::Answer),
            terms(digest).prop_map(|terms| Message::Inquiry(Inquiry { terms })),
            Just(Message::Visible),
        ];
        (Just(txn), Just(Digest(digest)), message)
    })
}

fn asked() -> impl Strategy<Value = About<Request>> {
    (txn(), any::<[u8; 32]>())
        .prop_flat_map(|(txn, digest)| (Just(txn), Just(Digest(digest)), request(digest)))
}

/// Whether a replica may send this request. Independent of the code under test.
fn replica_may_send(request: &Request) -> bool {
    match request {
        Request::Accept { ballot, .. } | Request::Fence { ballot } => ballot.proposer == 0,
        _ => true,
    }
}

/// Whether a participant may send this request to another one. Independent of the code under test.
fn peer_may_send(request: &Request) -> bool {
    match request {
        Request::CanCommit { .. } | Request::Over => false,
        Request::Accept { ballot, value } => ballot.proposer != 0 && *value == Decision::Abort,
        Request::Fence { ballot } => ballot.proposer != 0,
        _ => true,
    }
}

fn through_bytes<M: prost::Message + Default>(message: &M) -> M {
    M::decode(Bytes::from(message.encode_to_vec())).unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        rng_seed: RngSeed::Fixed(3),
        ..ProptestConfig::default()
    })]

    #[test]
    fn messages_of_replicas_are_read_back(said in asked()) {
        let wire = through_bytes(&v1::CoordinatorMessage::from(said.clone()));
        let back = About::<Request>::try_from(wire);
        if replica_may_send(&said.2) {
            prop_assert_eq!(back, Ok(said));
        } else {
            let refused = matches!(back, Err(WireError::Misplaced { .. }));
            prop_assert!(refused);
        }
    }

    #[test]
    fn messages_of_participants_are_read_back(said in said()) {
        let wire = v1::ParticipantMessage::try_from(said.clone());
        if matches!(said.2, Message::Request(_)) {
            let refused = matches!(wire, Err(WireError::Misplaced { .. }));
            prop_assert!(refused);
        } else {
            let back = About::<Message>::try_from(through_bytes(&wire.unwrap()));
            prop_assert_eq!(back, Ok(said));
        }
    }

    #[test]
    fn messages_between_participants_are_read_back(said in said()) {
        let wire = v1::PeerMessage::try_from(said.clone());
        let fits = match &said.2 {
            Message::Request(request) => peer_may_send(request),
            Message::Answer(_) => true,
            Message::Inquiry(_) | Message::Visible => {
                prop_assert!(wire.is_err());
                return Ok(());
            }
        };
        let back = About::<Message>::try_from(through_bytes(&wire.unwrap()));
        if fits {
            prop_assert_eq!(back, Ok(said));
        } else {
            let refused = matches!(back, Err(WireError::Misplaced { .. }));
            prop_assert!(refused);
        }
    }

    #[test]
    fn horizon_notices_are_read_back(horizon in txn(), lost in txn(), open in btree_set(txn(), 0..5)) {
        let notice = HorizonNotice { horizon: Horizon(horizon), open, lost: Horizon(lost) };
        let wire = through_bytes(&v1::HorizonNotice::from(notice.clone()));
        prop_assert_eq!(HorizonNotice::try_from(wire.clone()), Ok(notice));
        let mut open = wire.open.to_vec();
        open.push(0);
        let damaged = v1::HorizonNotice { open: open.into(), ..wire };
        prop_assert!(HorizonNotice::try_from(damaged).is_err());
    }

    #[test]
    fn terms_are_read_back(terms in any::<[u8; 32]>().prop_flat_map(terms)) {
        prop_assert_eq!(Terms::try_from(through_bytes(&v1::Terms::from(&terms))), Ok(terms));
    }

    #[test]
    fn random_bytes_never_panic(bytes in vec(any::<u8>(), 0..256)) {
        let bytes = Bytes::from(bytes);
        if let Ok(wire) = v1::CoordinatorMessage::decode(bytes.clone()) {
            let _ = About::<Request>::try_from(wire);
        }
        if let Ok(wire) = v1::ParticipantMessage::decode(bytes.clone()) {
            let _ = About::<Message>::try_from(wire);
        }
        if let Ok(wire) = v1::PeerMessage::decode(bytes) {
            let _ = About::<Message>::try_from(wire);
        }
    }

    /// A valid message with one changed byte.
    #[test]
    fn a_damaged_message_is_refused_or_well_formed(
        said in asked(),
        at in any::<prop::sample::Index>(),
        byte in any::<u8>(),
    ) {
        let mut bytes = v1::CoordinatorMessage::from(said).encode_to_vec();
        let at = at.index(bytes.len());
        bytes[at] = byte;
        let Ok(wire) = v1::CoordinatorMessage::decode(Bytes::from(bytes)) else { return Ok(()) };
        if let Ok((_, digest, Request::CanCommit { terms, .. })) = About::<Request>::try_from(wire) {
            let ascending = terms.participants.windows(2).all(|pair| pair[0] < pair[1]);
            prop_assert!(ascending && !terms.participants.is_empty());
            prop_assert!(!terms.lists(ParticipantId(0)));
            prop_assert_eq!(terms.digest, digest);
        }
    }

    #[test]
    fn any_status_becomes_a_failure(code in 0i32..20, text in ".{0,40}", applied in "[a-z-]{0,12}") {
        let mut status = tonic::Status::new(tonic::Code::from(code), text);
        status.metadata_mut().insert("triumvir-applied", applied.parse().unwrap());
        let _ = Failure::from_status(&status).to_string();
        status.metadata_mut().insert("triumvir-code", "TV0003".parse().unwrap());
        let _ = Failure::from_status(&status).to_string();
    }
}

#[test]
fn invalid_lists_of_participants_are_refused() {
    let digest = Digest([7; 32]);
    let mode = v1::Mode::ThreePhase as i32;
    for list in [vec![], vec![0], vec![3, 3], (1..=65).collect()] {
        let inquiry = v1::Inquiry {
            participants: list.clone(),
            mode,
        };
        assert!(message::inquiry(inquiry, digest).is_err(), "{list:?}");
    }
    let unspecified = v1::Inquiry {
        participants: vec![1],
        mode: 0,
    };
    assert_eq!(
        message::inquiry(unspecified, digest),
        Err(WireError::Unknown {
            field: "mode",
            value: 0
        })
    );
}

#[test]
fn a_long_explanation_is_cut_by_the_sender_and_refused_by_the_receiver() {
    let long = "\u{e9}".repeat(limits::NO_DETAIL_BYTES_MAX);
    let reason = NoReason::Resource {
        code: "minimum".into(),
        detail: long.as_str().into(),
        retryable: false,
    };
    let mut wire = v1::NoVote::from(reason);
    assert!(wire.detail.len() <= limits::NO_DETAIL_BYTES_MAX && long.starts_with(&wire.detail));
    assert!(NoReason::try_from(wire.clone()).is_ok());
    wire.detail = long;
    assert!(NoReason::try_from(wire).is_err());
}

#[test]
fn a_payload_over_the_limit_is_refused() {
    let bytes = Bytes::from(vec![0; limits::PAYLOAD_BYTES_MAX + 1]);
    assert!(message::payload("part.payload", &bytes).is_err());
    assert!(message::payload("part.payload", &bytes.slice(1..)).is_ok());
}
