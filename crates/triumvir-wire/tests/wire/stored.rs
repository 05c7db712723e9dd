//! Tests of the formats of stored and replicated data: everything is read back unchanged, damaged data
//! causes no panic, and the bytes are the same in every release.

use triumvir_protocol::{
    AbortReason, Accepted, AuditEntry, Ballot, Branch, BranchState, ClusterId, Decision, Decisions,
    Digest, DiskId, Effect, Failed, Horizon, Incarnation, Mode, NoReason, ParticipantId,
    ParticipantKind, Record, Register, ReplicaId, Revocation, Revoked, Rules, Terms, TxnId,
};
use triumvir_protocol::{Claim, Confirmation, Logout, OutsideRecord, Segments};
use triumvir_wire::stored::segments::Stored;
use triumvir_wire::stored::{
    StoredError, decode_branch, decode_decisions, decode_records, encode_branch, encode_decisions,
    encode_records,
};

use crate::refusals::level_18;
use crate::runs::level_15;
use crate::sagas::{level_7, level_8, level_9, level_11, level_12};

fn terms(mode: Mode) -> Terms {
    Terms::from_parts(mode, Digest([7; 32]), [1, 2].map(ParticipantId)).unwrap()
}

fn register(name: &str, disk: u128) -> Record {
    Record::Register(Register {
        name: name.into(),
        disk: DiskId(disk),
        previous: Incarnation(0),
        nonce: disk << 64,
        address: "127.0.0.1:1".into(),
        replace: true,
        kind: ParticipantKind {
            name: "postgres".into(),
            awaited: true,
            prepare: "PREPARE TRANSACTION '{txn}'".into(),
        },
        at_millis: 7,
        id: None,
    })
}

/// Records of every kind. Transaction 10 stays open; four other transactions end.
fn records() -> Vec<Record> {
    let txn = TxnId::at_millis;
    let pre_commit = |at| Record::PreCommit {
        txn: txn(at),
        terms: terms(Mode::ThreePhase),
        voters: [ParticipantId(2)].into(),
    };
    let abort = |at, digest, reason| Record::Abort {
        txn: txn(at),
        digest,
        reason,
    };
    vec![
        Record::Activate {
            replica: ReplicaId(3),
            nonce: u64::MAX,
        },
        register("orders", 1),
        register("orders", 2),
        register("stock", 3),
        Record::Remove {
            participant: ParticipantId(3),
        },
        pre_commit(10),
        pre_commit(11),
        Record::Accept {
            txn: txn(10),
            ballot: Ballot::coordinator(2),
            value: Decision::Abort,
            expected: Ballot::ZERO,
        },
        Record::End {
            txn: txn(11),
            outcome: Decision::Commit,
        },
        abort(
            12,
            Some(Digest([9; 32])),
            AbortReason::VoteTimeout(ParticipantId(2)),
        ),
        abort(13, None, AbortReason::Decided),
        abort(14, None, AbortReason::Removed(ParticipantId(3))),
        Record::Horizon(Horizon(txn(10))),
        Record::EndedOtherwise {
            txn: txn(11),
            participant: ParticipantId(2),
            how: "rolled back by hand".into(),
        },
        Record::FeatureLevel(1),
        Record::Audit(AuditEntry::new(
            7,
            "spiffe://shop/operator/alice",
            "remove replica 3",
        )),
    ]
}

/// The record that feature level 1 has brought.
fn failed() -> Record {
    Record::Failed(Failed {
        txn: TxnId::at_millis(15),
        participants: ["orders".into(), "stock".into()].into(),
        by: "stock".into(),
        code: "minimum".into(),
        text: "stock refused: minimum: 5 - 100 is below 0".into(),
        retryable: false,
    })
}

/// The record that feature level 2 has brought.
fn drain() -> Record {
    Record::Drain {
        name: "orders".into(),
        drained: true,
    }
}

