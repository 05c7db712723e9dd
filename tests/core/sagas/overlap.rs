//! The policies of schedules, on the clock of a test server.

use anyhow::{Context as _, ensure};
use reqwest::Method;
use serde_json::{Value, json};

use super::api::{Orders, PATIENT};
use super::test_server::start;

const HOUR: u64 = 3_600_000;

/// Lets time pass without a worker. Returns the time.
async fn pass(orders: &Orders, millis: u64) -> anyhow::Result<u64> {
    let request = json!({"advance_millis": millis, "kinds": [], "wait_millis": PATIENT});
    orders.0.post("clock", request).await?["now_millis"]
        .as_u64()
        .context("no time")
}

/// Cancels sagas until none is open. Returns how many were open each time.
async fn drain(orders: &Orders) -> anyhow::Result<Vec<usize>> {
    let mut counts = Vec::new();
    loop {
        pass(orders, 0).await?;
        let (_, open) = orders.0.call(Method::GET, "sagas", Value::Null).await?;
        let Some(open) = open["sagas"].as_array().filter(|open| !open.is_empty()) else {
            return Ok(counts);
        };
        counts.push(open.len());
        for name in open.iter().filter_map(|saga| saga["name"].as_str()) {
            orders
                .0
                .post(&format!("sagas/{name}/cancel"), json!({}))
                .await?;
        }
    }
}

/// Proves: after five times without a worker, each policy starts its own number of sagas. Earlier code that declares the
/// schedule again takes back neither the policy nor a pause, and the times of a pause are left out.
#[tokio::test(flavor = "multi_thread")]
async fn a_policy_says_what_follows_an_outage() -> anyhow::Result<()> {
    for (mut policy, wanted) in [
        (json!({}), vec![5]),
        (json!({"overlap": "skip"}), vec![1]),
        (json!({"overlap": "wait"}), vec![1; 5]),
        (
            json!({"overlap": "wait", "catch_up_millis": 2 * HOUR}),
            vec![1; 3],
        ),
    ] {
        let (_server, orders) = start(&[]).await?;
        let now = pass(&orders, 0).await?;
        pass(&orders, HOUR + HOUR / 4 - now % HOUR).await?;
        let (path, plain) = ("schedules/order/hourly", json!({"cron": "0 * * * *"}));
        policy["cron"] = plain["cron"].clone();
        for body in [&policy, &plain] {
            ensure!(orders.0.call(Method::PUT, path, body.clone()).await?.0 == 200);
        }
        pass(&orders, 5 * HOUR).await?;
        let counts = drain(&orders).await?;
        ensure!(counts == wanted, "{policy}: {counts:?}");

        orders.0.post(&format!("{path}/pause"), json!({})).await?;
        orders.0.call(Method::PUT, path, plain).await?;
        pass(&orders, 3 * HOUR).await?;
        ensure!(drain(&orders).await?.is_empty());
        orders.0.post(&format!("{path}/resume"), json!({})).await?;
        pass(&orders, HOUR).await?;
        ensure!(drain(&orders).await? == [1], "{policy}");
    }
    Ok(())
}
