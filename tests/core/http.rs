//! The HTTP interface of a replica: every documented response, and the OpenAPI description against
//! the running server.

mod watch;

use std::process::Stdio;

use anyhow::{Context as _, ensure};
use reqwest::StatusCode;
use serde_json::{Value, json};
use tokio::process::Command;
use triumvir_client::{State, TxnId, draw_txn};
use triumvir_testkit::{Cluster, ProcessName};
use triumvir_tests::{FIRST, PARTICIPANTS, Setup, System, stock, wait};

/// Status and body of a response.
type Answer = (StatusCode, Value);

/// Sends a JSON request to a replica.
async fn post(
    system: &System,
    process: &ProcessName,
    path: &str,
    body: &Value,
) -> anyhow::Result<Answer> {
    let address = system.cluster.slot(process)?.http_address();
    let request =
        triumvir_tests::http::client().post(format!("http://{address}/v1/transactions{path}"));
    let request = request.header("content-type", "application/json");
    let answer = request.body(body.to_string()).send().await?;
    let status = answer.status();
    let text = answer.text().await?;
    Ok((
        status,
        serde_json::from_str(&text).with_context(|| text.clone())?,
    ))
}

async fn get(system: &System, path: &str) -> anyhow::Result<Answer> {
    let address = system.cluster.slot(&FIRST)?.http_address();
    let answer = triumvir_tests::http::client()
        .get(format!("http://{address}/v1/transactions{path}"))
        .send()
        .await?;
    Ok((
        answer.status(),
        serde_json::from_str(&answer.text().await?)?,
    ))
}

/// An order: takes one book from the stock, which must not fall below `least`.
fn order(txn: TxnId, least: i64) -> Value {
    json!({"parts": [
        {"at": "orders", "operations": [{"put": {"key": txn.to_string(), "value": "a book"}}]},
        {"at": "stock", "operations": [{"add": {"key": "book", "delta": -1, "min": least}}]},
    ]})
}

async fn commit(system: &System, txn: TxnId, body: &Value) -> anyhow::Result<Answer> {
    post(system, &FIRST, &format!("/{txn}/commit"), body).await
}

/// Checks the status of an error and its advice on retrying.
fn expect(answer: &Answer, status: u16, retry: &str) -> anyhow::Result<()> {
    let (found, body) = answer;
    ensure!(found.as_u16() == status, "{found}, not {status}: {body}");
    ensure!(body["retry"] == retry, "not {retry}: {body}");
    ensure!(
        body["code"]
            .as_str()
            .is_some_and(|code| code.starts_with("TV")),
        "{body}"
    );
    Ok(())
}

/// Proves: every replica gives the same answer to a repeated commit, with the results of the
/// operations. The transaction can be looked up afterwards.
#[tokio::test(flavor = "multi_thread")]
async fn a_commit_may_be_repeated_at_any_replica() -> anyhow::Result<()> {
    let mut system = System::start_clear_text().await?;
    let begun = post(&system, &FIRST, "", &json!({"participants": PARTICIPANTS})).await?;
    ensure!(begun.1["participants"][0]["kind"] == "kv", "{begun:?}");
    let txn = draw_txn();
    for process in triumvir_tests::replicas() {
        let path = format!("/{txn}/commit");
        let (status, body) = post(&system, &process, &path, &order(txn, -9)).await?;
        ensure!(
            status == StatusCode::OK && body["outcome"] == "committed",
            "{body}"
        );
        ensure!(body["results"]["stock"] == json!([-1]), "{body}");
    }
    let (_, known) = get(&system, &format!("/{txn}")).await?;
    ensure!(known["outcome"] == "committed", "{known}");
    system.wait_settled().await?;
    let (_, listed) = get(&system, "?ended=true").await?;
    ensure!(
        listed["transactions"][0]["id"] == txn.to_string(),
        "{listed}"
    );
    let late = post(&system, &FIRST, &format!("/{txn}/abort"), &json!({})).await?;
    expect(&late, 409, "no")
}

