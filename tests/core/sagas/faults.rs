//! Sagas whose worker, leader or cluster is lost.

use anyhow::ensure;
use serde_json::json;
use triumvir_testkit::ProcessName;
use triumvir_tests::{FIRST, Left, Setup, Shop, System, replicas, wait};

use super::api::{Orders, add, check_counters, id, step};

/// Proves: a step happens once, wherever the leader dies, and although its worker never asks again.
#[tokio::test(flavor = "multi_thread")]
async fn a_step_happens_once_under_the_next_leader() -> anyhow::Result<()> {
    for point in ["after-all-votes", "on-ack"] {
        let setup = Setup::clear_text().failpoints(FIRST, &format!("leader::{point}=return(kill)"));
        let mut system = System::start_with(setup).await?;
        let (first, plan) = (Orders::at(&system, &FIRST)?, [step("reserve")]);
        first.start("1").await?;
        let attempt = first.claim(&plan, "reserve").await?;
        tokio::select! {
            answer = first.commit(&attempt, add(1)) => anyhow::bail!("the leader has answered: {answer:?}"),
            killed = system.wait_killed(&FIRST) => killed?,
        }
        system.wait_unlocked().await?;
        let orders = Orders::at(&system, &ProcessName::Replica(2))?;
        // In place of the attempt's timeout. It comes too late if the step has committed.
        let _ = orders.abort(&attempt, json!({"error": "lost"})).await;
        if orders.wait_for("1", "transaction", ()).await?["state"] != "done" {
            orders.run(&plan, "reserve", add(1)).await?;
        }
        orders.wait_for("1", "state", "done").await?;
        check_counters(&system, 1).await?;
    }
    Ok(())
}

/// Proves: the rows of a silent worker are freed, and its late commit is refused. A worker that has prepared nothing may
/// have autocommitted, so its saga is stuck.
#[tokio::test(flavor = "multi_thread")]
async fn a_silent_worker_loses_its_attempt() -> anyhow::Result<()> {
    let mut shop =
        Shop::open_with(Setup::clear_text().participants_with(&["--orphan-after", "1h"])).await?;
    let (orders, plan) = (Orders::at(&shop.system, &FIRST)?, [step("reserve")]);
    let parts = json!([{"at": "orders", "prepared": true}, {"at": "stock", "prepared": true}]);
    orders.start("1").await?;
    let silent = orders
        .claim(
            &[json!({"name": "reserve", "timeout_millis": 1000})],
            "reserve",
        )
        .await?;
    shop.prepare_both(id(&silent)?).await?;
    shop.wait_nothing_prepared().await?;
    let careless = orders.claim(&plan, "reserve").await?;
    ensure!(orders.commit(&silent, parts.clone()).await? == 409);
    ensure!(orders.commit(&careless, parts.clone()).await? == 409);
    let saga = orders.wait_for("1", "state", "stuck").await?;
    ensure!(saga["stuck"].to_string().contains("not-prepared"), "{saga}");

    ensure!(orders.post("1/retry", json!({})).await? == 200);
    let last = orders.claim(&plan, "reserve").await?;
    shop.prepare_both(id(&last)?).await?;
    ensure!(orders.commit(&last, parts).await? == 200);
    orders.wait_for("1", "state", "done").await?;
    shop.check(id(&silent)?, false).await?;
    shop.check(id(&last)?, true).await?;

    // A commit without parts does not commit what is prepared under its id.
    orders.start("2").await?;
    let stray = orders.claim(&plan, "reserve").await?;
    shop.prepare_both(id(&stray)?).await?;
    ensure!(orders.commit(&stray, json!([])).await? == 200);
    shop.wait_nothing_prepared().await?;
    shop.check(id(&stray)?, false).await
}

/// Proves: sagas and their attempts survive a restart of all replicas from snapshots. After a restore, a saga that has
/// gone on since the backup does not run its step again.
#[tokio::test(flavor = "multi_thread")]
async fn a_restart_keeps_sagas_and_a_restore_stops_them() -> anyhow::Result<()> {
    let setup = Setup::clear_text()
        .default_name()
        .replicas_with(&["--raft-snapshot-every-entries", "2"]);
    let mut system = System::start_with(setup).await?;
    let (orders, plan) = (
        Orders::at(&system, &FIRST)?,
        [step("reserve"), step("pack"), step("ship")],
    );
    orders.start("1").await?;
    let reserve = orders.claim(&plan, "reserve").await?;
    let backup = system.cluster.folder().join("backup");
    system
        .run_ok(&["backup", "save", &backup.display().to_string()])
        .await?;
    system.cluster.kill_all(&replicas()).await?;
    for replica in replicas() {
        system.cluster.restart(&replica)?;
    }
    ensure!(orders.get("1").await?["transaction"] == reserve["id"]);
    ensure!(orders.commit(&reserve, add(1)).await? == 200);
    orders.wait_for("1", "step", "pack").await?;

    system.lose_all(Left::Backup, &backup).await?;
    let saga = orders.get("1").await?;
    ensure!(
        saga["state"] == "stuck" && saga["step"] == "reserve",
        "{saga}"
    );
    ensure!(orders.post("1/retry", json!({})).await? == 409);
    let close = async || {
        let closed = system
            .run(&["backup", "close", "--because", "all are back"])
            .await?;
        Ok((closed.status == Some(0))
            .then_some(())
            .ok_or(closed.stdout))
    };
    wait("the restore to be closed", close).await?;
    ensure!(
        orders
            .post(
                "1/skip",
                json!({"step": "reserve", "as": "done", "because": "it is there"})
            )
            .await?
            == 200
    );
    ensure!(orders.try_claim(&plan).await?.is_none());
    ensure!(orders.post("1/retry", json!({})).await? == 200);
    orders.run(&plan, "pack", add(1)).await?;
    orders.wait_for("1", "step", "ship").await?;
    check_counters(&system, 2).await
}
