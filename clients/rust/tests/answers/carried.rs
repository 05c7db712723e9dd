//! The cases of clients/carried.json, with a scripted cluster and scripted databases.

use std::ops::Deref;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use futures::stream;
use serde_json::Value;
use triumvir::client::draw_txn;
use triumvir::driver::{Cause, Driver, Server, Session, async_trait};
use triumvir::{Database, Error, Triumvir};
use triumvir_wire::v1::numbered_answer::Result as Answered;
use triumvir_wire::{ids, v1};

use crate::replica::{framed, grpc, read};

#[derive(Clone)]
struct Script {
    case: Arc<Value>,
    sent: Arc<Mutex<Vec<String>>>,
}

#[derive(Debug, thiserror::Error)]
#[error("{0:?}")]
struct Failed(Cause);

#[derive(Clone)]
struct Pool<const IS_MARIADB: bool> {
    script: Script,
    at: usize,
}

struct Connection {
    script: Script,
    at: usize,
    is_mariadb: bool,
    /// Whether closing it is a step of the case.
    has_work: bool,
}

impl Script {
    /// Notes a step, and returns its answer.
    fn send(&self, step: &str) -> &str {
        let mut sent = self.sent.lock().unwrap();
        if sent.last().is_none_or(|last| last != step) {
            sent.push(step.to_owned());
        }
        self.answer(step)
    }

    fn answer(&self, step: &str) -> &str {
        self.case["answers"][step].as_str().unwrap_or_default()
    }

    fn statements(&self, name: String) -> v1::BranchStatements {
        let kind = self.case["databases"][name.parse::<usize>().unwrap()]
            .as_str()
            .unwrap();
        let offer = v1::CarriedStatements {
            voter: format!("00{name}"),
            lock: format!("1{name}"),
            vote: vec!["#vote {txn} {voters}".to_owned()],
            unproved: "1231".to_owned(),
            commit: vec!["#commit {txn}".to_owned()],
        };
        let lacks = self.answer(&format!("offer {name}")) == "lacks";
        v1::BranchStatements {
            name,
            kind: kind.to_owned(),
            identity_query: "#identity".to_owned(),
            identity: "here".to_owned(),
            carried: (!lacks).then_some(offer),
            not_carried: if lacks { "no offer" } else { "" }.to_owned(),
            ..Default::default()
        }
    }

    fn commit(&self, request: v1::CommitRequest) -> Answered {
        let locks = (0..request.parts.len()).map(|name| format!("1{name}"));
        let locks = locks.collect::<Vec<_>>().join(",");
        let step = match (&request.carried, request.wait()) {
            (Some(votes), _) if votes.locks != locks => "a request with other locks",
            (Some(votes), v1::Wait::Recorded) if votes.proved => "record",
            (Some(votes), v1::Wait::Applied) if votes.proved => "hand over",
            (Some(_), v1::Wait::Applied) if !request.not_carried.is_empty() => "ask",
            (None, v1::Wait::Applied) if !request.not_carried.is_empty() => "request",
            _ => "a wrong request",
        };
        let mut response = v1::CommitResponse {
            txn: request.txn,
            ..Default::default()
        };
        let answer = self.send(step);
        match answer {
            "unknown" => {
                let (code, applied) = ("TV0002".to_owned(), "unknown".to_owned());
                return Answered::Refusal(v1::Refusal {
                    code,
                    applied,
                    ..Default::default()
                });
            }
            "" if step == "record" => response.recorded = true,
            "ended-otherwise" => response.ended_otherwise.push(v1::EndedOtherwise::default()),
            _ => {}
        }
        response.outcome = (!response.recorded).then(|| outcome(answer != "aborted"));
        Answered::Response(response)
    }

    async fn serve(self, request: Request) -> Response {
        let method = request.uri().path().rsplit('/').next().unwrap().to_owned();
        let mut body = request.into_body();
        let answer = match &*method {
            "CommitMany" => return grpc(stream::unfold((self, body), Self::next_answer)),
            "Begin" => {
                let asked: v1::BeginRequest = read(&mut body).await.unwrap();
                let participants = asked
                    .participants
                    .into_iter()
                    .map(|name| self.statements(name));
                framed(&v1::BeginResponse {
                    txn: ids::txn_bytes(draw_txn()),
                    participants: participants.collect(),
                })
            }
            "Abort" => {
                self.send("abort");
                let txn = read::<v1::AbortRequest>(&mut body).await.unwrap().txn;
                let (state, outcome) = (v1::State::Ended.into(), Some(outcome(false)));
                framed(&v1::OutcomeResponse {
                    txn,
                    state,
                    outcome,
                    ..Default::default()
                })
            }
            _ => framed(&v1::StatusResponse::default()),
        };
        grpc(stream::iter([answer]))
    }

    async fn next_answer(
        (script, mut body): (Self, Body),
    ) -> Option<(crate::replica::Sent, (Self, Body))> {
        let commit = read::<v1::CommitFrame>(&mut body).await?.commits.pop()?;
        let answer = v1::NumberedAnswer {
            number: commit.number,
            result: Some(script.commit(commit.request?)),
        };
        let answers = v1::CommitAnswers {
            answers: vec![answer],
            leader: String::new(),
        };
        Some((framed(&answers), (script, body)))
    }
}

