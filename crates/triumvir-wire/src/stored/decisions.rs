//! Conversion of the replicated state, the content of a snapshot.

use bytes::{Buf, Bytes};
use prost::Message as _;
use triumvir_protocol::{
    ClusterId, Commits, Decisions, Ended, EndedOtherwise, Epoch, Incarnation, Lineage, Open,
    Outcomes, ParticipantId, Past, Record, Registration, ReplicaId, Rules, Stretch, TxnId,
};

use super::records::{journals, journals_wire};
use super::{StoredError, decode, losses, numbers, outside, sagas, segments, set};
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
    let drains = decisions.drains().iter().map(|(name, drain)| v1::Drain {
        name: name.to_string(),
        drained: drain.drained,
        index: drain.index,
    });
    let stored = v1::CoordinatorState {
        open: open.collect(),
        ended: outcomes_wire(decisions.ended()),
        ended_segments: segments::wire(decisions.ended().segments()),
        horizon: ids::horizon_bytes(decisions.horizon()),
        epoch: decisions.epoch().0,
        leader: decisions.leader().map(|replica| replica.0),
        participants: participants.collect(),
        ended_otherwise: ended_otherwise.collect(),
        feature_level: decisions.feature_level(),
        audit: decisions.audit().iter().map(Into::into).collect(),
        commits: segments::txns_wire(decisions.commits().unshelved()),
        commit_segments: segments::wire(decisions.commits().segments()),
        commits_forgotten: decisions.commits().forgotten(),
        failed: decisions.failed().iter().map(Into::into).collect(),
        drains: drains.collect(),
        losses: losses::open_wire(decisions.losses()),
        acknowledged: losses::acknowledged_wire(decisions.losses()),
        past: (*decisions.past() != Past::default()).then(|| past_wire(decisions.past())),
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

fn past_wire(past: &Past) -> state::Past {
    state::Past {
        bound: ids::horizon_bytes(past.bound),
        outcomes: outcomes_wire(&past.outcomes),
        restored: ids::horizon_bytes(past.restored),
        segments: segments::wire(past.outcomes.segments()),
    }
}

fn outcomes_wire(outcomes: &Outcomes) -> Vec<state::Ended> {
    let outcomes = outcomes.unshelved().map(|(txn, ended)| state::Ended {
        txn: ids::txn_bytes(txn),
        ..ended_wire(&ended)
    });
    outcomes.collect()
}

pub(super) fn ended_wire(ended: &Ended) -> state::Ended {
    state::Ended {
        txn: Bytes::new(),
        digest: ended.digest.map(ids::digest_bytes),
        outcome: decision_wire(ended.outcome),
        reason: ended.reason.map(Into::into),
    }
}

/// Decodes a snapshot of the replicated state.
///
/// # Errors
///
/// The bytes are not a valid snapshot.
pub fn decode_decisions(bytes: impl Buf, rules: Rules) -> Result<Decisions, StoredError> {
    let stored: v1::CoordinatorState = decode(bytes)?;
    let open = stored.open.into_iter().map(open);
    let ended = outcomes(stored.ended, &stored.ended_segments)?;
    let participants = stored.participants.into_iter().map(registration);
    let mut ended_otherwise = EndedOtherwise::new();
    for branch in stored.ended_otherwise {
        let txn = ids::txn("ended_otherwise.txn", &branch.txn)?;
        let branches = ended_otherwise.entry(txn).or_default();
        branches.insert(ParticipantId(branch.participant), branch.how.into());
    }
    let commits = Commits::restore(
        stored.commits_forgotten,
        segments::read(&stored.commit_segments)?,
        segments::txns(&stored.commits).collect::<Result<_, _>>()?,
    );
    let mut decisions = Decisions::restore(
        rules,
        open.collect::<Result<_, _>>()?,
        (ended, commits),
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
    Ok(decisions.with_past(Past {
        bound: ids::horizon("past.bound", &past.bound)?,
        outcomes: outcomes(past.outcomes, &past.segments)?,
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

fn outcomes(stored: Vec<state::Ended>, shelved: &[state::Segment]) -> Result<Outcomes, WireError> {
    let outcome = |one: state::Ended| Ok((ids::txn("ended.txn", &one.txn)?, ended(one)?));
    let outcomes: Result<Outcomes, WireError> = stored.into_iter().map(outcome).collect();
    Ok(outcomes?.with_segments(segments::read(shelved)?))
}

pub(super) fn ended(stored: state::Ended) -> Result<Ended, WireError> {
    let digest = |digest: Bytes| ids::digest("ended.digest", &digest);
    Ok(Ended {
        digest: stored.digest.map(digest).transpose()?,
        outcome: decision("ended.outcome", stored.outcome)?,
        reason: stored.reason.map(TryInto::try_into).transpose()?,
    })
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
