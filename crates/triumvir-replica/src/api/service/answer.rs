//! Converts the owner's answers to gRPC responses.

use std::collections::BTreeMap;

use triumvir_protocol::{AbortCause, Decision, ParticipantId, Payload, Reply, TxnId};
use triumvir_wire::message::payload_bytes;
use triumvir_wire::{ApiError, Code, ids, v1};

use crate::observe::causes::outcome;
use crate::state::input::{Answered, Parts, Prepared};
use crate::state::view::Directory;

/// The response to Commit. `order` lists the participants in the order of the request.
pub(crate) fn commit(
    names: &Directory,
    txn: TxnId,
    order: &[ParticipantId],
    answered: Answered,
) -> Result<v1::CommitResponse, ApiError> {
    let mut response = v1::CommitResponse {
        txn: ids::txn_bytes(txn),
        ..v1::CommitResponse::default()
    };
    if matches!(answered, Answered::Recorded) {
        response.recorded = true;
        return Ok(response);
    }
    let (outcome, results) = match transaction_result(names, txn, answered)? {
        TransactionResult::Committed {
            mut results,
            applying,
            ended_otherwise,
        } => {
            response.applying = applying.into_iter().map(|id| names.name(id)).collect();
            response.ended_otherwise = parts(names, ended_otherwise);
            let part = |id: &ParticipantId| {
                let results = payload_bytes(results.remove(id)?);
                Some(v1::PartResult {
                    participant: names.name(*id),
                    results,
                })
            };
            (
                outcome(names, Decision::Commit, None),
                order.iter().filter_map(part).collect(),
            )
        }
        TransactionResult::Aborted(cause, ended_otherwise) => {
            response.ended_otherwise = parts(names, ended_otherwise);
            (outcome(names, Decision::Abort, Some(&cause)), Vec::new())
        }
        TransactionResult::Expired => return Err(ApiError::from(Code::IdExpired)),
        TransactionResult::NoRecord => {
            return Err(ApiError::new(Code::Internal, "commit found no record"));
        }
    };
    Ok(v1::CommitResponse {
        outcome: Some(outcome),
        results,
        ..response
    })
}

fn parts(names: &Directory, parts: Parts) -> Vec<v1::EndedOtherwise> {
    let part = |(id, how): (ParticipantId, std::sync::Arc<str>)| v1::EndedOtherwise {
        participant: names.name(id),
        how: how.to_string(),
    };
    parts.into_iter().map(part).collect()
}

/// The response to Outcome and Abort.
pub(crate) fn asked(
    names: &Directory,
    txn: TxnId,
    answered: Answered,
) -> Result<v1::OutcomeResponse, ApiError> {
    let ended = matches!(answered, Answered::Ended { .. });
    let (state, outcome, ended_otherwise) = match transaction_result(names, txn, answered)? {
        TransactionResult::Committed {
            ended_otherwise, ..
        } => (
            v1::State::Committed,
            Some(outcome(names, Decision::Commit, None)),
            ended_otherwise,
        ),
        TransactionResult::Aborted(cause, ended_otherwise) => (
            v1::State::Aborted,
            Some(outcome(names, Decision::Abort, Some(&cause))),
            ended_otherwise,
        ),
        TransactionResult::Expired => (v1::State::Expired, None, Parts::new()),
        TransactionResult::NoRecord => (v1::State::NoRecord, None, Parts::new()),
    };
    let state = if ended { v1::State::Ended } else { state };
    Ok(v1::OutcomeResponse {
        txn: ids::txn_bytes(txn),
        state: state.into(),
        outcome,
        ended_otherwise: parts(names, ended_otherwise),
    })
}

/// What a successful call reports about its transaction.
enum TransactionResult {
    Committed {
        results: BTreeMap<ParticipantId, Payload>,
        applying: Vec<ParticipantId>,
        ended_otherwise: Parts,
    },
    Aborted(AbortCause, Parts),
    Expired,
    NoRecord,
}

/// The names of prepared work, with the participants that have it.
fn prepared(names: &Directory, found: &Prepared) -> String {
    let text = |(id, name): &(ParticipantId, String)| format!("{name:?} at {}", names.name(*id));
    found.iter().map(text).collect::<Vec<_>>().join(", ")
}

fn transaction_result(
    names: &Directory,
    txn: TxnId,
    answered: Answered,
) -> Result<TransactionResult, ApiError> {
    match answered {
        Answered::Committed {
            results,
            applying,
            ended_otherwise,
        } => Ok(TransactionResult::Committed {
            results,
            applying,
            ended_otherwise,
        }),
        Answered::Aborted {
            cause,
            ended_otherwise,
        } => Ok(TransactionResult::Aborted(cause, ended_otherwise)),
        Answered::Reply(reply) => match reply {
            Reply::Committed { results } => Ok(TransactionResult::Committed {
                results,
                applying: Vec::new(),
                ended_otherwise: Parts::new(),
            }),
            Reply::Aborted(cause) => Ok(TransactionResult::Aborted(cause, Parts::new())),
            Reply::Expired => Ok(TransactionResult::Expired),
            Reply::NoRecord => Ok(TransactionResult::NoRecord),
            Reply::IdInUse => Err(ApiError::from(Code::IdInUse)),
            Reply::Busy => Err(ApiError::from(Code::Busy)),
            Reply::Contested => Err(ApiError::from(Code::IdContested)),
        },
        Answered::Ended {
            ended,
            ended_otherwise,
        } => Ok(match ended.outcome {
            Decision::Commit => TransactionResult::Committed {
                results: BTreeMap::new(),
                applying: Vec::new(),
                ended_otherwise,
            },
            Decision::Abort => {
                let recorded = ended.reason.map(AbortCause::Recorded);
                TransactionResult::Aborted(
                    recorded.unwrap_or(AbortCause::Unexplained),
                    ended_otherwise,
                )
            }
        }),
        Answered::Recorded => Err(ApiError::from(Code::OutcomeUnknown)),
        Answered::TooManyOpen => Err(ApiError::from(Code::TooManyOpen)),
        Answered::MemoryBudget => Err(ApiError::from(Code::MemoryBudget)),
        Answered::Refused(error) => Err(error),
        Answered::Draining => Err(ApiError::from(Code::Draining)),
        Answered::Crowded => Err(ApiError::new(
            Code::OutcomeUnknown,
            "the transaction is known, but too many callers wait for answers",
        )),
        Answered::Away {
            participant,
            since,
            why,
        } => {
            let (name, since) = (names.name(participant), since.as_secs());
            let detail = format!("{name} has been down for {since} s: {why}");
            Err(ApiError::new(Code::ParticipantAway, detail))
        }
        Answered::NotNamed(found) => {
            let detail = format!("not named: {}", prepared(names, &found));
            Err(ApiError::new(Code::PreparedElsewhere, detail))
        }
        Answered::Expired(found) if found.is_empty() => Ok(TransactionResult::Expired),
        Answered::Expired(found) => Err(still_prepared(names, txn, &found)),
    }
}

/// The failure of a call for a forgotten transaction while `found` is prepared for it.
fn still_prepared(names: &Directory, txn: TxnId, found: &Prepared) -> ApiError {
    let settle = |(id, _): &(ParticipantId, String)| {
        let name = names.name(*id);
        format!("`triumvir participant settle {name} {txn} --as aborted --because expired`")
    };
    let mut commands: Vec<_> = found.iter().map(settle).collect();
    commands.dedup();
    let (found, commands) = (prepared(names, found), commands.join(" and "));
    let detail = format!("still prepared, with its locks: {found}. To free it at once: {commands}");
    ApiError::new(Code::IdExpired, detail)
}
