//! A cancel takes effect or is reported as too late, and no abandoned call stays without its compensation.

use anyhow::ensure;
use serde_json::json;
use triumvir_tests::Setup;

use super::api::{call, step};
use super::deploys::start;

#[tokio::test(flavor = "multi_thread")]
async fn a_last_call_is_compensated_after_a_cancel_or_a_skip() -> anyhow::Result<()> {
    let (_system, orders) = start(Setup::clear_text().one_replica()).await?;
    let steps = [call("charge")];
    orders.start("1").await?;
    let charge = orders.claim(&steps, "charge").await?;
    orders.abort(&charge, json!({"error": "down"})).await?;
    ensure!(orders.0.post("sagas/order/1/cancel", json!({})).await?["cancel"] == "accepted");
    orders.run(&steps, "charge", json!([])).await?;
    orders.run(&steps, "undo charge", json!([])).await?;

    orders.start("2").await?;
    let charge = orders.claim(&steps, "charge").await?;
    orders.abort(&charge, json!({"fatal": "no JSON"})).await?;
    let skip = json!({"step": "charge", "as": "refused", "because": "stuck"});
    for _ in 0..2 {
        ensure!(orders.post("2/skip", skip.clone()).await? == 200);
    }
    let refund = orders.claim(&steps, "undo charge").await?;
    ensure!(
        refund["given_up"] == true && refund["step_key"] == charge["key"],
        "{refund}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancel_during_the_pivot_is_reported() -> anyhow::Result<()> {
    let (_system, orders) = start(Setup::clear_text().one_replica()).await?;
    for (key, mut ship, status, told) in [
        ("1", call("ship"), 409, "too-late"),
        ("2", step("ship"), 200, "uncertain"),
    ] {
        ship["pivot"] = true.into();
        orders.start(key).await?;
        let attempt = orders.claim(&[ship], "ship").await?;
        ensure!(orders.post(&format!("{key}/cancel"), json!({})).await? == status);
        ensure!(orders.get(key).await?["cancel"] == told);
        orders.commit(&attempt, json!([])).await?;
        ensure!(orders.wait_for(key, "state", "done").await?["cancel"] == "too-late");
    }
    Ok(())
}
