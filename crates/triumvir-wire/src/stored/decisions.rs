//! Conversion of the replicated state, the content of a snapshot.

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};
use prost::Message as _;
use triumvir_protocol::{
    ClusterId, Commits, Decisions, Ended, EndedOtherwise, Epoch, Incarnation, Lineage, Open,
    ParticipantId, Past, Record, Registration, ReplicaId, Rules, Stretch, TxnId,
};

use super::records::{journals, journals_wire};
use super::{StoredError, decode, losses, numbers, outside, sagas, set};
use crate::message::{accepted, decision, decision_wire};
use crate::v1::coordinator_state as state;
use crate::{WireError, ids, v1};

/// Encodes a snapshot of the replicated state.
#[must_use]
pub fn encode_decisions(decisions: &Decisions) -> Vec<u8> {
    let open = decisions.open().iter().map(|(txn, open)| state::Open {
        txn: ids::txn_bytes(*txn),
        terms: Some((&open.terms).into()),
        voters: numbers(&open.voters),
        accepted: Some(open.accepted.into()),
    });
    let participants = decisions.participants().iter();
    let participants = participants.map(|(id, known)| state::Registration {
        participant: id.0,
        name: known.name.to_string(),
        disk: ids::disk_bytes(known.disk),
        incarnation: known.incarnation.0,
        nonce: ids::number_bytes(known.nonce),
        address: known.address.to_string(),
        replaced: known.replaced,
        removed: known.removed,
        kind: Some((&known.kind).into()),
        name_since_millis: known.name_since_millis,
    });
    let ended_otherwise = decisions.ended_otherwise().iter();
    let ended_otherwise = ended_otherwise.flat_map(|(txn, branches)| {
        branches
            .iter()
            .map(|(participant, how)| state::EndedOtherwise {
                txn: ids::txn_bytes(*txn),
                participant: participant.0,
                how: how.to_string(),
            })
    });
    let commits = decisions.commits().kept().iter();
    let commits = commits.flat_map(|txn| txn.as_u128().to_be_bytes());
    let drains = decisions.drains().iter().map(|(name, drain)| v1::Drain {
        name: name.to_string(),
        drained: drain.drained,
        index: drain.index,
    });
    let stored = v1::CoordinatorState {
        open: open.collect(),
        ended: ended_wire(decisions.ended()),
        horizon: ids::horizon_bytes(decisions.horizon()),
        epoch: decisions.epoch().0,
        leader: decisions.leader().map(|replica| replica.0),
        participants: participants.collect(),
        ended_otherwise: ended_otherwise.collect(),
        feature_level: decisions.feature_level(),
        audit: decisions.audit().iter().map(Into::into).collect(),
        commits: commits.collect::<Vec<u8>>().into(),
        commits_forgotten: decisions.commits().forgotten(),
        failed: decisions.failed().iter().map(Into::into).collect(),
        drains: drains.collect(),
        losses: losses::open_wire(decisions.losses()),
        acknowledged: losses::acknowledged_wire(decisions.losses()),
        past: (*decisions.past() != Past::default()).then(|| state::Past {
            bound: ids::horizon_bytes(decisions.past().bound),
            outcomes: ended_wire(&decisions.past().outcomes),
            restored: ids::horizon_bytes(decisions.past().restored),
        }),
        lineage: decisions.lineage().map(lineage_wire),
        journals: journals_wire(decisions.journals().clone().into_iter()),
        outside: outside::state_wire(decisions.outside()),
        sagas: sagas::wire(decisions.sagas()),
        revocations: (decisions.revocations().version > 0).then(|| decisions.revocations().into()),
    };
    stored.encode_to_vec()
}

fn lineage_wire(lineage: &Lineage) -> state::Lineage {
    let stretch = |&Stretch { nonce, first, last }| state::Stretch { nonce, first, last };
    state::Lineage {
        cluster: ids::number_bytes(lineage.cluster.0),
        stretches: lineage.stretches.iter().map(stretch).collect(),
    }
}

fn lineage(stored: state::Lineage) -> Result<Lineage, WireError> {
    let stretch = |state::Stretch { nonce, first, last }| Stretch { nonce, first, last };
    Ok(Lineage {
        cluster: ClusterId(ids::number("lineage.cluster", &stored.cluster)?),
        stretches: stored.stretches.into_iter().map(stretch).collect(),
    })
}

