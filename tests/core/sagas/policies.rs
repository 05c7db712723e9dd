//! Steps that are given up, and what operators see and do then.

use anyhow::ensure;
use serde_json::json;
use triumvir_tests::{FIRST, Setup, System};

use triumvir_wire::versions::feature_level_max;

use super::api::{Orders, PATIENT, call, id};
use super::commands::check;

/// Proves: a call that is given up is compensated under its key, and each attempt is shown with its worker and traceback.
/// A local step is closed instead, and its saga goes on if it has committed after all.
#[tokio::test(flavor = "multi_thread")]
async fn steps_are_given_up() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text()).await?;
    let orders = Orders::at(&system, &FIRST)?;
    let claim = json!({"worker": "shop-7", "steps": [
        {"name": "book", "kind": "local", "undo": true, "attempts": 1, "timeout_millis": PATIENT},
        {"name": "charge", "kind": "call", "undo": true, "attempts": 2, "timeout_millis": PATIENT},
        call("ship"),
    ]});
    orders.start("1").await?;
    let book = orders.claim_as(&claim, "book").await?;
    ensure!(
        book["local"]["close"].is_null() && book["local"]["refusal_undoes"] == true,
        "{book}"
    );
    orders.abort(&book, json!({"error": "reset"})).await?;
    let closing = orders.run_as(&claim, "book", json!([])).await?;
    ensure!(
        closing["local"]["close"] == "book was given up after attempt 1: reset"
            && closing["key"] == book["key"]
    );

    let mut charge = json!(null);
    for line in ["line 1", "line 2"] {
        charge = orders.claim_as(&claim, "charge").await?;
        let traceback = format!("pay.py\u{1b}\n{}\n{line}", "é".repeat(5000));
        let body = json!({"step": {"error": "timeout"}, "traceback": traceback});
        orders
            .0
            .post(&format!("transactions/{}/abort", id(&charge)?), body)
            .await?;
    }
    let shown = [
        ("show order/1", 0, "attempt 2 at charge, by shop-7"),
        ("show order/1", 0, "    pay.py\n    éé"),
        ("show order/1", 0, "    line 1\n"),
    ];
    check(&system, &shown).await?;
    let refund = orders.run_as(&claim, "undo charge", json!([])).await?;
    ensure!(
        refund["given_up"] == true && refund["step_key"] == charge["key"],
        "{refund}"
    );
    let release = orders.run_as(&claim, "undo book", json!([])).await?;
    ensure!(release["given_up"] == false && release["local"]["refusal_undoes"] == false);
    let saga = orders.wait_for("1", "state", "undone").await?;
    ensure!(
        saga["timeline"][1]["kind"] == "given-up" && saga["timeline"][0]["worker"] == "shop-7",
        "{saga}"
    );
    Ok(())
}

/// Proves: a call that refuses is compensated exactly if an earlier attempt has failed, also with a wait in between.
#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_does_not_cover_an_earlier_attempt() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::clear_text()).await?;
    system.wait_level(feature_level_max()).await?;
    let orders = Orders::at(&system, &FIRST)?;
    let undone =
        |name| json!({"name": name, "kind": "call", "undo": true, "timeout_millis": PATIENT});
    let claim = json!({"steps": [undone("book"), undone("charge"), call("ship")]});
    let (error, later) = (
        json!({"error": "504"}),
        json!({"later": {"after_millis": 0}}),
    );
    for (key, earlier) in [
        ("1", vec![]),
        ("2", vec![&later]),
        ("3", vec![&error]),
        ("4", vec![&error, &later]),
    ] {
        orders.start(key).await?;
        orders.run_as(&claim, "book", json!([])).await?;
        for how in &earlier {
            let charge = orders.claim_as(&claim, "charge").await?;
            orders.abort(&charge, (*how).clone()).await?;
        }
        let charge = orders.claim_as(&claim, "charge").await?;
        orders.abort(&charge, json!({"refused": "409"})).await?;
        if earlier.contains(&&error) {
            let refund = orders.run_as(&claim, "undo charge", json!([])).await?;
            ensure!(
                refund["given_up"] == true && refund["step_key"] == charge["key"],
                "{refund}"
            );
        }
        orders.run_as(&claim, "undo book", json!([])).await?;
        let saga = orders.wait_for(key, "state", "undone").await?;
        ensure!(saga["cause"] == "409", "{saga}");
    }
    Ok(())
}

/// Proves: many sagas are retried, cancelled and terminated at once. A cancel gives up a call whose result was of no use.
/// The audit log has what was accepted, and nothing else.
#[tokio::test(flavor = "multi_thread")]
async fn operators_act_on_many_sagas() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text()).await?;
    let orders = Orders::at(&system, &FIRST)?;
    let mut charge = call("charge");
    charge["pause_millis"] = 3_600_000.into();
    let plan = [charge, call("ship")];
    for (key, how) in [("1", "error"), ("2", "error"), ("3", "fatal")] {
        orders.start(key).await?;
        let attempt = orders.claim(&plan, "charge").await?;
        orders.abort(&attempt, json!({ how: "why" })).await?;
    }
    let commands = [
        (
            "skip order/1 --step ship --as done --because never",
            5,
            "TV0064",
        ),
        ("cancel --open --yes", 2, "--kind"),
        ("cancel --stuck", 2, "would cancel 1 saga"),
        ("cancel --stuck --at ship --yes", 0, "cancelled 0 sagas"),
        ("cancel --stuck --because sale --yes", 0, "cancelled 1 saga"),
    ];
    check(&system, &commands).await?;
    ensure!(orders.run(&plan, "undo charge", json!([])).await?["saga"] == "order/3");
    check(&system, &[("retry --failing --yes", 0, "retried 2 sagas")]).await?;
    let out = orders.claim(&plan, "charge").await?;
    let commands = [
        (
            "terminate --open --kind order --because repaired --yes",
            0,
            "terminated 2 sagas",
        ),
        ("show order/1 --wait 1m", 3, "terminated because"),
        ("retry order/1", 5, "has ended"),
        ("terminate order/3 --because late", 5, "has ended"),
    ];
    check(&system, &commands).await?;
    ensure!(orders.commit(&out, json!([])).await? == 409);
    let audit = system.run(&["cluster", "audit"]).await?.stdout;
    ensure!(
        audit.contains("cancel saga order/3: sale") && audit.contains("order/2: repaired"),
        "{audit}"
    );
    ensure!(
        !audit.contains("never") && !audit.contains(": late"),
        "{audit}"
    );
    Ok(())
}
