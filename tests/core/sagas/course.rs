//! Sagas without faults of processes.

use anyhow::ensure;
use serde_json::json;
use triumvir_client::draw_txn;
use triumvir_tests::{FIRST, System};

use super::api::{Orders, add, call, check_counters, id, step};

/// Proves, through a follower: steps run in order. A call keeps its key, an early signal is kept, and a retried request
/// changes nothing.
#[tokio::test(flavor = "multi_thread")]
async fn a_saga_runs_to_its_end() -> anyhow::Result<()> {
    let mut system = System::start_clear_text().await?;
    let (_, followers) = system.roles().await?;
    let orders = Orders::at(&system, &followers[0])?;
    let approved = json!({"name": "approved", "kind": "wait"});
    let nap = json!({"name": "nap", "kind": "wait", "within_millis": 1, "otherwise": null});
    let plan = [step("reserve"), call("charge"), approved, nap, step("ship")];
    let key = "a%2Fb%20%C3%A9";
    orders.start(key).await?;
    for (signal, value) in [
        ("approved", "ann"),
        ("approved", "bob"),
        ("charge", "forged"),
    ] {
        ensure!(
            orders
                .post(&format!("{key}/signals/{signal}"), json!(value))
                .await?
                == 200
        );
    }
    let reserve = orders.run(&plan, "reserve", add(1)).await?;
    ensure!(
        reserve["saga"] == "order/a/b é" && reserve["input"]["item"] == 7,
        "{reserve}"
    );
    ensure!(orders.commit(&reserve, add(1)).await? == 200);
    ensure!(orders.commit(&reserve, json!([])).await? == 422);
    orders.start(key).await?;

    let failed = orders.claim(&plan, "charge").await?;
    orders
        .abort(&failed, json!({"error": "no\nanswer"}))
        .await?;
    ensure!(orders.get(key).await?["error"] == "no answer");
    let charge = orders.run(&plan, "charge", json!([])).await?;
    ensure!(charge["key"] == failed["key"] && charge["key"] != reserve["key"]);
    ensure!(orders.commit(&charge, json!([])).await? == 200);
    ensure!(orders.commit(&failed, json!([])).await? == 409);

    let waiting = format!("{key}?wait=1m");
    let (saga, ship) = tokio::try_join!(orders.get(&waiting), orders.run(&plan, "ship", add(1)))?;
    let results = json!({"reserve": "reserve", "charge": "charge", "approved": "ann", "nap": null});
    ensure!(
        saga["state"] == "done" && ship["results"] == results,
        "{saga} {ship}"
    );
    ensure!(orders.post(&format!("{key}/cancel"), json!({})).await? == 409);
    check_counters(&system, 2).await
}

/// Proves: a stated condition undoes the saga in reverse order, but a bug does not. A refused compensation waits for an
/// operator, whose retried skip skips one step.
#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_undoes_and_a_bug_does_not() -> anyhow::Result<()> {
    let system = System::start_clear_text().await?;
    let (orders, plan) = (
        Orders::at(&system, &FIRST)?,
        [step("reserve"), call("charge"), step("ship")],
    );
    orders.start("1").await?;
    orders.run(&plan, "reserve", add(1)).await?;
    let charge = orders.run(&plan, "charge", json!([])).await?;
    let without_step = orders.claim(&plan, "ship").await?;
    ensure!(
        orders
            .0
            .commit(id(&without_step)?, json!({"parts": add(5)}))
            .await?
            .0
            == 409
    );
    for delta in [i64::MAX, -2] {
        let ship = orders.claim(&plan, "ship").await?;
        ensure!(orders.commit(&ship, add(delta)).await? == 409);
    }
    let refund = orders.claim(&plan, "undo charge").await?;
    ensure!(refund["key"] != charge["key"]);
    orders
        .abort(&refund, json!({"refused": "account closed"}))
        .await?;
    ensure!(orders.get("1").await?["state"] == "stuck" && orders.try_claim(&plan).await?.is_none());
    for (undo, status) in [(false, 409), (true, 200), (true, 200)] {
        let skip = json!({"step": "charge", "undo": undo, "as": "done", "because": "paid in cash"});
        ensure!(orders.post("1/skip", skip).await? == status);
    }
    orders.run(&plan, "undo reserve", add(-1)).await?;
    let saga = orders.wait_for("1", "state", "undone").await?;
    ensure!(saga["cause"].to_string().contains("minimum"), "{saga}");
    let audit = system.run_ok(&["cluster", "audit"]).await?.stdout;
    ensure!(audit.contains("order/1 as done: paid in cash"), "{audit}");
    check_counters(&system, 0).await
}

/// Proves: a saga that is started in a transaction exists only if that commits. A second try aborts the first.
#[tokio::test(flavor = "multi_thread")]
async fn a_start_is_part_of_a_transaction() -> anyhow::Result<()> {
    let system = System::start_clear_text().await?;
    let (orders, plan) = (Orders::at(&system, &FIRST)?, [step("ship")]);
    let start = async |key| {
        let txn = draw_txn();
        let (_, saga) = orders
            .put(key, json!({"transaction": txn.to_string()}))
            .await?;
        ensure!(saga["state"] == "starting", "{saga}");
        Ok(txn)
    };
    let refused = start("1").await?;
    ensure!(orders.try_claim(&plan).await?.is_none());
    ensure!(orders.0.commit(refused, json!({"parts": add(-1)})).await?.0 == 409);
    orders.wait_for("1", "code", "TV0063").await?;

    let (lost, again) = (start("1").await?, start("1").await?);
    ensure!(
        orders
            .put("1", json!({"transaction": lost.to_string()}))
            .await?
            .0
            == 409
    );
    ensure!(orders.0.commit(lost, json!({"parts": add(1)})).await?.0 == 409);
    ensure!(orders.0.commit(again, json!({"parts": add(1)})).await?.0 < 300);
    ensure!(orders.claim(&plan, "ship").await?["saga"] == "order/1");
    ensure!(
        orders
            .0
            .commit(start("2").await?, json!({"parts": [], "step": {}}))
            .await?
            .0
            == 200
    );
    ensure!(orders.claim(&plan, "ship").await?["saga"] == "order/2");
    check_counters(&system, 1).await
}

/// Proves: a saga keeps its plan when the code changes, and goes only to workers that have its step. It moves only when
/// an outside resource has confirmed the step.
#[tokio::test(flavor = "multi_thread")]
async fn code_changes_while_sagas_run() -> anyhow::Result<()> {
    let system = System::start_clear_text().await?;
    let (orders, old) = (Orders::at(&system, &FIRST)?, [step("reserve"), step("fax")]);
    orders.start("1").await?;
    let txn = id(&orders.claim(&old, "reserve").await?)?;
    ensure!(
        orders
            .0
            .commit(txn, json!({"outside": ["db"], "step": {}}))
            .await?
            .0
            == 200
    );
    ensure!(orders.try_claim(&old).await?.is_none());
    orders.0.confirm("db", txn).await?;
    ensure!(
        orders
            .try_claim(&[step("mail"), call("fax")])
            .await?
            .is_none()
    );

    let mut new = [step("fax"), step("mail")];
    new[0]["retired"] = true.into();
    orders.start("2").await?;
    ensure!(orders.run(&new, "fax", json!([])).await?["saga"] == "order/1");
    ensure!(orders.run(&new, "mail", json!([])).await?["saga"] == "order/2");
    ensure!(orders.get("1").await?["state"] == "done" && orders.get("2").await?["state"] == "done");
    Ok(())
}
