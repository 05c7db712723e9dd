//! Conversion of a batch of records, the data of one log entry.

use bytes::Buf;
use prost::Message as _;
use triumvir_protocol::{
    AbortReason, AuditEntry, ClusterId, Decision, Digest, Failed, Incarnation, LogMark,
    ParticipantId, Record, Register, ReplicaId,
};

use super::{StoredError, decode, numbers, saga_records, set};
use crate::message::{ballot, decision, decision_wire, terms_wire};
use crate::v1::record::{self, Kind};
use crate::{WireError, ids, v1};

/// Encodes the data of one log entry.
#[must_use]
pub fn encode_records(records: &[Record]) -> Vec<u8> {
    let records = records.iter().map(v1::Record::from).collect();
    v1::RecordBatch { records }.encode_to_vec()
}

/// Decodes and checks the records of one log entry. `bytes::Bytes` are not copied.
///
/// # Errors
///
/// The bytes are not a batch of records, or a record fails [`Record::check`].
pub fn decode_records(bytes: impl Buf) -> Result<Vec<Record>, StoredError> {
    let v1::RecordBatch { records } = decode(bytes)?;
    let records = records.into_iter().map(|stored| {
        let record = Record::try_from(stored)?;
        record.check()?;
        Ok(record)
    });
    records.collect()
}

impl From<&Record> for v1::Record {
    fn from(record: &Record) -> Self {
        let (txn, kind) = match record {
            // The most frequent record.
            Record::PreCommit { txn, terms, voters } => {
                let (txn, digest) = ids::txn_and_digest_bytes(*txn, terms.digest);
                let stored = record::PreCommit {
                    terms: Some(terms_wire(terms, digest)),
                    voters: numbers(voters),
                };
                let kind = Some(Kind::PreCommit(stored));
                return Self { txn, kind };
            }
            Record::Abort {
                txn,
                digest,
                reason,
            } => {
                let stored = record::Abort {
                    digest: digest.map(ids::digest_bytes),
                    reason: Some((*reason).into()),
                };
                (Some(*txn), Kind::Abort(stored))
            }
            Record::Accept {
                txn,
                ballot,
                value,
                expected,
            } => {
                let stored = record::Accept {
                    ballot: Some((*ballot).into()),
                    value: decision_wire(*value),
                    expected: Some((*expected).into()),
                };
                (Some(*txn), Kind::Accept(stored))
            }
            Record::End { txn, outcome } => (Some(*txn), Kind::End(decision_wire(*outcome))),
            Record::Horizon(horizon) => (None, Kind::Horizon(ids::horizon_bytes(*horizon))),
            Record::Activate { replica, nonce } => (None, activate(*replica, *nonce)),
            Record::Register(register) => (None, Kind::Register(register.into())),
            Record::Remove { participant } => (None, Kind::Remove(participant.0)),
            Record::EndedOtherwise {
                txn,
                participant,
                how,
            } => (Some(*txn), ended_otherwise(*participant, how)),
            Record::FeatureLevel(level) => (None, Kind::FeatureLevel(*level)),
            Record::Audit(entry) => (None, Kind::Audit(entry.into())),
            Record::Failed(failed) => (None, Kind::Failed(failed.into())),
            Record::Drain { name, drained } => (None, drain(name, *drained)),
            Record::Loss { name, loss } => (None, Kind::Loss(v1::Loss::of(name, loss))),
            Record::Acknowledge(name) => (None, Kind::Acknowledge(name.to_string())),
            Record::Decide {
                txn,
                digest,
                outcome,
            } => (Some(*txn), decide(*digest, *outcome)),
            Record::Close => (None, Kind::Close(record::Close {})),
            Record::Found(cluster) => (None, Kind::Found(ids::number_bytes(cluster.0))),
            Record::Compare { name, mark } => (None, compare(name, *mark)),
            Record::Confirmed(numbers) => (None, confirmed(numbers)),
            Record::Outside(record) => (None, Kind::Outside(record.into())),
            Record::Saga(now, record) => (None, Kind::Saga(saga_records::wire(*now, record))),
            Record::Revoke(word) => (None, Kind::Revoke((&**word).into())),
            Record::Allow(word) => (None, Kind::Allow((&**word).into())),
            Record::LogOut(logout) => (None, Kind::LogOut(logout.into())),
        };
        Self {
            txn: txn.map(ids::txn_bytes).unwrap_or_default(),
            kind: Some(kind),
        }
    }
}

