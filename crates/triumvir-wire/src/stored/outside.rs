//! Conversion of the records and the state of outside resources.

use bytes::Bytes;
use triumvir_protocol::{
    Claim, Confirmation, Ended, Note, Outside, OutsideRecord, OutsideResource, TxnId,
};

use super::set;
use crate::v1::outside_record::{self as record, Kind};
use crate::v1::outside_state as state;
use crate::{WireError, ids, v1};

impl From<&OutsideRecord> for v1::OutsideRecord {
    fn from(record: &OutsideRecord) -> Self {
        let kind = match record {
            OutsideRecord::Claim { txn, claim, alone } => {
                Kind::Claim(claim_wire(*txn, claim, *alone))
            }
            OutsideRecord::Confirm { name, txns, how } => Kind::Confirm(record::Confirm {
                name: name.to_string(),
                txns: packed(txns.iter()),
                absent: *how == Confirmation::Absent,
                otherwise: match how {
                    Confirmation::Otherwise(how) => Some(how.to_string()),
                    Confirmation::Committed | Confirmation::Absent => None,
                },
            }),
            OutsideRecord::Forget(name) => Kind::Forget(name.to_string()),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<v1::OutsideRecord> for OutsideRecord {
    type Error = WireError;

    fn try_from(stored: v1::OutsideRecord) -> Result<Self, WireError> {
        Ok(match set("outside.kind", stored.kind)? {
            Kind::Claim(stored) => {
                let (txn, claim) = claim(&stored)?;
                let alone = stored.committed;
                Self::Claim { txn, claim, alone }
            }
            Kind::Confirm(stored) => Self::Confirm {
                name: stored.name.into(),
                txns: unpacked(&stored.txns)?,
                how: match stored.otherwise {
                    Some(how) => Confirmation::Otherwise(how.into()),
                    None if stored.absent => Confirmation::Absent,
                    None => Confirmation::Committed,
                },
            },
            Kind::Forget(name) => Self::Forget(name.into()),
        })
    }
}

/// `None` if there is nothing to store.
pub(super) fn state_wire(outside: &Outside) -> Option<v1::OutsideState> {
    let claims = outside.claims.iter();
    let claims = claims.map(|(txn, claim)| claim_wire(*txn, claim, outside.kept.contains_key(txn)));
    let note = |(txn, note): (&TxnId, &Note)| state::Note {
        txn: ids::txn_bytes(*txn),
        was_owed: note.was_owed,
        otherwise: note.otherwise.to_string(),
        until_millis: note.until_millis,
    };
    let resources = outside.resources.iter();
    let resources = resources.map(|(name, resource)| state::Resource {
        name: name.to_string(),
        unconfirmed: packed(resource.unconfirmed.iter()),
        confirmed: packed(resource.confirmed.iter()),
        notes: resource.notes.iter().map(note).collect(),
        forgotten: resource.forgotten,
    });
    (*outside != Outside::default()).then(|| v1::OutsideState {
        claims: claims.collect(),
        resources: resources.collect(),
    })
}

pub(super) fn state(stored: v1::OutsideState) -> Result<Outside, WireError> {
    let mut outside = Outside::default();
    for stored in &stored.claims {
        let (txn, claim) = claim(stored)?;
        if stored.committed {
            outside.kept.insert(txn, Ended::committed(claim.digest));
        }
        outside.claims.insert(txn, claim);
    }
    let note = |stored: state::Note| {
        let note = Note {
            was_owed: stored.was_owed,
            otherwise: stored.otherwise.into(),
            until_millis: stored.until_millis,
        };
        Ok((ids::txn("note.txn", &stored.txn)?, note))
    };
    for stored in stored.resources {
        let notes = stored.notes.into_iter().map(note);
        let resource = OutsideResource {
            unconfirmed: unpacked(&stored.unconfirmed)?,
            confirmed: unpacked(&stored.confirmed)?,
            notes: notes.collect::<Result<_, WireError>>()?,
            forgotten: stored.forgotten,
        };
        outside.resources.insert(stored.name.into(), resource);
    }
    Ok(outside)
}

fn claim_wire(txn: TxnId, claim: &Claim, committed: bool) -> v1::OutsideClaim {
    let (txn, digest) = ids::txn_and_digest_bytes(txn, claim.digest);
    v1::OutsideClaim {
        txn,
        digest,
        names: claim.names.iter().map(ToString::to_string).collect(),
        committed,
    }
}

fn claim(stored: &v1::OutsideClaim) -> Result<(TxnId, Claim), WireError> {
    let claim = Claim {
        names: stored.names.iter().map(|name| (**name).into()).collect(),
        digest: ids::digest("claim.digest", &stored.digest)?,
    };
    Ok((ids::txn("claim.txn", &stored.txn)?, claim))
}

fn packed<'a>(txns: impl Iterator<Item = &'a TxnId>) -> Bytes {
    txns.flat_map(|txn| txn.as_u128().to_be_bytes()).collect()
}

fn unpacked<T: FromIterator<TxnId>>(bytes: &[u8]) -> Result<T, WireError> {
    bytes.chunks(16).map(|txn| ids::txn("txns", txn)).collect()
}
