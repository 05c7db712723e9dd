//! A saga takes only a path that one release has.

use super::plans::service as release;
use anyhow::ensure;
use serde_json::{Value, json};
use triumvir_tests::{FIRST, Setup, System, wait};
use triumvir_wire::versions::feature_level_max;

use super::api::Orders;

pub(super) async fn start(setup: Setup) -> anyhow::Result<(System, Orders)> {
    let system = System::start_with(setup).await?;
    wait("the feature level", async || {
        let level = system.cluster.status(&FIRST).await?.feature_level;
        Ok((level == feature_level_max()).then_some(()).ok_or(level))
    })
    .await?;
    let orders = Orders::at(&system, &FIRST)?;
    Ok((system, orders))
}

/// Runs these steps, of which none chooses.
async fn run(orders: &Orders, release: &Value, steps: &str) -> anyhow::Result<()> {
    for step in steps.split(' ') {
        orders.run_as(release, step, json!([])).await?;
    }
    Ok(())
}

/// Proves: an old worker leaves the sagas of a canary alone. When that is withdrawn, its `ship` does not fall through to the
/// new branch, and new sagas begin without an operator.
#[tokio::test(flavor = "multi_thread")]
async fn a_canary_with_a_new_branch_refunds_nothing() -> anyhow::Result<()> {
    let (_system, orders) = start(Setup::clear_text().one_replica()).await?;
    let (old, canary) = (release(1, "charge ship"), release(2, "charge ship refund"));
    orders.start("held").await?;
    // The canary counts as running while it has this attempt.
    let held = orders.claim_as(&canary, "charge").await?;
    orders.start("1").await?;
    run(&orders, &canary, "charge").await?;
    ensure!(orders.ask(&old).await?["id"].is_null());
    orders.abort(&held, json!({"refused": "no"})).await?;

    run(&orders, &old, "ship").await?;
    ensure!(orders.get("1").await?["state"] == "done");
    orders.start("2").await?;
    run(&orders, &old, "charge ship").await
}

/// Proves: a saga whose plan has changed on both sides waits with a finding. After a move, it still compensates a step that
/// the new plan has retired.
#[tokio::test(flavor = "multi_thread")]
async fn a_saga_waits_for_its_release_or_is_moved() -> anyhow::Result<()> {
    let (system, orders) = start(Setup::clear_text().one_replica()).await?;
    let mut new = release(2, "charge log pay ship mail refund");
    new["steps"][0]["retired"] = true.into();
    orders.start("1").await?;
    run(&orders, &release(1, "charge ship refund"), "charge").await?;
    orders.start("held").await?;
    // The new release counts as running while it has this attempt.
    orders.claim_as(&new, "log").await?;
    wait("the finding", async || {
        let status = system.run(&["cluster", "status"]).await?.stdout;
        let is_told = orders.get("1").await?["other_plan"] == true;
        Ok((is_told && status.contains("sagas-unserved"))
            .then_some(())
            .ok_or(status))
    })
    .await?;
    ensure!(orders.ask(&new).await?["id"].is_null());
    ensure!(
        orders
            .post("1/move", json!({"because": "it is paid"}))
            .await?
            == 200
    );
    run(&orders, &new, "ship").await?;
    let mail = orders.claim_as(&new, "mail").await?;
    orders.abort(&mail, json!({"refused": "no"})).await?;
    for step in ["undo ship", "undo charge"] {
        orders.run_as(&new, step, json!([])).await?;
    }
    orders.wait_for("1", "state", "undone").await.map(drop)
}

