//! The cases of clients/answers.json, clients/carried.json and clients/workers.json.

mod carried;
mod replica;
mod transcript;
mod translate;
mod workers;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::Value;
use triumvir::{Error, Triumvir, request};

use self::replica::Script;

/// A busy machine needs more than the shortest patience of the cases for its first connection.
const SLOWER: f64 = 10.0;

async fn run(case: &Value, answers: &Value) -> Result<(), String> {
    let script = Arc::new(Mutex::new(Script::new(&case["steps"], answers)));
    let replicas =
        futures::future::join_all((1..=3).map(|number| replica::start(number, script.clone())))
            .await;
    let patience = case["patience"].as_f64().map_or(60.0, |it| it * SLOWER);
    let triumvir = Triumvir::builder()
        .replicas(replicas)
        .patience(Duration::from_secs_f64(patience))
        .build()
        .unwrap();
    let ended = triumvir.transact(async |tx| {
        script.lock().unwrap().runs.push(tx.id());
        Ok(match case["prepared"] == true {
            true => tx.add("stock", triumvir::client::prepared()),
            false => tx.add("stock", request(1)),
        }?)
    });
    let ended = ended.await;
    let script = script.lock().unwrap();
    let result = match &ended {
        Ok(()) => "committed",
        Err(Error::Refused(_)) => "refused",
        Err(Error::Unavailable(_)) => "unavailable",
        Err(Error::Unknown { txn, .. }) if script.runs.last() == Some(txn) => "unknown",
        Err(_) => "other",
    };
    match script.faults() {
        faults
            if faults.is_empty()
                && case["result"] == result
                && case["runs"] == script.runs.len() =>
        {
            Ok(())
        }
        faults => Err(format!(
            "{}: {} runs, {faults:?}, {ended:?}",
            case["name"],
            script.runs.len()
        )),
    }
}

#[tokio::test]
async fn the_client_does_what_each_answer_asks_for() {
    let file: Value = serde_json::from_str(include_str!("../../../answers.json")).unwrap();
    let mut failures = Vec::new();
    for case in file["cases"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|case| case["rust"] != false)
    {
        failures.extend(run(case, &file["answers"]).await.err());
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
