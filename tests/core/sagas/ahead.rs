//! A worker runs ahead through local steps, and a start claims.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use triumvir_testkit::ProcessName;
use triumvir_tests::{FIRST, Setup};

use super::api::{Orders, PATIENT, call, id};
use super::commands::check;
use super::deploys::start;

fn local(name: &str) -> Value {
    json!({"name": name, "kind": "local", "undo": true, "timeout_millis": PATIENT})
}

fn worker(steps: &[Value], lease: u64) -> Value {
    json!({"kind": "order", "ahead": true, "lease_millis": lease, "steps": steps})
}

fn ahead(attempt: &Value) -> Vec<&Value> {
    let steps = attempt["local"]["ahead"].as_array().into_iter().flatten();
    steps.map(|one| &one["step"]).collect()
}

fn with(mut object: Value, field: &str, value: impl Into<Value>) -> Value {
    object[field] = value.into();
    object
}

/// Proves: one report ends three steps, through a follower and under the next leader. A run stops before any step of
/// another kind, with other terms or with a limit, and a worker that does not ask gets none.
#[tokio::test(flavor = "multi_thread")]
async fn one_report_ends_a_run() -> anyhow::Result<()> {
    let (mut system, _) = start(Setup::clear_text()).await?;
    let orders = Orders::at(&system, &ProcessName::Replica(2))?;
    let steps = [
        local("a"),
        local("b"),
        local("c"),
        call("mail"),
        local("d"),
        with(local("e"), "attempts", 3),
        with(local("f"), "at_once", 9),
        with(local("g"), "at_once", 9),
    ];
    let claim = worker(&steps, PATIENT);
    orders.start("1").await?;
    let run = orders.claim_as(&claim, "a").await?;
    ensure!(
        ahead(&run) == ["b", "c"] && run["local"]["ahead_millis"] == 50,
        "{run}"
    );
    system.cluster.kill_all(&[FIRST]).await?;
    ensure!(orders.wait_for("1", "reached", json!(["b", "c"])).await?["step"] == "a");
    let report =
        json!({"passed": [1, {"n": 2}], "result": 3, "next": with(claim.clone(), "claim", "x")});
    let (_, answer) = orders.choose(&run, report.clone()).await?;
    let mail = &answer["next"];
    ensure!(
        mail["results"] == json!({"a": 1, "b": {"n": 2}, "c": 3}),
        "{answer}"
    );
    ensure!(orders.choose(&run, report).await?.1["next"]["id"] == mail["id"]);
    orders.commit(mail, json!([])).await?;
    for step in ["d", "e", "f", "g"] {
        let alone = orders.run_as(&claim, step, json!([])).await?;
        ensure!(ahead(&alone).is_empty(), "{alone}");
    }
    orders.wait_for("1", "state", "done").await?;
    orders.start("2").await?;
    ensure!(ahead(&orders.claim(&steps, "a").await?).is_empty());
    Ok(())
}

/// Proves: after a lost run, a cancel is uncertain, and closes one step after the other under the keys that the run has
/// had. Operators see these steps, and no skip leaves them unasked.
#[tokio::test(flavor = "multi_thread")]
async fn a_cancel_walks_through_a_lost_run() -> anyhow::Result<()> {
    let (system, orders) = start(Setup::clear_text().one_replica()).await?;
    let steps = [
        local("a"),
        local("b"),
        with(local("c"), "pivot", true),
        local("d"),
    ];
    orders.start("1").await?;
    let lost = orders.claim_as(&worker(&steps, 500), "a").await?;
    let later = lost["local"]["ahead"].as_array().context("no run")?;
    ensure!(
        later
            .iter()
            .map(|one| &one["refusal_undoes"])
            .eq([true, true, false].iter()),
        "{lost}"
    );
    orders.wait_for("1", "failures", 1).await?;
    let skip = "skip order/1 --step a --as done --go-to d --because gone";
    check(
        &system,
        &[
            ("show order/1", 0, "may have run ahead to"),
            (skip, 5, "has run ahead from it"),
        ],
    )
    .await?;
    ensure!(orders.0.post("sagas/order/1/cancel", json!({})).await?["cancel"] == "uncertain");
    let claim = worker(&steps, PATIENT);
    let first = orders.run_as(&claim, "a", json!([])).await?;
    ensure!(
        first["local"]["close"] == "cancelled" && ahead(&first).is_empty(),
        "{first}"
    );
    let second = orders.claim_as(&claim, "b").await?;
    ensure!(
        second["local"]["close"] == "cancelled" && second["key"] == later[0]["key"],
        "{second}"
    );
    ensure!(
        second["failures"] == 1,
        "its worker would not read the marker first: {second}"
    );
    orders
        .abort(&second, json!({"refused": "cancelled"}))
        .await?;
    orders.run_as(&claim, "undo a", json!([])).await?;
    ensure!(orders.wait_for("1", "state", "undone").await?["reached"] == json!([]));
    Ok(())
}

