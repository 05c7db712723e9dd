//! Children and calls that cannot be undone.

use anyhow::ensure;
use serde_json::json;
use triumvir_tests::{FIRST, Setup, System};

use super::api::{Orders, PATIENT, call};
use super::commands::check;

/// Proves: a parent is stuck as soon as it waits in vain for a child to be undone. At a join, it goes on when the child ends.
#[tokio::test(flavor = "multi_thread")]
async fn a_child_past_its_pivot_is_reported() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text()).await?;
    let orders = Orders::at(&system, &FIRST)?;
    let plan = [
        call("fork"),
        json!({"name": "join", "kind": "wait", "children": true, "otherwise": "late"}),
        call("close"),
        json!({"name": "ship", "kind": "call", "pivot": true, "timeout_millis": PATIENT}),
        json!({"name": "arrived", "kind": "wait"}),
    ];
    for key in ["1", "2"] {
        orders.start(key).await?;
        let children = json!([{"name": format!("order/child-{key}")}]);
        let fork = orders.claim(&plan, "fork").await?;
        orders
            .choose(&fork, json!({"children": children, "goto": "close"}))
            .await?;
        // The parent stays at its call until the child has passed its pivot.
        let close = orders.claim(&plan, "close").await?;
        let fork = orders.claim(&plan, "fork").await?;
        orders.choose(&fork, json!({"goto": "ship"})).await?;
        orders.run(&plan, "ship", json!([])).await?;
        match key {
            "1" => orders.abort(&close, json!({"refused": "no"})).await?,
            _ => {
                _ = orders
                    .choose(&close, json!({"goto": "join", "after_millis": 1}))
                    .await?
            }
        }
        orders.wait_for(key, "state", "stuck").await?;
    }
    let commands = [
        (
            "show order/1",
            0,
            "order/child-1 cannot be undone: it has passed its pivot",
        ),
        ("show order/2", 0, "order/child-2 is late"),
        ("signal order/child-2 arrived --value 7", 0, "is done"),
    ];
    check(&system, &commands).await?;
    let close = orders.claim(&plan, "close").await?;
    ensure!(close["results"]["join"] == json!([7]), "{close}");
    Ok(())
}

/// Proves: a cancel does not interrupt a last call that nothing can undo, and the command says so. The call's answer decides.
#[tokio::test(flavor = "multi_thread")]
async fn the_answer_of_a_last_call_decides_a_cancel() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text()).await?;
    let orders = Orders::at(&system, &FIRST)?;
    let plan = [json!({"name": "encode", "kind": "call", "timeout_millis": PATIENT})];
    for (key, end) in [("1", "done"), ("2", "undone")] {
        orders.start(key).await?;
        let attempt = orders.claim(&plan, "encode").await?;
        let cancel = format!("cancel order/{key}");
        check(
            &system,
            &[(&cancel, 0, "undone only if this call is refused")],
        )
        .await?;
        let beat = json!({"attempt": attempt["id"]});
        let told = orders.0.post("claims/order/heartbeat", beat).await?;
        ensure!(
            told["cancelled"].is_null() && told["lost"] == false,
            "{told}"
        );
        match end {
            "done" => _ = orders.commit(&attempt, json!([])).await?,
            _ => {
                orders
                    .abort(&attempt, json!({"refused": "stopped"}))
                    .await?
            }
        }
        orders.wait_for(key, "state", end).await?;
    }
    Ok(())
}