/// Proves: a saga without branches keeps its list past a step that was added behind it. It is stuck if the new code
/// jumps, and the next one then waits for its release.
#[tokio::test(flavor = "multi_thread")]
async fn an_old_saga_does_not_follow_a_new_jump() -> anyhow::Result<()> {
    let (_system, orders) = start(Setup::clear_text().one_replica()).await?;
    let (old, new) = (
        release(0, "open pack charge ship"),
        release(0, "prepay open pack charge ship"),
    );
    let mut attempts = Vec::new();
    for key in ["1", "2", "3"] {
        orders.start(key).await?;
        attempts.push(orders.claim_as(&old, "open").await?);
    }
    for attempt in attempts {
        orders.commit(&attempt, json!([])).await?;
    }
    run(&orders, &new, "pack charge ship").await?;
    let pack = orders.claim_as(&new, "pack").await?;
    let (_, told) = orders.choose(&pack, json!({"goto": "ship"})).await?;
    ensure!(told["reason"] == "other-release", "{told}");
    ensure!(orders.ask(&new).await?["id"].is_null() && orders.get("3").await?["unserved"] == true);
    ensure!(
        orders.get("1").await?["state"] == "done" && orders.get("2").await?["state"] == "stuck"
    );
    Ok(())
}

/// Proves: a release that is only busy keeps its sagas and their compensations, also under a new leader.
#[tokio::test(flavor = "multi_thread")]
async fn a_busy_release_keeps_its_sagas() -> anyhow::Result<()> {
    let (mut system, _) = start(Setup::clear_text()).await?;
    let (leader, followers) = system.roles().await?;
    let (orders, old) = (
        Orders::at(&system, &followers[0])?,
        release(1, "charge ship"),
    );
    orders.start("held").await?;
    orders.claim_as(&old, "charge").await?;
    orders.start("1").await?;
    run(&orders, &old, "charge").await?;
    orders.post("1/cancel", json!({})).await?;
    system.cluster.kill(&leader).await?;
    wait("the old release to count as running", async || {
        let plans = system.client.sagas().plans("order", false).await?;
        Ok(plans
            .iter()
            .any(|one| one.running)
            .then_some(())
            .ok_or(plans))
    })
    .await?;
    ensure!(orders.ask(&release(2, "charge ship")).await?["id"].is_null());
    orders.claim_as(&old, "undo charge").await.map(drop)
}

/// Proves: code gets no signal that it does not list, and a saga gets no wait whose signal it has refused.
#[tokio::test(flavor = "multi_thread")]
async fn signals_stay_with_their_release() -> anyhow::Result<()> {
    let (_system, orders) = start(Setup::clear_text().one_replica()).await?;
    let plan = |version, steps, signals: &[&str]| {
        let mut plan = release(version, steps);
        plan["steps"][1] = json!({"name": "answer", "kind": "wait", "signals": signals});
        plan
    };
    orders.start("1").await?;
    run(
        &orders,
        &plan(1, "ask answer pay", &["approve", "reject"]),
        "ask",
    )
    .await?;
    ensure!(orders.post("1/signals/paid", json!(true)).await? == 409);
    ensure!(orders.post("1/signals/reject", json!(true)).await? == 200);
    ensure!(orders.ask(&plan(1, "ask answer pay", &["approve"])).await?["id"].is_null());
    let mut new = plan(2, "ask answer pay paid", &["approve", "reject"]);
    new["steps"][3] = json!({"name": "paid", "kind": "wait"});
    run(&orders, &new, "pay").await?;
    ensure!(orders.get("1").await?["state"] == "done");
    Ok(())
}

/// Proves: the first saga after a deploy does not jump over a new step to which the new code falls through.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_step_may_be_a_branch() -> anyhow::Result<()> {
    let (_system, orders) = start(Setup::clear_text().one_replica()).await?;
    for (key, steps) in [("1", "charge check ship"), ("2", "charge")] {
        orders.start(key).await?;
        run(&orders, &release(0, "charge check ship"), steps).await?;
    }
    run(
        &orders,
        &release(0, "charge check backorder ship"),
        "check backorder ship",
    )
    .await
}