/// Proves: a report during a step moves the saga there, and makes a cancel certain. A failure counts for its own step. A
/// worker that contradicts itself makes the saga stuck, and its result counts for no step.
#[tokio::test(flavor = "multi_thread")]
async fn a_run_reports_early_or_with_a_failure() -> anyhow::Result<()> {
    let (_system, orders) = start(Setup::clear_text().one_replica()).await?;
    let claim = worker(
        &[local("a"), local("b"), with(local("c"), "pivot", true)],
        PATIENT,
    );
    let reported = async |key| {
        orders.start(key).await?;
        let run = orders.claim_as(&claim, "a").await?;
        for _ in 0..2 {
            let beat = json!({"attempt": run["id"], "passed": ["first"]});
            ensure!(orders.0.post("claims/order/heartbeat", beat).await?["lost"] == false);
        }
        let saga = orders.get(key).await?;
        ensure!(
            saga["step"] == "b" && saga["results"] == json!({"a": "first"}),
            "{saga}"
        );
        Ok(run)
    };
    let run = reported("1").await?;
    ensure!(orders.0.post("sagas/order/1/cancel", json!({})).await?["cancel"] == "accepted");
    ensure!(orders.choose(&run, json!({"passed": ["first"]})).await?.0 == 200);
    for undo in ["undo b", "undo a"] {
        orders.run_as(&claim, undo, json!([])).await?;
    }
    let run = reported("2").await?;
    let (status, answer) = orders.choose(&run, json!({"passed": ["first", 2]})).await?;
    ensure!(
        status == 409 && answer["reason"] == "beyond-run",
        "{answer}"
    );
    ensure!(orders.wait_for("2", "state", "stuck").await?["results"] == json!({"a": "first"}));

    orders.start("3").await?;
    let run = orders.claim_as(&claim, "a").await?;
    let failure = json!({"passed": [1], "step": {"error": "down"}});
    orders
        .0
        .post(&format!("transactions/{}/abort", id(&run)?), failure)
        .await?;
    let again = orders.claim_as(&claim, "b").await?;
    ensure!(
        again["failures"] == 1 && ahead(&again).is_empty(),
        "{again}"
    );
    Ok(())
}

/// Proves: a start gets its saga's first step, also when it is sent again, but overtakes no older saga.
#[tokio::test(flavor = "multi_thread")]
async fn a_start_claims() -> anyhow::Result<()> {
    let (system, _) = start(Setup::clear_text()).await?;
    let orders = Orders::at(&system, &ProcessName::Replica(3))?;
    let claim = worker(&[local("a"), local("b")], PATIENT);
    let start = async |key, text| {
        let (status, saga) = orders
            .put(key, json!({"claim": with(claim.clone(), "claim", text)}))
            .await?;
        ensure!(status == 200, "{saga}");
        Ok(saga["next"].clone())
    };
    // After this, the leader hands out attempts.
    orders.start("0").await?;
    orders.claim_as(&claim, "a").await?;
    let first = start("1", "x").await?;
    ensure!(
        first["saga"] == "order/1" && ahead(&first) == ["b"],
        "{first}"
    );
    ensure!(start("1", "x").await?["id"] == first["id"] && start("1", "y").await?.is_null());
    orders.start("2").await?;
    ensure!(start("3", "z").await?.is_null());
    ensure!(orders.claim_as(&claim, "a").await?["saga"] == "order/2");
    let other = json!({"claim": with(claim.clone(), "kind", "bill")});
    ensure!(orders.put("4", other).await?.0 == 400);
    Ok(())
}
