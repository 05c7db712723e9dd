//! What the cluster refuses of sagas.

use anyhow::ensure;
use reqwest::Method;
use serde_json::json;
use triumvir_client::draw_txn;
use triumvir_tests::{FIRST, Setup, System};

use super::api::{Orders, add, call, check_counters, id, step};

/// Proves: at the limit only new sagas are refused, and bad input is refused by name.
#[tokio::test(flavor = "multi_thread")]
async fn limits_and_bad_requests() -> anyhow::Result<()> {
    let system =
        System::start_with(Setup::clear_text().replicas_with(&["--sagas-max", "1"])).await?;
    let (orders, plan) = (Orders::at(&system, &FIRST)?, [call("charge")]);
    let large = json!({"input": "x".repeat(16_000)});
    for _ in 0..2 {
        ensure!(orders.put("1", large.clone()).await?.0 == 200);
    }
    let many: Vec<_> = (0..33).map(|number| step(&format!("s{number}"))).collect();
    let unbound = format!("transactions/{}/commit", draw_txn());
    #[rustfmt::skip]
    let bad = [
        (Method::PUT, "sagas/order/2", json!({}), 429, "sagas_max"),
        (Method::PUT, "sagas/order/1", json!({}), 409, "another input"),
        (Method::PUT, "sagas/order/2", json!({"input": "x".repeat(17_000)}), 413, "16384"),
        (Method::PUT, "sagas/order/2", json!({"item": 7}), 400, "item"),
        (Method::PUT, "sagas/order/2", json!([7]), 400, "an object"),
        (Method::PUT, "sagas/a%2Fb/2", json!({}), 400, "kind"),
        (Method::PUT, "sagas/order/%1B", json!({}), 400, "control"),
        (Method::GET, "sagas/order/1?wait=soon", json!({}), 400, "wait"),
        (Method::POST, "sagas/order/2/cancel", json!({}), 404, "order/2"),
        (Method::POST, "sagas/order/1/signals/ok", large, 413, "16 KiB"),
        (Method::POST, "claims/order", json!({"steps": []}), 400, "one step"),
        (Method::POST, "claims/order", json!({"steps": many}), 400, "32"),
        (Method::POST, "claims/order", json!({"steps": [step("a"), call("a")]}), 400, "two steps"),
        (Method::POST, "claims/order", json!({"steps": [{"name": "a", "kind": "elsewhere"}]}), 400, "needs a version"),
        (Method::POST, "claims/order", json!({"steps": [{"name": "a", "attempts": 0}]}), 400, "`attempts`"),
        (Method::POST, "claims/order", json!({"steps": [step("a")], "lease_millis": 2}), 400, "lease"),
        (Method::POST, "sagas/order/1/terminate", json!({}), 400, "`because`"),
        (Method::POST, &unbound, json!({"parts": add(1), "step": {}}), 409, "no saga"),
    ];
    for (method, path, body, wanted, words) in bad {
        let (status, told) = orders.0.call(method, path, body).await?;
        let says = told["detail"].as_str().is_some_and(|it| it.contains(words));
        ensure!(
            status == wanted && says && told["applied"] == "not-applied",
            "{path}: {status}: {told}"
        );
    }
    for (body, wanted) in [
        (json!({"parts": add(1), "step": {}}), 409),
        (
            json!({"parts": [], "step": {"result": "x".repeat(1000)}}),
            413,
        ),
    ] {
        let attempt = orders.claim(&plan, "charge").await?;
        ensure!(orders.0.commit(id(&attempt)?, body).await?.0 == wanted);
        ensure!(orders.get("1").await?["state"] == "stuck");
        ensure!(orders.post("1/retry", json!({})).await? == 200);
    }
    orders.run(&plan, "charge", json!([])).await?;
    orders.start("2").await?;
    check_counters(&system, 0).await
}

/// Proves: at the limit of open sagas, a step can still start a successor, so that its own saga ends.
#[tokio::test(flavor = "multi_thread")]
async fn a_successor_starts_at_the_limit() -> anyhow::Result<()> {
    let system =
        System::start_with(Setup::clear_text().replicas_with(&["--sagas-max", "1"])).await?;
    let (orders, plan) = (Orders::at(&system, &FIRST)?, [step("renew")]);
    orders.start("1").await?;
    let attempt = orders.claim(&plan, "renew").await?;
    ensure!(orders.put("3", json!({})).await?.0 == 429);
    ensure!(
        orders
            .put("2", json!({"transaction": attempt["id"]}))
            .await?
            .0
            == 200
    );
    ensure!(orders.commit(&attempt, add(1)).await? == 200);
    orders.wait_for("1", "state", "done").await?;
    ensure!(orders.claim(&plan, "renew").await?["saga"] == "order/2");
    check_counters(&system, 1).await
}
