//! Holds over HTTP.

use anyhow::ensure;
use reqwest::Method;
use serde_json::{Value, json};
use triumvir_testkit::ProcessName;
use triumvir_tests::{FIRST, PARTICIPANTS, Setup, System, replicas};

/// Sends a request to a replica. Returns the status and the body.
async fn call(
    system: &System,
    at: &ProcessName,
    (method, path): (Method, &str),
    body: Option<Value>,
) -> anyhow::Result<(u16, Value)> {
    let address = system.cluster.slot(at)?.http_address();
    let mut request =
        triumvir_tests::http::client().request(method, format!("http://{address}/v1/holds{path}"));
    if let Some(body) = body {
        let json = ("content-type", "application/json");
        request = request.header(json.0, json.1).body(body.to_string());
    }
    let answer = request.send().await?;
    let status = answer.status().as_u16();
    Ok((status, serde_json::from_str(&answer.text().await?)?))
}

/// Proves: every replica begins and ends holds. Only the first end says that the hold stood.
#[tokio::test(flavor = "multi_thread")]
async fn any_replica_begins_and_ends_a_hold() -> anyhow::Result<()> {
    let system = System::start_clear_text().await?;
    for replica in replicas() {
        let asked = json!({"participants": PARTICIPANTS, "at_most_millis": 59_000});
        let (status, held) = call(&system, &replica, (Method::POST, ""), Some(asked)).await?;
        ensure!(status == 200, "{held}");
        let path = format!("/{}", held["id"].as_str().unwrap_or_default());
        for (wanted, code) in [(200, Value::Null), (409, json!("TV0061"))] {
            let (status, ended) = call(&system, &FIRST, (Method::DELETE, &path), None).await?;
            ensure!(
                status == wanted && ended["code"] == code,
                "{status}: {ended}"
            );
        }
    }
    for (asked, wanted, named) in [
        (json!({"participants": ["orders", "nobody"]}), 404, "nobody"),
        (json!({"participants": []}), 400, "participants"),
        (json!({"at": ["orders"]}), 400, "at"),
        (
            json!({"participants": ["orders"], "at_most_millis": 0}),
            400,
            "at_most_millis",
        ),
    ] {
        let (status, refused) = call(&system, &FIRST, (Method::POST, ""), Some(asked)).await?;
        let detail = refused["detail"].to_string();
        ensure!(
            status == wanted && detail.contains(named),
            "{status}: {refused}"
        );
    }
    let (status, refused) = call(&system, &FIRST, (Method::DELETE, "/1"), None).await?;
    ensure!(status == 400, "{refused}");
    Ok(())
}

/// Proves: an operator can forbid holds.
#[tokio::test(flavor = "multi_thread")]
async fn holds_can_be_forbidden() -> anyhow::Result<()> {
    let setup = Setup::clear_text().replicas_with(&["--hold-max", "0s"]);
    let system = System::start_with(setup).await?;
    let asked = json!({"participants": PARTICIPANTS});
    let (status, refused) = call(&system, &FIRST, (Method::POST, ""), Some(asked)).await?;
    let detail = refused["detail"].to_string();
    ensure!(
        status == 503 && detail.contains("--hold-max"),
        "{status}: {refused}"
    );
    Ok(())
}
