//! How long an attempt stays with its worker, and how the worker gets the next one.

use std::time::Duration;

use anyhow::ensure;
use serde_json::{Value, json};
use triumvir_testkit::ProcessName;
use triumvir_tests::{FIRST, Setup, Shop, System};

use super::api::{Orders, PATIENT, call, id, step};
use super::commands::check;

/// Proves: a silent worker loses its attempt long before the timeout, and Java's recovery spares one that has a
/// lease. A claim that is repeated finds its attempt, also under
/// the next leader. Each copy of a commit hands out the next step, forwards and backwards.
#[tokio::test(flavor = "multi_thread")]
async fn leases_lapse_and_claims_are_idempotent() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::clear_text()).await?;
    let orders = Orders::at(&system, &ProcessName::Replica(2))?;
    let steps = [call("charge"), call("mail"), call("ship")];
    let claim = |text: &str, lease: u64| json!({"kind": "order", "claim": text, "lease_millis": lease, "steps": steps});
    orders.start("1").await?;
    let silent = orders.claim_as(&claim("a", 500), "charge").await?;
    let charge = orders.claim_as(&claim("b", PATIENT), "charge").await?;
    ensure!(
        orders.get("1").await?["error"]
            .to_string()
            .contains("lease")
    );
    ensure!(orders.0.verdict("xa", id(&charge)?, true).await? == "wait");
    let both = json!({"attempts": [silent["id"], charge["id"]]});
    ensure!(orders.0.post("claims/order/renew", both).await?["lost"] == json!([silent["id"]]));

    system.cluster.kill_all(&[FIRST]).await?;
    ensure!(orders.claim_as(&claim("b", PATIENT), "charge").await?["id"] == charge["id"]);
    let advance = async |attempt: &Value, text| {
        let body = json!({"parts": [], "step": {"next": claim(text, PATIENT)}});
        let (status, answer) = orders.0.commit(id(attempt)?, body).await?;
        ensure!(status == 200, "{answer}");
        Ok(answer["next"].clone())
    };
    let (mail, copy) = tokio::try_join!(advance(&charge, "c"), advance(&charge, "c"))?;
    ensure!(copy["id"] == mail["id"], "{mail} {copy}");
    ensure!(
        mail["step"] == "mail" && advance(&charge, "c").await?["id"] == mail["id"],
        "{mail}"
    );
    ensure!(orders.post("1/cancel", json!({})).await? == 200);
    let back = advance(&mail, "d").await?;
    ensure!(back["step"] == "mail" && back["undo"] == true, "{back}");
    let refund = advance(&back, "e").await?;
    ensure!(advance(&refund, "f").await?.is_null());
    orders.wait_for("1", "state", "undone").await.map(drop)
}

/// Proves: a step commits although its work has been prepared for longer than `orphan_after`.
#[tokio::test(flavor = "multi_thread")]
async fn a_slow_step_is_no_orphan() -> anyhow::Result<()> {
    let shop =
        Shop::open_with(Setup::clear_text().participants_with(&["--orphan-after", "1s"])).await?;
    let orders = Orders::at(&shop.system, &FIRST)?;
    orders.start("1").await?;
    let slow = orders.claim(&[step("reserve")], "reserve").await?;
    shop.prepare_both(id(&slow)?).await?;
    // The adapters look for orphans every two seconds.
    tokio::time::sleep(Duration::from_secs(6)).await;
    let parts = json!([{"at": "orders", "prepared": true}, {"at": "stock", "prepared": true}]);
    ensure!(orders.commit(&slow, parts).await? == 200);
    shop.check(id(&slow)?, true).await
}

/// Proves: a local step whose worker may only be paused is skipped only with `--force`.
#[tokio::test(flavor = "multi_thread")]
async fn a_skip_does_not_pass_a_paused_worker() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text()).await?;
    let orders = Orders::at(&system, &FIRST)?;
    let claim = json!({"lease_millis": 500, "steps": [{"name": "book", "kind": "local"}]});
    orders.start("1").await?;
    orders.claim_as(&claim, "book").await?;
    orders.wait_for("1", "failures", 1).await?;
    let skip = "skip order/1 --step book --as refused --because gone";
    let forced = format!("{skip} --force");
    check(
        &system,
        &[(skip, 5, "may still finish it"), (&forced, 0, "undone")],
    )
    .await
}
