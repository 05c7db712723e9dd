//! A gRPC server that gives the scripted answers. It uses no generated server, which could not send a gateway's pages.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use futures::{Stream, StreamExt as _, stream};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use prost::Message;
use serde_json::Value;
use triumvir::client::{NoReason, TxnId, draw_txn};
use triumvir_wire::v1::numbered_answer::Result as Answered;
use triumvir_wire::{Failure, ids, v1};

type Shared = Arc<Mutex<Script>>;
pub(crate) type Sent = Result<Frame<Bytes>, &'static str>;

#[derive(Default)]
pub(crate) struct Script {
    pub(crate) runs: Vec<TxnId>,
    steps: VecDeque<String>,
    answers: Value,
    faults: Vec<String>,
    /// The server that the next step must avoid if it has `elsewhere`.
    avoided: u64,
    silent: Vec<u64>,
    commit: Option<v1::CommitRequest>,
}

impl Script {
    pub(crate) fn new(steps: &Value, answers: &Value) -> Self {
        let mut steps: VecDeque<String> = serde_json::from_value(steps.clone()).unwrap();
        steps.retain(|step| !step.contains("+java"));
        Self {
            steps,
            answers: answers.clone(),
            ..Self::default()
        }
    }

    pub(crate) fn faults(&self) -> Vec<&String> {
        self.faults
            .iter()
            .chain(self.steps.iter().filter(|step| !step.contains(" any")))
            .collect()
    }

    fn check(&mut self, holds: bool, fault: &str) {
        self.faults.extend((!holds).then(|| fault.to_owned()));
    }

    fn answer(&mut self, server: u64, request: &str) -> Value {
        while self
            .steps
            .front()
            .is_some_and(|step| step.contains(" any") && !step.starts_with(request))
        {
            self.steps.pop_front();
        }
        let Some(step) = self
            .steps
            .front()
            .filter(|step| step.starts_with(request))
            .cloned()
        else {
            self.check(request == "begin", &format!("an unexpected {request}"));
            return self.answers[if request == "begin" {
                "begun"
            } else {
                "forbidden"
            }]
            .clone();
        };
        if !step.contains(" any") {
            self.steps.pop_front();
        }
        self.check(
            !step.contains("elsewhere") || server != self.avoided,
            &format!("the same server for {step}"),
        );
        let name = step.split(' ').nth(1).unwrap();
        self.avoided = if name == "busy" { 0 } else { server };
        self.silent.extend((name == "silent").then_some(server));
        self.answers[name].clone()
    }

    fn answer_commit(&mut self, server: u64, request: &v1::CommitRequest) -> Value {
        let expected = [self.runs[self.runs.len() - 1], self.runs[0]].map(ids::txn_bytes);
        self.check(
            [request.txn.clone(), request.first_attempt.clone()] == expected,
            "wrong ids",
        );
        let is_same = self.commit.replace(request.clone()).as_ref() == Some(request);
        self.answer(server, if is_same { "resend" } else { "commit" })
    }
}

pub(crate) async fn start(number: u64, script: Shared) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let routes =
        axum::Router::new().fallback(move |request| serve(number, script.clone(), request));
    tokio::spawn(axum::serve(listener, routes).into_future());
    address
}

async fn serve(server: u64, script: Shared, request: Request) -> Response {
    let method = request.uri().path().rsplit('/').next().unwrap().to_owned();
    let mut body = request.into_body();
    let (answer, message) = match &*method {
        "CommitMany" => return commit_many(server, script, body).await,
        "Status" if script.lock().unwrap().silent.contains(&server) => {
            return std::future::pending().await;
        }
        "Status" => {
            let status = v1::StatusResponse {
                replica: server,
                leader: Some(server),
                ..Default::default()
            };
            return grpc(stream::iter([framed(&status)]));
        }
        "Begin" => {
            let begun = v1::BeginResponse {
                txn: ids::txn_bytes(draw_txn()),
                participants: Vec::new(),
            };
            let answer = script.lock().unwrap().answer(server, "begin");
            let message = (answer["status"] == 200).then(|| framed(&begun));
            (answer, message)
        }
        _ => {
            let v1::AbortRequest { txn, participants } = read(&mut body).await.unwrap();
            let mut script = script.lock().unwrap();
            let is_latest = script.runs.last().map(|it| ids::txn_bytes(*it)).as_ref() == Some(&txn);
            script.check(
                method == "Abort" && is_latest && participants == ["stock"],
                "a wrong abort",
            );
            let answer = script.answer(server, "abort");
            let is_expired = answer["status"] == 410;
            let state = if is_expired {
                v1::State::Expired
            } else {
                v1::State::Ended
            }
            .into();
            let report = v1::OutcomeResponse {
                txn,
                state,
                outcome: outcome(&answer),
                ..Default::default()
            };
            (
                answer,
                (is_expired || report.outcome.is_some()).then(|| framed(&report)),
            )
        }
    };
    match (foreign(&answer), message) {
        (Some(page), _) => page,
        (None, Some(message)) => grpc(stream::iter([message])),
        (None, None) => tonic::Status::from(Failure::from(refusal(&answer))).into_http(),
    }
}