/// The records that feature level 3 has brought, and the state in which they have an effect.
fn restored() -> ([Record; 3], Decisions) {
    let txn = TxnId::at_millis(20);
    let digest = Digest([9; 32]);
    let outcome = Decision::Commit;
    let decide = Record::Decide {
        txn,
        digest,
        outcome,
    };
    let mut state = state();
    state.restore_after_loss(Horizon(TxnId::at_millis(30)));
    state.apply(99, decide.clone());
    let Record::Register(known) = register("bank", 4) else {
        unreachable!()
    };
    let back = Record::Register(Register {
        id: Some(ParticipantId(9)),
        ..known
    });
    state.apply(100, back.clone());
    ([decide, back, Record::Close], state)
}

/// The records that feature level 4 has brought, and the state after them.
fn founded() -> ([Record; 2], Decisions) {
    let (found, mut state) = (Record::Found(ClusterId(u128::MAX - 7)), restored().1);
    state.apply(101, found.clone());
    state.apply(103, records().remove(0));
    let compare = Record::Compare {
        name: "orders".into(),
        mark: state.mark().unwrap(),
    };
    state.apply(104, compare.clone());
    ([found, compare], state)
}

/// The record that feature level 5 has brought, and the state after it.
fn confirmed() -> (Record, Decisions) {
    let record = Record::Confirmed([(ParticipantId(2), 300)].into());
    let mut state = state();
    state.apply(105, record.clone());
    (record, state)
}

/// The records that feature level 6 has brought, and the state after them.
fn outside() -> (Vec<Record>, Decisions) {
    let txn = |number: u64| TxnId::at_millis(5000 + number);
    let claim = |number, alone| OutsideRecord::Claim {
        txn: txn(number),
        claim: Claim::new(["a", "b", "c", "d", "e"].map(Into::into).into(), None),
        alone,
    };
    let confirm = |name: &str, how| OutsideRecord::Confirm {
        name: name.into(),
        txns: [txn(1), txn(2)].into(),
        how,
    };
    let records = [
        claim(1, true),
        claim(2, false),
        confirm("a", Confirmation::Committed),
        confirm("b", Confirmation::Absent),
        confirm("c", Confirmation::Otherwise("by hand".into())),
        OutsideRecord::Forget("d".into()),
    ];
    let (records, mut state) = (records.map(Record::Outside), state());
    for record in records.clone() {
        state.apply(106, record);
    }
    assert_eq!(state.outside().kept.len(), 1);
    (records.into(), state)
}

/// A branch in every state.
fn branches() -> Vec<Branch> {
    let age = TxnId::at_millis(5);
    let promised = Ballot::peer(3, ParticipantId(4));
    let accepted = Accepted {
        ballot: Ballot::coordinator(2),
        value: Decision::Abort,
    };
    let refused = NoReason::Resource {
        code: "minimum".into(),
        detail: "stock is 1".into(),
        retryable: true,
    };
    let states = [
        BranchState::Prepared {
            terms: terms(Mode::TwoPhase),
            age,
            promised,
            accepted: Some(accepted),
        },
        BranchState::PreCommitted {
            terms: terms(Mode::ThreePhase),
            age,
            ballot: promised,
        },
        BranchState::Read {
            terms: terms(Mode::ThreePhase),
            age,
            released: true,
        },
        BranchState::Committed,
        BranchState::Aborted,
        BranchState::Refused(refused),
        BranchState::Refused(NoReason::OtherContent),
    ];
    let branch = |state| Branch {
        digest: Digest([7; 32]),
        state,
        results: [1, 2].into(),
    };
    states.map(branch).into()
}

fn state() -> Decisions {
    let mut decisions = Decisions::new(Rules::default());
    for (record, index) in records().into_iter().zip(1..) {
        decisions.apply(index, record);
    }
    decisions
}

#[test]
fn records_are_read_back() {
    let records = [
        records(),
        founded().0.into(),
        vec![confirmed().0],
        outside().0,
    ]
    .concat();
    let bytes = encode_records(&records);
    assert_eq!(decode_records(&*bytes).unwrap(), records);
}

#[test]
fn the_replicated_state_is_read_back() {
    let mut state = state();
    assert_eq!((state.open().len(), state.ended().len()), (1, 4));
    state.apply(30, failed());
    assert!(matches!(state.apply(31, drain()), Effect::Drain(_)));
    let bytes = encode_decisions(&state);
    assert_eq!(decode_decisions(&*bytes, Rules::default()).unwrap(), state);
    for state in [restored().1, founded().1, confirmed().1, outside().1] {
        let bytes = encode_decisions(&state);
        assert_eq!(decode_decisions(&*bytes, Rules::default()).unwrap(), state);
    }
}