fn outcome(is_committed: bool) -> v1::Outcome {
    let cause = v1::AbortCause {
        kind: v1::abort_cause::Kind::Requested.into(),
        ..Default::default()
    };
    match is_committed {
        true => v1::Outcome {
            decision: v1::Decision::Commit.into(),
            cause: None,
        },
        false => v1::Outcome {
            decision: v1::Decision::Abort.into(),
            cause: Some(cause),
        },
    }
}

#[async_trait]
impl<const IS_MARIADB: bool> Driver for Pool<IS_MARIADB> {
    type Session = Connection;
    const SERVER: Server = if IS_MARIADB {
        Server::MySql
    } else {
        Server::Postgres
    };

    async fn begin(&self, _: &str) -> anyhow::Result<Connection> {
        Ok(Connection {
            script: self.script.clone(),
            at: self.at,
            is_mariadb: IS_MARIADB,
            has_work: false,
        })
    }

    fn cause(error: &(dyn std::error::Error + 'static)) -> Option<Cause> {
        error.downcast_ref().map(|Failed(cause)| cause.clone())
    }
}

#[async_trait]
impl Session for Connection {
    async fn execute(&mut self, statements: &str) -> anyhow::Result<()> {
        assert!(!statements.contains('{'), "{statements}");
        let step = match statements.split_once('#') {
            Some((_, step)) => step.split(' ').next().unwrap(),
            None if statements.contains("PREPARE") => "prepare",
            None => return Ok(()),
        };
        let answer = self.script.send(&format!("{step} {}", self.at));
        self.has_work = self.is_mariadb && answer != "lost";
        Err(Failed(match answer {
            "" => return Ok(()),
            "lost" => Cause::Lost,
            "unproved" => Cause::Number(1231),
            _ => Cause::Number(1142),
        })
        .into())
    }

    async fn query(&mut self, statement: &str) -> anyhow::Result<Option<String>> {
        let answer = if statement.contains("#identity") {
            "here"
        } else if self.is_mariadb {
            "mariadb"
        } else {
            r#"{"place": "", "is_fenced": false, "can_watch_client": false, "keeps_snapshot": false}"#
        };
        Ok(Some(answer.to_owned()))
    }

    async fn end(mut self: Box<Self>, statements: &str) -> anyhow::Result<()> {
        let had_work = self.has_work;
        self.execute(statements).await?;
        if had_work && !statements.contains("#commit") {
            self.script.send("prepared work has gone back to its pool");
        }
        self.has_work = false;
        Ok(())
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if self.has_work {
            self.script.send(&format!("close {}", self.at));
        }
    }
}

impl Deref for Connection {
    type Target = ();

    fn deref(&self) -> &() {
        &()
    }
}

/// Runs the first attempt, and returns what its caller hears.
async fn run(script: &Script) -> &'static str {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, served) = (listener.local_addr().unwrap().to_string(), script.clone());
    let routes = axum::Router::new().fallback(move |request| served.clone().serve(request));
    tokio::spawn(axum::serve(listener, routes).into_future());
    let triumvir = Triumvir::builder()
        .replicas([address])
        .patience(Duration::from_secs(6))
        .build()
        .unwrap();
    let kinds = script.case["databases"].as_array().unwrap();
    let ended = triumvir.transact(async |tx| {
        anyhow::ensure!(tx.attempt() == 1, "retried");
        for (at, kind) in kinds.iter().enumerate() {
            let (name, script) = (at.to_string(), script.clone());
            match kind == "mariadb" {
                true => drop(
                    tx.at(&Database::new(&name, Pool::<true> { script, at }))
                        .await?,
                ),
                false => drop(
                    tx.at(&Database::new(&name, Pool::<false> { script, at }))
                        .await?,
                ),
            }
        }
        Ok(())
    });
    match ended.await {
        Ok(()) => "committed",
        Err(Error::Unknown { .. }) => "unknown",
        _ if script
            .sent
            .lock()
            .unwrap()
            .last()
            .is_some_and(|it| it == "abort") =>
        {
            "failed"
        }
        _ => "aborted",
    }
}

/// Whether `sent` has the steps of `groups` in their order.
fn follows(mut sent: Vec<String>, groups: Vec<Vec<String>>) -> bool {
    let mut done = 0;
    for step in groups
        .iter()
        .flatten()
        .filter(|step| step.starts_with("close"))
    {
        // It may come earlier, but not after the request that follows it.
        match sent.iter().position(|it| it == step) {
            Some(at) if at + 1 < sent.len() => sent.remove(at),
            _ => return false,
        };
    }
    for mut group in groups {
        group.retain(|step| !step.starts_with("close"));
        let next = sent.get(done..done + group.len()).unwrap_or_default();
        if !group.iter().all(|step| next.contains(step)) {
            return false;
        }
        done += group.len();
    }
    done == sent.len()
}

#[tokio::test]
async fn the_client_carries_votes_as_each_case_says() {
    let file: Value = serde_json::from_str(include_str!("../../../carried.json")).unwrap();
    let check = async |case: &Value| {
        let script = Script {
            case: case.clone().into(),
            sent: Arc::default(),
        };
        let (result, sent) = (run(&script).await, script.sent.lock().unwrap().clone());
        let is_right = case["result"] == result
            && follows(
                sent.clone(),
                serde_json::from_value(case["sends"].clone()).unwrap(),
            );
        (!is_right).then(|| format!("{}: {result} after {sent:?}", case["name"]))
    };
    let failures =
        futures::future::join_all(file["cases"].as_array().unwrap().iter().map(check)).await;
    let failures: Vec<_> = failures.into_iter().flatten().collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