async fn commit_many(server: u64, script: Shared, body: Body) -> Response {
    let answers = stream::unfold((script, body), move |(script, mut body)| async move {
        loop {
            let commit = read::<v1::CommitFrame>(&mut body).await?.commits.pop()?;
            let request = commit.request?;
            let answer = script.lock().unwrap().answer_commit(server, &request);
            if answer["silent"] == true {
                continue;
            }
            let result = Some(match outcome(&answer) {
                None => Answered::Refusal(refusal(&answer)),
                outcome => Answered::Response(v1::CommitResponse {
                    txn: request.txn,
                    outcome,
                    ..Default::default()
                }),
            });
            let answers = vec![v1::NumberedAnswer {
                number: commit.number,
                result,
            }];
            let frame = framed(&v1::CommitAnswers {
                answers,
                leader: String::new(),
            });
            return Some((foreign(&answer).map_or(Ok(frame), Err), (script, body)));
        }
    });
    let mut answers = answers.boxed();
    match answers.next().await {
        // Later, a gateway can only break the stream.
        Some(Ok(first)) => {
            grpc(stream::iter([first]).chain(answers.map(|it| it.unwrap_or(Err("broken")))))
        }
        Some(Err(page)) => page,
        None => grpc(stream::empty()),
    }
}

/// An answer that is broken, or not from a replica.
pub(crate) fn foreign(answer: &Value) -> Option<Response> {
    let Some(status) = answer["status"].as_u64().filter(|_| answer["cut"] != true) else {
        return Some(grpc(stream::iter([Err("broken")])));
    };
    let (body, status) = (
        &answer["body"],
        StatusCode::from_u16(status as u16).unwrap(),
    );
    (body["id"].is_null() && body["code"].is_null())
        .then(|| (status, body.to_string()).into_response())
}

pub(crate) fn outcome(answer: &Value) -> Option<v1::Outcome> {
    use v1::abort_cause::Kind;
    let (body, cause) = (&answer["body"], &answer["body"]["cause"]);
    if body["outcome"] == "committed" || body["applied"] == "applied" {
        return Some(v1::Outcome {
            decision: v1::Decision::Commit.into(),
            cause: None,
        });
    }
    let retryable = cause["retryable"].as_bool()?;
    let no = cause["word"].as_str().map(|word| {
        NoReason::Resource {
            code: word.into(),
            detail: "".into(),
            retryable,
        }
        .into()
    });
    let kind = match (&no, retryable) {
        (Some(_), _) => Kind::No,
        (None, true) => Kind::VoteTimeout,
        (None, false) => Kind::Requested,
    };
    let participant = cause["participant"].as_str().unwrap_or_default().to_owned();
    let cause = v1::AbortCause {
        kind: kind.into(),
        participant,
        no,
        retryable,
        text: String::new(),
    };
    Some(v1::Outcome {
        decision: v1::Decision::Abort.into(),
        cause: Some(cause),
    })
}

pub(crate) fn refusal(answer: &Value) -> v1::Refusal {
    let text = |name: &str| answer["body"][name].as_str().unwrap_or_default().to_owned();
    v1::Refusal {
        code: text("code"),
        applied: text("applied"),
        detail: text("detail"),
        reason: text("reason"),
        leader: String::new(),
    }
}

/// The client sends one small message at a time, so each has a frame of its own.
pub(crate) async fn read<M: Message + Default>(body: &mut Body) -> Option<M> {
    let data = body.frame().await?.ok()?.into_data().ok()?;
    Some(M::decode(data.get(5..)?).unwrap())
}

pub(crate) fn framed(message: &impl Message) -> Sent {
    let length = (message.encoded_len() as u32).to_be_bytes();
    Ok(Frame::data(
        [&[0], &length[..], &message.encode_to_vec()]
            .concat()
            .into(),
    ))
}

pub(crate) fn grpc(messages: impl Stream<Item = Sent> + Send + 'static) -> Response {
    let trailers = HeaderMap::from_iter([("grpc-status".parse().unwrap(), 0.into())]);
    let body = StreamBody::new(messages.chain(stream::iter([Ok(Frame::trailers(trailers))])));
    ([("content-type", "application/grpc")], Body::new(body)).into_response()
}