#[test]
fn branches_are_read_back() {
    for branch in branches() {
        assert_eq!(decode_branch(&*encode_branch(&branch)).unwrap(), branch);
    }
}

#[test]
fn invalid_records_are_refused() {
    let equal_ballots = Record::Accept {
        txn: TxnId::at_millis(1),
        ballot: Ballot::ZERO,
        value: Decision::Commit,
        expected: Ballot::ZERO,
    };
    let participant = ParticipantId(0);
    for record in [equal_ballots, Record::Remove { participant }] {
        let error = decode_records(&*encode_records(&[record])).unwrap_err();
        assert!(matches!(error, StoredError::Record(_)), "{error:?}");
    }
    // A record of a kind that this release does not know.
    let unknown = [0x0a, 4, 0xfa, 0x7f, 1, b'x'];
    let error = decode_records(&unknown[..]).unwrap_err();
    assert!(matches!(error, StoredError::Field(_)), "{error:?}");
}

#[test]
fn damaged_bytes_never_panic() {
    let mut all: Vec<_> = branches().iter().map(encode_branch).collect();
    all.extend([encode_records(&records()), encode_decisions(&state())]);
    for bytes in all {
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 0x55;
            for bytes in [&bytes[..at], &damaged] {
                let _ = decode_branch(bytes);
                let _ = decode_records(bytes);
                let _ = decode_decisions(bytes, Rules::default());
            }
        }
    }
}

/// Two revocations, of which one is taken back while the leader's clock goes backwards.
fn level_10() -> (Vec<Record>, Decisions) {
    let word = |revoked, at_millis| {
        Box::new(Revocation {
            revoked,
            at_millis,
            by: "spiffe://shop/operator/alice".into(),
            because: "lost".into(),
        })
    };
    let records = vec![
        Record::Revoke(word(Revoked::Name("bob".into()), 2000)),
        Record::Revoke(word(Revoked::Certificate("A1".into()), 3000)),
        Record::Allow(word(Revoked::Name("bob".into()), 1000)),
    ];
    let mut state = Decisions::new(Rules::default());
    for record in records.clone() {
        state.apply(1, record);
    }
    (records, state)
}

#[test]
fn revocations_are_read_back_and_their_version_only_rises() {
    let (records, state) = level_10();
    assert_eq!(decode_records(&*encode_records(&records)).unwrap(), records);
    let read = decode_decisions(&*encode_decisions(&state), Rules::default()).unwrap();
    assert_eq!(read, state);
    assert_eq!(
        (read.revocations().version, read.revocations().entries.len()),
        (3001, 1)
    );
}

/// A logout, and the state after it.
fn level_17() -> (Vec<Record>, Decisions) {
    let logout = Record::LogOut(Logout {
        subject: "bob".into(),
        until_millis: 3000,
        at_millis: 2000,
    });
    let mut state = Decisions::new(Rules::default());
    state.apply(1, logout.clone());
    let mut all = state.revocations().clone();
    all.all_logged_out_until_millis = 1000;
    (vec![logout], state.with_revocations(all))
}

#[test]
fn logouts_are_read_back() {
    let (records, state) = level_17();
    assert_eq!(decode_records(&*encode_records(&records)).unwrap(), records);
    let read = decode_decisions(&*encode_decisions(&state), Rules::default()).unwrap();
    assert_eq!(read, state);
}