fn ended_wire(ended: &BTreeMap<TxnId, Ended>) -> Vec<state::Ended> {
    let ended = ended.iter().map(|(txn, ended)| state::Ended {
        txn: ids::txn_bytes(*txn),
        digest: ended.digest.map(ids::digest_bytes),
        outcome: decision_wire(ended.outcome),
        reason: ended.reason.map(Into::into),
    });
    ended.collect()
}

/// Decodes a snapshot of the replicated state.
///
/// # Errors
///
/// The bytes are not a valid snapshot.
pub fn decode_decisions(bytes: impl Buf, rules: Rules) -> Result<Decisions, StoredError> {
    let stored: v1::CoordinatorState = decode(bytes)?;
    let open = stored.open.into_iter().map(open);
    let ended = stored.ended.into_iter().map(ended);
    let participants = stored.participants.into_iter().map(registration);
    let mut ended_otherwise = EndedOtherwise::new();
    for branch in stored.ended_otherwise {
        let txn = ids::txn("ended_otherwise.txn", &branch.txn)?;
        let branches = ended_otherwise.entry(txn).or_default();
        branches.insert(ParticipantId(branch.participant), branch.how.into());
    }
    let commits = stored.commits.chunks(16);
    let commits = commits.map(|txn| ids::txn("commits", txn));
    let commits = Commits::restore(stored.commits_forgotten, commits.collect::<Result<_, _>>()?);
    let mut decisions = Decisions::restore(
        rules,
        open.collect::<Result<_, _>>()?,
        (ended.collect::<Result<_, _>>()?, commits),
        ids::horizon("horizon", &stored.horizon)?,
        (Epoch(stored.epoch), stored.leader.map(ReplicaId)),
        participants.collect::<Result<_, _>>()?,
        ended_otherwise,
    );
    decisions.apply(0, Record::FeatureLevel(stored.feature_level));
    decisions.apply(0, journals(&stored.journals));
    for entry in stored.audit {
        decisions.apply(0, Record::Audit(entry.into()));
    }
    for failed in stored.failed {
        decisions.apply(0, Record::Failed(failed.try_into()?));
    }
    for v1::Drain {
        name,
        drained,
        index,
    } in stored.drains
    {
        let name = name.into();
        decisions.apply(index, Record::Drain { name, drained });
    }
    let decisions = decisions.with_lineage(stored.lineage.map(lineage).transpose()?);
    let decisions = decisions.with_losses(losses::read(&stored.losses, &stored.acknowledged)?);
    let decisions = decisions.with_outside(outside::state(stored.outside.unwrap_or_default())?);
    let decisions = decisions.with_sagas(sagas::read(stored.sagas.unwrap_or_default())?);
    let decisions = decisions.with_revocations(stored.revocations.unwrap_or_default().try_into()?);
    let Some(past) = stored.past else {
        return Ok(decisions);
    };
    let outcomes = past.outcomes.into_iter().map(self::ended);
    Ok(decisions.with_past(Past {
        bound: ids::horizon("past.bound", &past.bound)?,
        outcomes: outcomes.collect::<Result<_, _>>()?,
        restored: ids::horizon("past.restored", &past.restored)?,
    }))
}

fn open(stored: state::Open) -> Result<(TxnId, Open), WireError> {
    let open = Open {
        terms: set("open.terms", stored.terms)?.try_into()?,
        voters: stored.voters.into_iter().map(ParticipantId).collect(),
        accepted: accepted("open.accepted", set("open.accepted", stored.accepted)?)?,
    };
    Ok((ids::txn("open.txn", &stored.txn)?, open))
}

fn ended(stored: state::Ended) -> Result<(TxnId, Ended), WireError> {
    let digest = |digest: Bytes| ids::digest("ended.digest", &digest);
    let ended = Ended {
        digest: stored.digest.map(digest).transpose()?,
        outcome: decision("ended.outcome", stored.outcome)?,
        reason: stored.reason.map(TryInto::try_into).transpose()?,
    };
    Ok((ids::txn("ended.txn", &stored.txn)?, ended))
}

fn registration(stored: state::Registration) -> Result<(ParticipantId, Registration), WireError> {
    let registration = Registration {
        name: stored.name.into(),
        disk: ids::disk("registration.disk", &stored.disk)?,
        incarnation: Incarnation(stored.incarnation),
        nonce: ids::number("registration.nonce", &stored.nonce)?,
        address: stored.address.into(),
        replaced: stored.replaced,
        removed: stored.removed,
        kind: set("registration.kind", stored.kind)?.into(),
        name_since_millis: stored.name_since_millis,
    };
    Ok((ParticipantId(stored.participant), registration))
}
