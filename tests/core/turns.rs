//! The turns in which applications retry work after a lock timeout.

use anyhow::ensure;
use reqwest::Method;
use serde_json::{Value, json};
use triumvir_client::draw_txn;
use triumvir_tests::{Setup, System, replicas};

use super::outside::Application;

/// Proves: all replicas share one queue, in which only turns with a common participant wait for each other.
#[tokio::test(flavor = "multi_thread")]
async fn a_turn_waits_for_an_earlier_one_at_another_replica() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text()).await?;
    let ids = [(); 3].map(|()| draw_txn());
    let ask = async |number: usize, method, body| {
        let replica = Application::at(&system, &replicas()[number])?;
        let (status, answer) = replica
            .call(method, &format!("turns/{}", ids[number]), body)
            .await?;
        ensure!(status == 200, "{answer}");
        Ok(answer["granted"] == true)
    };
    let take = |number, names: &[&str]| {
        ask(
            number,
            Method::PUT,
            json!({"participants": names, "wait_millis": 0}),
        )
    };
    ensure!(take(0, &["orders", "stock"]).await?);
    ensure!(!take(1, &["stock"]).await?);
    ensure!(take(2, &["billing"]).await?);
    ask(0, Method::DELETE, Value::Null).await?;
    ensure!(take(1, &["stock"]).await?);
    Ok(())
}