/// Proves: a service with a stale list neither moves sagas to that, nor falls through where its new code has chosen.
#[tokio::test(flavor = "multi_thread")]
async fn a_service_that_is_behind_changes_no_path() -> anyhow::Result<()> {
    let (_system, orders) = start(Setup::clear_text().one_replica()).await?;
    let (shop, stale) = (
        release(2, "check -ship bill"),
        release(1, "-check ship -gone"),
    );
    orders.start("1").await?;
    run(&orders, &shop, "check").await?;
    run(&orders, &stale, "ship").await?;
    run(&orders, &shop, "bill").await?;

    orders.start("2").await?;
    run(&orders, &shop, "check").await?;
    let ship = orders
        .claim_as(&release(2, "-check ship -bill"), "ship")
        .await?;
    orders.choose(&ship, json!({"end": true})).await?;
    orders.start("3").await?;
    run(&orders, &shop, "check").await?;
    orders.wait_for("3", "unserved", true).await?;
    ensure!(orders.ask(&stale).await?["id"].is_null());
    Ok(())
}

/// Proves: with `sagas_pinned`, a saga misses no decision that has gone to an earlier step, whether the list or only the version
/// has changed. It goes on with its own release, or after a move.
#[tokio::test(flavor = "multi_thread")]
async fn a_pinned_saga_is_not_taken_over() -> anyhow::Result<()> {
    let old = release(1, "open check ship");
    let case = async |new: Value| {
        let setup = Setup::clear_text()
            .one_replica()
            .replicas_with(&["--sagas-pinned"]);
        let (_system, orders) = start(setup).await?;
        let mut attempts = Vec::new();
        for key in ["moved", "kept"] {
            orders.start(key).await?;
            attempts.push(orders.claim_as(&old, "open").await?);
        }
        for attempt in attempts {
            orders.commit(&attempt, json!([])).await?;
        }
        orders.start("held").await?;
        orders.claim_as(&new, "open").await?;
        orders.wait_for("moved", "movable", true).await?;
        ensure!(orders.ask(&new).await?["id"].is_null());

        ensure!(
            orders
                .post("moved/move", json!({"because": "it is checked"}))
                .await?
                == 200
        );
        for (key, release) in [("moved", &new), ("kept", &old)] {
            run(&orders, release, "check ship").await?;
            ensure!(orders.get(key).await?["state"] == "done");
        }
        Ok(())
    };
    let (longer, same) = (
        release(2, "open screen check ship"),
        release(2, "open check ship"),
    );
    tokio::try_join!(case(longer), case(same)).map(drop)
}

/// Proves: `saga show` offers no move that would be refused.
#[tokio::test(flavor = "multi_thread")]
async fn a_saga_among_reordered_steps_is_not_movable() -> anyhow::Result<()> {
    let (system, orders) = start(Setup::clear_text().one_replica()).await?;
    orders.start("1").await?;
    run(&orders, &release(1, "open charge pack ship"), "open").await?;
    orders.start("held").await?;
    orders
        .claim_as(&release(2, "open pack charge ship"), "open")
        .await?;
    orders.wait_for("1", "other_plan", true).await?;
    let said = system
        .run(&["saga", "show", "order/1", "--output", "table"])
        .await?
        .stdout;
    ensure!(
        said.contains("Start a worker") && !said.contains("saga move"),
        "{said}"
    );
    ensure!(orders.post("1/move", json!({"because": "why not"})).await? == 409);
    Ok(())
}

/// Proves: a job goes on after a canary that has renamed its only function is withdrawn.
#[tokio::test(flavor = "multi_thread")]
async fn a_renamed_job_does_not_stop() -> anyhow::Result<()> {
    let (_system, orders) = start(Setup::clear_text().one_replica()).await?;
    for (key, version, step) in [("1", 1, "send"), ("2", 2, "deliver"), ("3", 1, "send")] {
        orders.start(key).await?;
        run(&orders, &release(version, step), step).await?;
        ensure!(orders.get(key).await?["state"] == "done");
    }
    Ok(())
}