fn activate(replica: ReplicaId, nonce: u64) -> Kind {
    let replica = replica.0;
    Kind::Activate(record::Activate { replica, nonce })
}

fn ended_otherwise(ParticipantId(participant): ParticipantId, how: &str) -> Kind {
    let how = how.to_owned();
    Kind::EndedOtherwise(record::EndedOtherwise { participant, how })
}

fn drain(name: &str, drained: bool) -> Kind {
    Kind::Drain(v1::Drain {
        name: name.to_owned(),
        drained,
        index: 0,
    })
}

fn compare(name: &str, mark: LogMark) -> Kind {
    Kind::Compare(record::Compare {
        name: name.to_owned(),
        mark: Some(mark.into()),
    })
}

fn confirmed(numbers: &[(ParticipantId, u64)]) -> Kind {
    let journals = journals_wire(numbers.iter().copied());
    Kind::Confirmed(record::Confirmed { journals })
}

pub(super) fn journals_wire(
    numbers: impl Iterator<Item = (ParticipantId, u64)>,
) -> Vec<v1::JournalNumber> {
    let wire = |(ParticipantId(participant), number)| v1::JournalNumber {
        participant,
        number,
    };
    numbers.map(wire).collect()
}

/// The record that confirms these numbers.
pub(super) fn journals(stored: &[v1::JournalNumber]) -> Record {
    let number = |one: &v1::JournalNumber| (ParticipantId(one.participant), one.number);
    Record::Confirmed(stored.iter().map(number).collect())
}

fn decide(digest: Digest, outcome: Decision) -> Kind {
    Kind::Decide(record::Decide {
        digest: ids::digest_bytes(digest),
        outcome: decision_wire(outcome),
    })
}

impl TryFrom<v1::Record> for Record {
    type Error = WireError;

    fn try_from(stored: v1::Record) -> Result<Self, WireError> {
        let txn = || ids::txn("record.txn", &stored.txn);
        Ok(match set("record.kind", stored.kind)? {
            Kind::PreCommit(record::PreCommit { terms, voters }) => Self::PreCommit {
                txn: txn()?,
                terms: set("pre_commit.terms", terms)?.try_into()?,
                voters: voters.into_iter().map(ParticipantId).collect(),
            },
            Kind::Abort(record::Abort { digest, reason }) => Self::Abort {
                txn: txn()?,
                digest: digest
                    .map(|digest| ids::digest("abort.digest", &digest))
                    .transpose()?,
                reason: set("abort.reason", reason)?.try_into()?,
            },
            Kind::Accept(accept) => Self::Accept {
                txn: txn()?,
                ballot: ballot("accept.ballot", accept.ballot)?,
                value: decision("accept.value", accept.value)?,
                expected: ballot("accept.expected", accept.expected)?,
            },
            Kind::End(outcome) => Self::End {
                txn: txn()?,
                outcome: decision("end", outcome)?,
            },
            Kind::Horizon(horizon) => Self::Horizon(ids::horizon("horizon", &horizon)?),
            Kind::Activate(record::Activate { replica, nonce }) => Self::Activate {
                replica: ReplicaId(replica),
                nonce,
            },
            Kind::Register(register) => Self::Register(register.try_into()?),
            Kind::Remove(participant) => Self::Remove {
                participant: ParticipantId(participant),
            },
            Kind::EndedOtherwise(record::EndedOtherwise { participant, how }) => {
                Self::EndedOtherwise {
                    txn: txn()?,
                    participant: ParticipantId(participant),
                    how: how.into(),
                }
            }
            Kind::FeatureLevel(level) => Self::FeatureLevel(level),
            Kind::Audit(entry) => Self::Audit(entry.into()),
            Kind::Failed(failed) => Self::Failed(failed.try_into()?),
            Kind::Drain(v1::Drain { name, drained, .. }) => Self::Drain {
                name: name.into(),
                drained,
            },
            Kind::Loss(loss) => loss.read().map(|(name, loss)| Self::Loss { name, loss })?,
            Kind::Acknowledge(name) => Self::Acknowledge(name.into()),
            Kind::Decide(record::Decide { digest, outcome }) => Self::Decide {
                txn: txn()?,
                digest: ids::digest("decide.digest", &digest)?,
                outcome: decision("decide", outcome)?,
            },
            Kind::Close(record::Close {}) => Self::Close,
            Kind::Found(cluster) => Self::Found(ClusterId(ids::number("found", &cluster)?)),
            Kind::Compare(record::Compare { name, mark }) => Self::Compare {
                name: name.into(),
                mark: (&set("compare.mark", mark)?).try_into()?,
            },
            Kind::Confirmed(confirmed) => journals(&confirmed.journals),
            Kind::Outside(record) => Self::Outside(record.try_into()?),
            Kind::Saga(record) => saga_records::read(record)?,
            Kind::Revoke(word) => Self::Revoke(Box::new(word.try_into()?)),
            Kind::Allow(word) => Self::Allow(Box::new(word.try_into()?)),
            Kind::LogOut(logout) => Self::LogOut(logout.into()),
        })
    }
}

