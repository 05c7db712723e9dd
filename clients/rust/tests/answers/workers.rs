//! The transcripts of clients/workers.json.

use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use axum::body::Bytes;
use axum::http::Uri;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use triumvir::client::draw_txn;
use triumvir::{Step, Triumvir};
use triumvir_wire::v1;

use crate::replica::{framed, grpc};
use crate::transcript::Transcript;
use crate::translate;

async fn start_replica(transcript: watch::Sender<Transcript>, answers: Value) -> Result<String> {
    let serve = move |uri: Uri, bytes: Bytes| async move {
        let method = uri.path().rsplit('/').next().unwrap();
        let Some((kind, body)) = translate::request(method, &bytes[5..]) else {
            return grpc(futures::stream::iter([framed(
                &v1::StatusResponse::default(),
            )]));
        };
        let mut name = String::new();
        transcript.send_modify(|transcript| name = transcript.answer(kind, &body));
        if name == "no-work" {
            sleep(Duration::from_millis(50)).await;
        }
        translate::response(method, &body, &answers[name])
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?.to_string();
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(serve)).into_future());
    Ok(address)
}

async fn act(
    actions: &Value,
    step: Step<Value>,
    mut transcript: watch::Receiver<Transcript>,
) -> Result<Value> {
    for action in actions.as_array().unwrap() {
        let (argument, number) = (&action[1], action[1].as_u64().unwrap_or_default());
        match action[0].as_str().unwrap() {
            "return" => return Ok(argument.clone()),
            "return-letters" => return Ok("x".repeat(number as usize).into()),
            "echo" => {
                return Ok(
                    json!({"key": step.key, "input": step.input, "progress": step.progress::<Value>()?}),
                );
            }
            "refuse" => return Err(step.refuse(argument.as_str().unwrap())),
            "raise" => bail!("as a test"),
            "later" => return Err(step.later(Duration::from_millis(number), &action[2])),
            "heartbeat" => step.heartbeat(argument).await?,
            "heartbeat-and-go-on" => _ = step.heartbeat(argument).await,
            "until-stopped" => loop {
                step.heartbeat(()).await?;
                sleep(Duration::from_millis(20)).await;
            },
            "sleep" => sleep(Duration::from_millis(number)).await,
            "await" => {
                _ = transcript
                    .wait_for(|it| it.passed >= number as usize)
                    .await?
            }
            // A panic would count as an ordinary error, which some cases expect.
            other => return Err(step.fail_for_good(format!("the action {other} is unknown"))),
        }
    }
    Ok(Value::Null)
}

async fn run(case: &Value, answers: &Value) -> Result<()> {
    let both = json!([case, answers]).to_string();
    let both = ["$ID1", "$ID2"]
        .iter()
        .fold(both, |text, id| text.replace(id, &draw_txn().to_string()));
    let (case, answers): (Value, Value) = serde_json::from_str(&both)?;
    let (transcript, mut seen) = watch::channel(Transcript::new(&case["exchanges"]));
    let replica = start_replica(transcript.clone(), answers).await?;
    let (triumvir, runs) = (
        Triumvir::builder().replicas([replica]).build()?,
        Mutex::new(Vec::new()),
    );
    let function = |name: &'static str, step| {
        runs.lock().unwrap().push(name);
        act(&case["functions"][name], step, transcript.subscribe())
    };
    let saga = triumvir
        .saga("order")
        .call("charge", |step| function("charge", step))
        .undo_call(async |step| function("refund", step).await.map(drop))
        .call("ship", |step| function("ship", step));
    let over = seen.wait_for(|it| it.is_complete() || !it.faults.is_empty());
    tokio::select! {
        failure = saga.work() => bail!(failure),
        _ = timeout(Duration::from_secs(60), over) => {}
    }
    let (seen, runs) = (transcript.borrow(), runs.lock().unwrap());
    ensure!(
        seen.is_complete() && seen.faults.is_empty(),
        "after {} exchanges: {:?}",
        seen.passed,
        seen.faults
    );
    let listed = case["functions"].as_object().unwrap();
    ensure!(
        runs.len() == listed.len() && listed.keys().all(|name| runs.contains(&&**name)),
        "these functions have run: {runs:?}"
    );
    Ok(())
}

#[tokio::test]
async fn the_worker_follows_each_transcript() {
    let file: Value = serde_json::from_str(include_str!("../../../workers.json")).unwrap();
    let cases = file["cases"].as_array().unwrap().iter().map(async |case| {
        let error = run(case, &file["answers"]).await.err()?;
        Some(format!("{}: {error}", case["name"]))
    });
    let failures = Vec::from_iter(futures::future::join_all(cases).await.into_iter().flatten());
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[tokio::test]
async fn a_heartbeat_that_is_not_sent_still_stops_the_function() -> Result<()> {
    let file: Value = serde_json::from_str(include_str!("../../../workers.json"))?;
    for (answer, step) in [
        ("lost", json!({"error": "*"})),
        ("cancelled", json!({"later": {}})),
    ] {
        let case = json!({"functions": {"charge": [["heartbeat-and-go-on", 10], ["heartbeat"]]}, "exchanges": [
            {"request": "claim", "has": {}, "answer": "charge"},
            {"request": "heartbeat", "has": {}, "answer": answer},
            {"request": "abort", "has": {"step": step}, "answer": "aborted"}]});
        run(&case, &file["answers"]).await?;
    }
    Ok(())
}

#[tokio::test]
async fn the_progress_of_a_failed_heartbeat_is_sent_before_an_error() -> Result<()> {
    let file: Value = serde_json::from_str(include_str!("../../../workers.json"))?;
    let case = json!({"functions": {"charge": [["heartbeat", 10], ["raise"]]}, "exchanges": [
        {"request": "claim", "has": {}, "answer": "charge"},
        {"request": "heartbeat", "has": {"progress": 10, "number": 1}, "answer": "no-leader"},
        {"request": "heartbeat", "has": {"progress": 10, "number": 2}, "answer": "alive"},
        {"request": "abort", "has": {"step": {"error": "*"}}, "answer": "aborted"}]});
    run(&case, &file["answers"]).await
}