/// Proves: a page in a browser cannot use a replica without encryption by a name of its own that leads to this
/// machine. Everybody else can.
#[tokio::test(flavor = "multi_thread")]
async fn a_request_for_another_host_is_refused() -> anyhow::Result<()> {
    let system = System::start_clear_text().await?;
    let address = system.cluster.slot(&FIRST)?.http_address();
    for (host, status) in [
        (address.to_string(), 200),
        ("localhost".to_owned(), 200),
        ("host.docker.internal:7501".to_owned(), 200),
        ("pages.example.com".to_owned(), 421),
        // Browsers allow this name, and the parser does not.
        ("a{b}.example.com".to_owned(), 421),
        ("pages.example.com@localhost".to_owned(), 421),
    ] {
        let list = triumvir_tests::http::client().get(format!("http://{address}/v1/transactions"));
        let answer = list.header("host", &host).send().await?;
        ensure!(answer.status().as_u16() == status, "{host}: {answer:?}");
    }
    Ok(())
}

/// Proves: only *committed* is a success. Every other response has its own status and says whether
/// to resend the request, to redo the work, or to give up.
#[tokio::test(flavor = "multi_thread")]
async fn every_refusal_has_its_status_and_retry_advice() -> anyhow::Result<()> {
    let mut system = System::start_clear_text().await?;
    let many = json!({"participants": vec!["orders"; 65]});
    expect(&post(&system, &FIRST, "", &many).await?, 400, "no")?;
    let txn = draw_txn();
    let refused = commit(&system, txn, &order(txn, 0)).await?;
    expect(&refused, 409, "no")?;
    ensure!(refused.1["cause"]["word"] == "minimum", "{refused:?}");
    let taken = draw_txn();
    commit(&system, taken, &order(taken, -9)).await?;
    let other = commit(&system, taken, &order(txn, -9)).await?;
    expect(&other, 422, "no")?;
    let nobody = json!({"parts": [{"at": "nobody", "prepared": true}]});
    expect(&commit(&system, draw_txn(), &nobody).await?, 404, "no")?;
    let unknown_field = json!({"parts": [{"at": "orders", "prepared": true}], "mood": 1});
    let malformed = commit(&system, draw_txn(), &unknown_field).await?;
    expect(&malformed, 400, "no")?;
    ensure!(
        malformed.1["detail"].to_string().contains("mood"),
        "{malformed:?}"
    );
    // A wrong type does not use up the id.
    let wrong_type = json!({"parts": [{"at": "stock", "operations": "add"}]});
    let corrected = draw_txn();
    expect(&commit(&system, corrected, &wrong_type).await?, 400, "no")?;
    let committed = commit(&system, corrected, &order(corrected, -9)).await?;
    ensure!(committed.0 == StatusCode::OK, "{committed:?}");
    // Only just too large. The server closes the connection, and a client that still sends gets no answer.
    let large = json!({"parts": [{"at": "orders", "text": "x".repeat(8 << 20)}]});
    expect(&commit(&system, draw_txn(), &large).await?, 413, "no")?;
    let old: TxnId = TxnId::from_u128(0x0198_c1f0_7a55_7d2e_9c11_3f5b_0a4e_6c21);
    // A new cluster expires no ids until its leader raises the horizon.
    let client = system.client.clone();
    let probe = async |_: &mut Cluster| match client.outcome(old).await {
        Ok(report) if report.state == State::Expired => Ok(()),
        other => Err(format!("{other:?}")),
    };
    system.cluster.wait_until("the id to expire", probe).await?;
    expect(&commit(&system, old, &order(old, -9)).await?, 410, "no")?;
    let (_, aborted) = post(
        &system,
        &FIRST,
        &format!("/{}/abort", draw_txn()),
        &json!({}),
    )
    .await?;
    ensure!(aborted["outcome"] == "aborted", "{aborted}");
    Ok(())
}

