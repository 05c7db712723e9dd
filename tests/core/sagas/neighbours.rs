//! One saga, kind or signal harms no other.

use anyhow::ensure;
use serde_json::json;
use triumvir_tests::Setup;

use super::api::call;
use super::deploys::start;

/// Proves: two sagas that were lost together do not have their last attempts in one process. Each of them has one.
#[tokio::test(flavor = "multi_thread")]
async fn lost_attempts_are_kept_apart() -> anyhow::Result<()> {
    let (_system, orders) = start(Setup::clear_text().one_replica()).await?;
    let mut render = call("render");
    render["attempts"] = 2.into();
    let worker = |name: &str| json!({"worker": name, "steps": [render]});
    let mut dying = worker("first");
    dying["lease_millis"] = 500.into();
    orders.start("1").await?;
    orders.claim_as(&dying, "render").await?;
    orders.claim_as(&worker("second"), "render").await?;
    orders.start("2").await?;
    orders.claim_as(&dying, "render").await?;
    orders.wait_for("2", "failures", 1).await?;
    orders.wait_for("2", "due_millis", json!(null)).await?;
    ensure!(orders.ask(&worker("second")).await?["id"].is_null());
    orders.claim_as(&worker("third"), "render").await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kind_that_fills_the_cluster_leaves_room_for_others() -> anyhow::Result<()> {
    let setup = Setup::clear_text()
        .one_replica()
        .replicas_with(&["--sagas-max", "4"]);
    let (_system, orders) = start(setup).await?;
    let mut started = Vec::new();
    for name in "job/1 job/2 job/3 job/4 job/5 order/1 order/2 order/3".split(' ') {
        let (status, _) = orders
            .0
            .ask(reqwest::Method::PUT, &format!("sagas/{name}"), &json!({}))
            .await?;
        started.extend((status == 200).then_some(name));
    }
    ensure!(
        started.join(" ") == "job/1 job/2 job/3 job/4 order/1 order/2",
        "{started:?}"
    );
    Ok(())
}

/// Proves: neither a large signal nor the results of children take the room of a step's result.
#[tokio::test(flavor = "multi_thread")]
async fn what_others_send_does_not_stop_a_saga() -> anyhow::Result<()> {
    let (_system, orders) = start(Setup::clear_text().one_replica()).await?;
    let text = |bytes| "x".repeat(bytes);
    let steps = [
        call("split"),
        json!({"name": "join", "kind": "wait", "children": true}),
        json!({"name": "mail", "kind": "wait", "signals": ["letter"]}),
        call("close"),
    ];
    orders.put("1", json!({"input": text(10_000)})).await?;
    let split = orders.claim(&steps, "split").await?;
    let children = ["order/a", "order/b"].map(|name| json!({ "name": name }));
    let (status, told) = orders
        .choose(&split, json!({ "children": children }))
        .await?;
    ensure!(status == 200, "{told}");
    for _ in children {
        let child = orders.claim(&steps, "split").await?;
        orders
            .choose(&child, json!({"result": text(10_000), "end": true}))
            .await?;
    }
    ensure!(orders.post("1/signals/letter", text(7000).into()).await? == 200);
    let close = orders.run(&steps, "close", json!([])).await?;
    ensure!(close["results"]["join"][1] == text(10_000));
    orders.wait_for("1", "state", "done").await.map(drop)
}
