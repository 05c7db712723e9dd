//! Conversion of the sagas in a snapshot.

use std::sync::Arc;

use bytes::{Buf as _, BufMut as _};
use prost::Message as _;
use triumvir_protocol::sagas::{Counts, Plan, SagaName, Sagas, Trail};

use super::saga::{TOMBSTONE_BYTES, saga, saga_wire, tombstone, tombstone_bytes};
use super::{StoredError, saga_records};
use crate::v1::stored_sagas;
use crate::{WireError, v1};

/// `None` if there is nothing to store.
pub(super) fn wire(table: &Sagas) -> Option<v1::StoredSagas> {
    let plans: Vec<_> = table.plans().collect();
    let open = table.all().iter().filter(|(_, saga)| saga.ended.is_none());
    let ended = table
        .ended()
        .iter()
        .filter_map(|name| table.all().get_key_value(name));
    // Room that is never written costs no memory, but growing would copy.
    let mut sagas = Vec::with_capacity(table.open_bytes() + 256 * table.all().len());
    for (name, saga) in open.chain(ended) {
        let plan = saga
            .plan
            .as_ref()
            .and_then(|plan| plans.binary_search(&plan).ok());
        saga_wire(&name.0, saga, plan)
            .encode_length_delimited(&mut sagas)
            .expect("a vector grows");
    }
    let mut tombstones = Vec::new();
    for (name, tombstone) in table.tombstones() {
        tombstones.put_u128(name);
        tombstones.extend(tombstone_bytes(&tombstone));
    }
    let counts = table
        .kinds()
        .iter()
        .map(|(name, kind)| stored_sagas::Counts {
            kind: name.to_string(),
            done: kind.counts.done,
            undone: kind.counts.undone,
            committed: kind.counts.committed,
            refused: kind.counts.refused,
            failed: kind.counts.failed,
            terminated: kind.counts.terminated,
            parked: kind.parked as u64,
            trails: kind.trails.0.iter().map(trail_wire).collect(),
        });
    let declared = table.declared().iter().flat_map(|(kind, declared)| {
        let plans = declared.0.iter();
        plans.map(|(plan, keep)| saga_records::plan_wire(kind, plan, *keep))
    });
    let (shadowed, failed_bytes) = table.shadows();
    (*table != Sagas::default()).then(|| v1::StoredSagas {
        now_millis: table.now(),
        plans: plans.iter().map(|plan| plan.as_ref().into()).collect(),
        sagas: sagas.into(),
        tombstones: tombstones.into(),
        counts: counts.collect(),
        declared: declared.collect(),
        schedules: table.schedules().iter().map(Into::into).collect(),
        shadowed: shadowed.iter().map(ToString::to_string).collect(),
        parked_failed_bytes: failed_bytes as u64,
    })
}

pub(super) fn read(mut stored: v1::StoredSagas) -> Result<Sagas, StoredError> {
    let plans = stored
        .plans
        .iter()
        .map(|plan| Plan::try_from(plan).map(Arc::new));
    let plans = plans.collect::<Result<Vec<_>, _>>()?;
    let sagas = std::iter::from_fn(|| {
        let rest = &mut stored.sagas;
        rest.has_remaining().then(|| {
            Ok(saga(
                v1::StoredSaga::decode_length_delimited(rest)?,
                &plans,
            )?)
        })
    });
    let tombstones = stored
        .tombstones
        .chunks(16 + TOMBSTONE_BYTES)
        .map(|mut bytes| {
            // The tombstone is too short if its name is.
            let name = bytes.try_get_u128().unwrap_or_default();
            Ok((name, tombstone(bytes)?))
        });
    let tombstones = tombstones
        .collect::<Result<Vec<_>, WireError>>()?
        .into_iter();
    let mut table = Sagas::restore::<StoredError>(stored.now_millis, sagas, tombstones)?;
    let shadowed = stored
        .shadowed
        .into_iter()
        .map(|name| SagaName(name.into()));
    table.restore_parked(
        stored
            .counts
            .iter()
            .map(|one| (&*one.kind, one.parked as usize)),
        (shadowed.collect(), stored.parked_failed_bytes as usize),
    );
    for one in stored.counts {
        table.count(&one.kind, |own| *own = counts(&one));
        if let Some(trails) = table.trails_mut(&one.kind) {
            trails.0 = one.trails.iter().map(trail).collect();
        }
    }
    for one in stored.schedules {
        table.schedule(SagaName(one.name.as_str().into()), Some(one.into()));
    }
    for one in &stored.declared {
        table.declare(
            one.kind.as_str().into(),
            saga_records::plan(one)?,
            Some(one.keep),
        );
    }
    Ok(table)
}

fn counts(one: &stored_sagas::Counts) -> Counts {
    Counts {
        done: one.done,
        undone: one.undone,
        committed: one.committed,
        refused: one.refused,
        failed: one.failed,
        terminated: one.terminated,
    }
}

fn trail_wire(one: &Trail) -> stored_sagas::Trail {
    stored_sagas::Trail {
        list: one.list,
        followed: one.followed,
        chosen: one.chosen,
    }
}

fn trail(one: &stored_sagas::Trail) -> Trail {
    Trail {
        list: one.list,
        followed: one.followed,
        chosen: one.chosen,
    }
}
