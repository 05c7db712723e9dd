//! Translates between a worker's gRPC and the JSON of clients/workers.json.

use axum::body::Bytes;
use axum::response::Response;
use futures::stream;
use prost::Message as _;
use serde_json::{Value, json};
use triumvir_wire::v1::saga_release::Why;
use triumvir_wire::{Failure, ids, status, v1};

use crate::replica::{foreign, framed, grpc, outcome, refusal};

/// The kind of a request and its body, unless it is no part of a transcript.
pub(crate) fn request(method: &str, bytes: &[u8]) -> Option<(&'static str, Value)> {
    Some(match method {
        "Claim" => ("claim", claim(v1::ClaimRequest::decode(bytes).unwrap())),
        "Renew" => {
            let txns = v1::RenewRequest::decode(bytes).unwrap().txns;
            (
                "renew",
                json!({"attempts": Vec::from_iter(txns.iter().map(id))}),
            )
        }
        "Heartbeat" => {
            let beat = v1::HeartbeatRequest::decode(bytes).unwrap();
            let (progress, number) = (
                beat.progress.map(parse),
                (beat.number > 0).then_some(beat.number),
            );
            (
                "heartbeat",
                present(json!({"attempt": id(&beat.txn), "progress": progress, "number": number})),
            )
        }
        "Commit" => (
            "commit",
            commit(v1::CommitStepRequest::decode(bytes).unwrap(), None),
        ),
        "Advance" => {
            let both = v1::AdvanceRequest::decode(bytes).unwrap();
            ("commit", commit(both.commit.unwrap(), both.next))
        }
        "Abort" => ("abort", abort(v1::AbortStepRequest::decode(bytes).unwrap())),
        _ => return None,
    })
}

fn claim(claim: v1::ClaimRequest) -> Value {
    let steps = claim.plan.unwrap().steps.into_iter().map(|step| {
        let kind = format!("{:?}", step.kind()).to_lowercase();
        json!({"name": step.name, "kind": kind, "undo": step.undo})
    });
    json!({"kind": claim.kind, "worker": claim.worker, "claim": claim.claim, "steps": Vec::from_iter(steps)})
}

fn commit(commit: v1::CommitStepRequest, next: Option<v1::ClaimRequest>) -> Value {
    let step = json!({"result": parse(commit.result), "next": next.map(claim)});
    json!({"id": id(&commit.request.unwrap().txn), "step": present(step)})
}

fn abort(abort: v1::AbortStepRequest) -> Value {
    let step = match abort.release.unwrap().why.unwrap() {
        Why::Refused(why) => json!({"refused": why}),
        Why::Error(why) | Why::Lapsed(why) => json!({"error": why}),
        Why::Stuck(why) => json!({"stuck": why}),
        Why::Fatal(why) => json!({"fatal": why}),
        Why::TookEffect(why) => json!({"took_effect": why}),
        Why::Later(later) => {
            json!({"later": present(json!({"after_millis": later.after_millis, "progress": later.progress.map(parse)}))})
        }
    };
    present(
        json!({"id": id(&abort.request.unwrap().txn), "step": step, "traceback": abort.traceback}),
    )
}

/// `answer` as the response to `request`.
pub(crate) fn response(method: &str, request: &Value, answer: &Value) -> Response {
    let (body, outcome) = (&answer["body"], outcome(answer));
    if answer["status"] != 200 && outcome.is_none() {
        return foreign(answer).unwrap_or_else(|| {
            let mut response: Response =
                tonic::Status::from(Failure::from(refusal(answer))).into_http();
            match body["reason"].as_str() {
                Some(word) => response
                    .headers_mut()
                    .insert(status::REASON_METADATA, word.parse().unwrap()),
                None => response.headers_mut().remove(status::REASON_METADATA),
            };
            response
        });
    }
    let ended = || v1::CommitResponse {
        txn: txn(&request["id"]),
        outcome: outcome.clone(),
        ..Default::default()
    };
    let message = match method {
        "Claim" => framed(&v1::ClaimResponse {
            attempt: attempt(body),
            notice: String::new(),
        }),
        "Renew" => framed(&v1::RenewResponse {
            lost: body["lost"].as_array().unwrap().iter().map(txn).collect(),
        }),
        "Heartbeat" => framed(&v1::HeartbeatResponse {
            lost: body["lost"] == true,
            cancelled: body["cancelled"].as_str().map(str::to_owned),
            timeout_millis: body["timeout_millis"].as_u64().unwrap(),
        }),
        "Commit" => framed(&ended()),
        "Advance" => framed(&v1::AdvanceResponse {
            commit: Some(ended()),
            next: attempt(&body["next"]),
        }),
        _ => framed(&v1::OutcomeResponse {
            txn: txn(&request["id"]),
            state: v1::State::Ended.into(),
            outcome,
            ..Default::default()
        }),
    };
    grpc(stream::iter([message]))
}

fn attempt(body: &Value) -> Option<v1::SagaAttempt> {
    let text = |name| body[name].as_str().unwrap_or_default().to_owned();
    let number = |name| body[name].as_u64().unwrap_or_default();
    let results = body["results"]
        .as_object()?
        .iter()
        .map(|(name, value)| v1::SagaValue {
            name: name.clone(),
            value: value.to_string(),
        });
    Some(v1::SagaAttempt {
        txn: txn(&body["id"]),
        saga: text("saga"),
        step: text("step"),
        undo: body["undo"] == true,
        input: body["input"].to_string(),
        results: results.collect(),
        key: text("key"),
        step_key: text("step_key"),
        timeout_millis: number("timeout_millis"),
        lease_millis: number("lease_millis"),
        now_millis: number("now_millis"),
        failures: number("failures") as u32,
        visit: number("visit") as u32,
        feature_level: number("feature_level") as u32,
        progress: body.get("progress").map(Value::to_string),
        ..Default::default()
    })
}

/// Leaves out the fields that are unset or empty.
fn present(mut object: Value) -> Value {
    let fields = object.as_object_mut().unwrap();
    fields.retain(|_, value| !value.is_null() && *value != "");
    object
}

fn parse(json: String) -> Value {
    serde_json::from_str(&json).unwrap()
}

fn id(txn: &Bytes) -> String {
    ids::txn("txn", txn).unwrap().to_string()
}

fn txn(id: &Value) -> Bytes {
    let number = u128::from_str_radix(&id.as_str().unwrap().replace('-', ""), 16);
    ids::txn_bytes(triumvir::TxnId::from_u128(number.unwrap()))
}