/// Proves: if a participant has not confirmed a commit in time, the response is *committed* and
/// names that participant.
#[tokio::test(flavor = "multi_thread")]
async fn a_commit_not_yet_applied_everywhere_returns_accepted() -> anyhow::Result<()> {
    let silent = "participant::before-committed-sent=return(drop);\
                  participant::before-visible-sent=return(drop)";
    let system = System::start_with(
        Setup::no_timeouts()
            .without_encryption()
            .failpoints(stock(), silent),
    )
    .await?;
    let txn = draw_txn();
    let (status, body) = commit(&system, txn, &order(txn, -9)).await?;
    ensure!(status == StatusCode::ACCEPTED, "{status}: {body}");
    ensure!(
        body["outcome"] == "committed" && body["applying"] == json!(["stock"]),
        "{body}"
    );
    // `orders` confirms the commit only when it is on its disk.
    wait("only stock to be awaited", async || {
        let (_, known) = get(&system, &format!("/{txn}")).await?;
        let participants = known["participants"].as_array().context("no list")?;
        let awaited = participants.iter().filter(|one| one["awaited"] == true);
        let awaited: Vec<_> = awaited.map(|one| one["name"].clone()).collect();
        Ok((awaited == ["stock"]).then_some(()).ok_or(known))
    })
    .await
}

/// Proves: without a majority the outcome is reported as unknown, and the client may resend the
/// same request. With a majority, the same request gets an answer.
#[tokio::test(flavor = "multi_thread")]
async fn without_a_majority_the_client_is_told_to_resend() -> anyhow::Result<()> {
    let setup = Setup::clear_text().replicas_with(&["--call-timeout", "2s"]);
    let mut system = System::start_with(setup).await?;
    system
        .cluster
        .kill_all(&[ProcessName::Replica(2), ProcessName::Replica(3)])
        .await?;
    let txn = draw_txn();
    let answer = commit(&system, txn, &order(txn, -9)).await?;
    ensure!([503, 504].contains(&answer.0.as_u16()), "{answer:?}");
    ensure!(answer.1["retry"] == "same-request", "{answer:?}");
    system.restart_missing().await?;
    let (system, body) = (&system, &order(txn, -9));
    let (status, again) = wait("an answer", async || {
        let answer = commit(system, txn, body).await?;
        let must_resend = answer.1["retry"] == "same-request";
        Ok(if must_resend { Err(answer) } else { Ok(answer) })
    })
    .await?;
    // A transaction that began before may have been aborted because there was no leader.
    ensure!([200, 409].contains(&status.as_u16()), "{status}: {again}");
    Ok(())
}

/// Proves: the server behaves as its OpenAPI description says, for valid and invalid generated
/// requests.
#[tokio::test(flavor = "multi_thread")]
async fn the_server_matches_its_openapi_description() -> anyhow::Result<()> {
    let mut system = System::start_clear_text().await?;
    let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
    let schemathesis = folder.join("../target/python/bin/schemathesis");
    ensure!(
        schemathesis.exists(),
        "{} is missing: `cargo xtask test --all` installs it",
        schemathesis.display()
    );
    let url = format!("http://{}", system.cluster.slot(&FIRST)?.http_address());
    let mut check = Command::new(schemathesis);
    check
        .arg("--config-file")
        .arg(folder.join("core/http/schemathesis.toml"));
    check.args(["run", &format!("{url}/v1/openapi.json"), "--url", &url]);
    check.args(["--max-examples", "30", "--seed", "1", "--no-color"]);
    // Neither an answer nor the making of a request has a time limit that a slow machine reaches.
    check.args(["--request-timeout", "90"]);
    check.args(["--suppress-health-check", "too_slow"]);
    check.current_dir(system.cluster.folder());
    let output = check
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output()
        .await?;
    let report = String::from_utf8_lossy(&output.stdout);
    ensure!(output.status.success(), "{report}");
    // The server still runs and has decided every transaction.
    let probe = async |cluster: &mut Cluster| {
        let status = cluster
            .status(&FIRST)
            .await
            .map_err(|error| error.to_string())?;
        (status.undecided == 0)
            .then_some(())
            .ok_or_else(|| "undecided".to_owned())
    };
    Ok(system
        .cluster
        .wait_until("everything to be decided", probe)
        .await?)
}
