//! What workers and clients learn from fields.

use anyhow::ensure;
use reqwest::Method;
use serde_json::json;
use triumvir_tests::{FIRST, Setup, System, replicas};

use super::api::{Orders, call, id};

/// Proves: the next attempt gets the newest progress, in whatever order the heartbeats have come, and has numbers of its own.
#[tokio::test(flavor = "multi_thread")]
async fn a_heartbeat_that_was_overtaken_changes_no_progress() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text()).await?;
    let (orders, plan) = (Orders::at(&system, &FIRST)?, [call("encode")]);
    orders.start("1").await?;
    let mut attempt = orders.claim(&plan, "encode").await?;
    ensure!(attempt["feature_level"].as_u64() >= Some(11), "{attempt}");
    for (numbers, newest) in [([4, 6, 5], 6), ([1, 2, 1], 2)] {
        for (replica, number) in replicas().iter().zip(numbers) {
            let beat = json!({"attempt": attempt["id"], "number": number, "progress": number});
            Orders::at(&system, replica)?
                .0
                .post("claims/order/heartbeat", beat)
                .await?;
        }
        orders.abort(&attempt, json!({"error": "lost"})).await?;
        attempt = orders.claim(&plan, "encode").await?;
        ensure!(attempt["progress"] == newest, "{attempt}");
    }
    Ok(())
}

/// Proves: each replica tells the reason, also one that has forwarded the request.
#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_has_its_reason_at_every_replica() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text()).await?;
    let orders = Orders::at(&system, &FIRST)?;
    orders.start("1").await?;
    let attempt = orders
        .claim(&[call("charge"), call("ship")], "charge")
        .await?;
    orders
        .abort(&attempt, json!({"took_effect": "too large"}))
        .await?;
    orders.wait_for("1", "took_effect", true).await?;
    let commit = &*format!("transactions/{}/commit", id(&attempt)?);
    #[rustfmt::skip]
    let cases = [
        ("sagas/order/1/skip", json!({"step": "charge", "as": "refused", "because": "seen"}), "took-effect", None),
        ("sagas/order/1/signals/paid", json!(1), "unknown-wait", None),
        ("sagas/order/2/cancel", json!({}), "unknown-saga", None),
        (commit, json!({"parts": [], "step": {"result": "x".repeat(20_000)}}), "bad-result", None),
        ("claims/order", json!({"steps": [], "colour": 1}), "unknown-field", Some("colour")),
        ("claims/order", json!({"steps": [{"kind": "dance"}]}), "unknown-variant", Some("dance")),
        ("nowhere", json!({}), "unknown-path", None),
        ("clock", json!({"advance_millis": 1}), "not-a-test-server", None),
    ];
    for replica in replicas() {
        let Orders(replica) = Orders::at(&system, &replica)?;
        for (path, body, reason, field) in cases.clone() {
            let (_, told) = replica.call(Method::POST, path, body).await?;
            ensure!(
                told["reason"] == reason && told["field"].as_str() == field,
                "{reason}: {told}"
            );
        }
    }
    Ok(())
}