/// A state whose oldest outcomes and commits are on the shelf, and the keys and values of those rows.
fn level_13() -> (Decisions, Vec<u8>) {
    fn rows<T: Stored + PartialEq + std::fmt::Debug>(segments: &Segments<T>) -> Vec<u8> {
        let row = |(number, items): (u64, &[T])| {
            assert_eq!(*T::decode(T::encode(items)).unwrap(), *items);
            assert_eq!(T::number(&T::key(number)), Some(number));
            [T::key(number), T::encode(items)].concat()
        };
        segments.planned().flat_map(row).collect()
    }
    let mut state = Decisions::default();
    for number in 1..=14 {
        let (txn, voters) = (TxnId::at_millis(number), [ParticipantId(1)].into());
        let terms = terms(Mode::ThreePhase);
        let outcome = [Decision::Commit, Decision::Abort][usize::from(number == 2)];
        state.apply(number, Record::PreCommit { txn, terms, voters });
        state.apply(number, Record::End { txn, outcome });
        if number == 7 {
            state.restore_after_loss(Horizon(txn));
        }
    }
    state.seal(3);
    state.plan_segments();
    let rows = [
        rows(state.past().outcomes.segments()),
        rows(state.ended().segments()),
        rows(state.commits().segments()),
    ];
    state.on_segments_written();
    (state, rows.concat())
}

#[test]
fn shelved_segments_are_read_back() {
    let (state, _) = level_13();
    assert_eq!(state.ended().unshelved().count(), 4);
    let read = decode_decisions(&*encode_decisions(&state), Rules::default()).unwrap();
    assert_eq!(read, state);
}

/// One line for each stored value: its name, and its bytes as hexadecimal digits.
const FORMAT: &str = include_str!("stored.txt");

/// A release reads what earlier releases have written, and a replica what a newer leader writes until
/// the feature level is raised. If this test fails, the change needs a new feature level or a new format
/// of data folders: see docs/compatibility.md.
#[test]
fn the_formats_are_fixed() {
    let hex =
        |bytes: Vec<u8>| -> String { bytes.iter().map(|byte| format!("{byte:02x}")).collect() };
    let mut lines = vec![
        format!("records {}", hex(encode_records(&records()))),
        format!("state {}", hex(encode_decisions(&state()))),
        format!("level-1 {}", hex(encode_records(&[failed()]))),
        format!("level-2 {}", hex(encode_records(&[drain()]))),
        format!("level-3 {}", hex(encode_records(&restored().0))),
        format!("level-3-state {}", hex(encode_decisions(&restored().1))),
        format!("level-4 {}", hex(encode_records(&founded().0))),
        format!("level-4-state {}", hex(encode_decisions(&founded().1))),
        format!("level-5 {}", hex(encode_records(&[confirmed().0]))),
        format!("level-5-state {}", hex(encode_decisions(&confirmed().1))),
        format!("level-6 {}", hex(encode_records(&outside().0))),
        format!("level-6-state {}", hex(encode_decisions(&outside().1))),
        format!("level-7 {}", hex(encode_records(&level_7().0))),
        format!("level-7-state {}", hex(encode_decisions(&level_7().1))),
        format!("level-8 {}", hex(encode_records(&level_8().0))),
        format!("level-8-state {}", hex(encode_decisions(&level_8().1))),
        format!("level-9 {}", hex(encode_records(&level_9().0))),
        format!("level-9-state {}", hex(encode_decisions(&level_9().1))),
        format!("level-9-shelf {}", hex(crate::sagas::shelved())),
        format!("level-10 {}", hex(encode_records(&level_10().0))),
        format!("level-10-state {}", hex(encode_decisions(&level_10().1))),
        format!("level-11 {}", hex(encode_records(&level_11().0))),
        format!("level-11-state {}", hex(encode_decisions(&level_11().1))),
        format!("level-12 {}", hex(encode_records(&level_12().0))),
        format!("level-12-state {}", hex(encode_decisions(&level_12().1))),
        format!("level-13-state {}", hex(encode_decisions(&level_13().0))),
        format!("level-13-shelf {}", hex(level_13().1)),
        format!("level-15 {}", hex(encode_records(&level_15().0))),
        format!("level-15-state {}", hex(encode_decisions(&level_15().1))),
        format!("level-17 {}", hex(encode_records(&level_17().0))),
        format!("level-17-state {}", hex(encode_decisions(&level_17().1))),
        format!("level-18-state {}", hex(encode_decisions(&level_18().1))),
    ];
    lines.extend(
        branches()
            .iter()
            .map(|branch| format!("branch {}", hex(encode_branch(branch)))),
    );
    assert!(
        lines.join("\n") == FORMAT.trim_end(),
        "the formats are now:\n{}",
        lines.join("\n")
    );
}
