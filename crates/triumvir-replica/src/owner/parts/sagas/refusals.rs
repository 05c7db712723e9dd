//! Why the leader refuses a call about sagas, and what a participant's refusal means for a saga.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::time::Instant;

use triumvir_protocol::sagas::{Counts, Kind, Refusal, Release, SagaName};
use triumvir_protocol::{AbortCause, Horizon, LogMark, NoReason, ParticipantId, TxnId};
use triumvir_wire::document::prepared::NOT_PREPARED;
use triumvir_wire::sagas::plain;
use triumvir_wire::{ApiError, Code};

use crate::observe::causes::cause_text;
use crate::owner::context::Context;

/// How many kinds may have open sagas. Each kind has metrics of its own.
const KINDS_MAX: usize = 256;
/// How many bytes of data the open sagas may have.
const BYTES_MAX: usize = 128 << 20;

/// Refuses the first saga of a cluster whose databases all belong to another one. Its replicas have probably lost their
/// data, and the restore would lose what it accepts. One wrong URL does not stop a cluster that is in use.
pub(super) fn check_not_lost(cx: &Context<'_>) -> Result<(), ApiError> {
    let decisions = cx.decisions;
    let is_restored = |mark: LogMark| mark.restored != Horizon::default();
    let has_sagas = |kind: &Kind| kind.open() > 0 || kind.counts != Counts::default();
    if !decisions.journals().is_empty()
        || decisions.sagas().kinds().values().any(has_sagas)
        || decisions.mark().is_some_and(is_restored)
    {
        return Ok(());
    }
    let foreign = cx.sessions.copies.foreign(decisions, Instant::now());
    foreign.map_or(Ok(()), |name| {
        let detail = format!(
            "this cluster is empty, and the database {name} has the journal of another one. If the replicas have lost \
             their data, restore the cluster. If the database is a copy, run `triumvir journal reset {name}`"
        );
        Err(ApiError::new(Code::WrongCluster, detail))
    })
}

/// Refuses a new saga at a limit. `starting` more are proposed already. A start in a step has twice the room, because the
/// sagas that fill it might otherwise never end. If one kind has taken more than half of it, the others get a reserve,
/// and small ones a larger one. Children and histories can exceed the limit, and that does not count against the reserve.
pub(super) fn check_room(
    cx: &Context<'_>,
    name: &SagaName,
    txn: Option<TxnId>,
    starting: usize,
) -> Result<(), ApiError> {
    let (sagas, max) = (cx.decisions.sagas(), cx.config.sagas_max);
    let factor = 1 + usize::from(txn.is_some_and(|txn| sagas.attempted(txn).is_some()));
    let is_full = |used: usize, max: usize, share: fn(&Kind) -> usize| {
        let room = max.saturating_mul(factor);
        used >= room && {
            let own = sagas.kinds().get(name.kind()).map_or(0, share);
            let largest = sagas.kinds().values().map(share).max().unwrap_or_default();
            let reserve = if own < max / 10 { max } else { max / 2 };
            largest <= own.max(max / 2)
                || used - largest.saturating_sub(max) >= room.saturating_add(reserve)
        }
    };
    let detail = if is_full(sagas.open() + starting, max, Kind::open) {
        format!("{max} are open, which is `sagas_max`")
    } else if is_full(sagas.open_bytes(), BYTES_MAX, |kind| kind.bytes) {
        format!("their inputs and results have {} MiB", BYTES_MAX >> 20)
    } else {
        return check_kinds(cx, &[name.kind()].into(), factor);
    };
    Err(ApiError::new(Code::TooManySagas, detail))
}

/// Refuses new sagas of `kinds` if there would be more than `factor` times as many kinds as usual.
pub(super) fn check_kinds(
    cx: &Context<'_>,
    kinds: &BTreeSet<&str>,
    factor: usize,
) -> Result<(), ApiError> {
    let known = cx.decisions.sagas().kinds();
    let new = kinds
        .iter()
        .filter(|kind| !known.contains_key(**kind))
        .count();
    let in_use = known.values().filter(|kind| kind.open() > 0);
    match new > 0 && in_use.count() + new > KINDS_MAX * factor {
        true => Err(ApiError::new(
            Code::TooManySagas,
            format!("they are of {KINDS_MAX} kinds"),
        )),
        false => Ok(()),
    }
}

/// The error for a record about `what` that was refused.
pub(super) fn failure(what: &dyn Display, refusal: Refusal) -> ApiError {
    let code = match refusal {
        Refusal::Unknown => Code::UnknownSaga,
        // The service retries the call.
        Refusal::Undecided => Code::SagaUnanswered,
        Refusal::TooLarge => Code::RequestTooLarge,
        Refusal::QueueFull | Refusal::Ending => Code::TooManySagas,
        _ => Code::SagaConflict,
    };
    ApiError::new(code, format!("{what}: {refusal}")).because(refusal)
}

/// A NO undoes the saga only if it is a condition that the application has stated, or a service's own answer. A missing
/// table or topic is a bug, and must not refund every order.
pub(super) fn of_vote(cx: &Context<'_>, by: ParticipantId, reason: &NoReason) -> Release {
    let why = plain(&cause_text(
        cx.directory,
        &AbortCause::No(by, reason.clone()),
    ));
    let kind = cx
        .decisions
        .participants()
        .get(&by)
        .map_or("", |known| &known.kind.name);
    match (kind, reason.code()) {
        (_, NOT_PREPARED) => Release::Stuck(why),
        // No adapter can roll this work back, so each retry would leave one more prepared transaction.
        ("postgres", "other-database" | "other-role") => Release::Stuck(why),
        _ if reason.is_retryable() => Release::Error(why),
        ("postgres" | "mariadb", "rows") | ("kv", "minimum" | "maximum" | "expectation") => {
            Release::Refused(why)
        }
        (
            "postgres" | "mariadb" | "kv" | "activemq" | "kafka" | "nats" | "rabbitmq" | "redis"
            | "webhook",
            _,
        )
        | (_, "malformed" | "results-too-large" | "not-permitted" | "other-content") => {
            Release::Error(why)
        }
        _ => Release::Refused(why),
    }
}