impl From<&AuditEntry> for v1::AuditEntry {
    fn from(entry: &AuditEntry) -> Self {
        Self {
            at_millis: entry.at_millis,
            by: entry.by.to_string(),
            action: entry.action.to_string(),
        }
    }
}

impl From<v1::AuditEntry> for AuditEntry {
    fn from(stored: v1::AuditEntry) -> Self {
        Self {
            at_millis: stored.at_millis,
            by: stored.by.into(),
            action: stored.action.into(),
        }
    }
}

impl From<&Failed> for v1::Failed {
    fn from(failed: &Failed) -> Self {
        Self {
            txn: ids::txn_bytes(failed.txn),
            participants: failed
                .participants
                .iter()
                .map(ToString::to_string)
                .collect(),
            by: failed.by.to_string(),
            code: failed.code.to_string(),
            text: failed.text.to_string(),
            retryable: failed.retryable,
        }
    }
}

impl TryFrom<v1::Failed> for Failed {
    type Error = WireError;

    fn try_from(stored: v1::Failed) -> Result<Self, WireError> {
        Ok(Self {
            txn: ids::txn("failed.txn", &stored.txn)?,
            participants: stored.participants.into_iter().map(Into::into).collect(),
            by: stored.by.into(),
            code: stored.code.into(),
            text: stored.text.into(),
            retryable: stored.retryable,
        })
    }
}

impl From<&Register> for record::Register {
    fn from(register: &Register) -> Self {
        Self {
            name: register.name.to_string(),
            disk: ids::disk_bytes(register.disk),
            previous: register.previous.0,
            nonce: ids::number_bytes(register.nonce),
            address: register.address.to_string(),
            replace: register.replace,
            kind: Some((&register.kind).into()),
            at_millis: register.at_millis,
            participant: register.id.map_or(0, |id| id.0),
        }
    }
}

impl TryFrom<record::Register> for Register {
    type Error = WireError;

    fn try_from(stored: record::Register) -> Result<Self, WireError> {
        Ok(Self {
            name: stored.name.into(),
            disk: ids::disk("register.disk", &stored.disk)?,
            previous: Incarnation(stored.previous),
            nonce: ids::number("register.nonce", &stored.nonce)?,
            address: stored.address.into(),
            replace: stored.replace,
            kind: set("register.kind", stored.kind)?.into(),
            at_millis: stored.at_millis,
            id: (stored.participant > 0).then_some(ParticipantId(stored.participant)),
        })
    }
}

impl From<AbortReason> for v1::AbortReason {
    fn from(reason: AbortReason) -> Self {
        use v1::abort_cause::Kind;
        let (kind, participant) = match reason {
            AbortReason::VoteTimeout(participant) => (Kind::VoteTimeout, participant.0),
            AbortReason::Requested => (Kind::Requested, 0),
            AbortReason::Decided => (Kind::Decided, 0),
            AbortReason::Reported(participant) => (Kind::Reported, participant.0),
            AbortReason::Fenced => (Kind::Fenced, 0),
            AbortReason::Removed(participant) => (Kind::Removed, participant.0),
        };
        Self {
            kind: kind.into(),
            participant,
        }
    }
}

impl TryFrom<v1::AbortReason> for AbortReason {
    type Error = WireError;

    fn try_from(stored: v1::AbortReason) -> Result<Self, WireError> {
        use v1::abort_cause::Kind;
        let participant = ParticipantId(stored.participant);
        Ok(match stored.kind() {
            Kind::VoteTimeout => Self::VoteTimeout(participant),
            Kind::Requested => Self::Requested,
            Kind::Decided => Self::Decided,
            Kind::Reported => Self::Reported(participant),
            Kind::Fenced => Self::Fenced,
            Kind::Removed => Self::Removed(participant),
            Kind::No | Kind::Unspecified => {
                return Err(WireError::Unknown {
                    field: "reason.kind",
                    value: stored.kind,
                });
            }
        })
    }
}
