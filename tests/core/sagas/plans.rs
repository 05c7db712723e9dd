//! Workers with different plans.

use anyhow::ensure;
use serde_json::{Value, json};
use triumvir_testkit::ProcessName;
use triumvir_tests::{FIRST, Setup, System};

use super::api::{Orders, call};
use super::commands::check;

fn elsewhere(name: &str) -> Value {
    json!({"name": name, "kind": "elsewhere"})
}

/// Claims, gets nothing, and is told why.
async fn check_refused(orders: &Orders, claim: &Value, why: &str) -> anyhow::Result<()> {
    let answer = orders.ask(claim).await?;
    ensure!(
        answer["id"].is_null() && answer["notice"].to_string().contains(why),
        "{answer}"
    );
    Ok(())
}

/// Proves: two services that each list only their own step get no saga, even after one has gone. Under a version, each runs
/// its own step, and a compensation that only its service knows runs, too.
#[tokio::test(flavor = "multi_thread")]
async fn two_services_share_a_saga() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text()).await?;
    let orders = Orders::at(&system, &FIRST)?;
    let own = ["reserve", "charge"].map(|name| json!({"steps": [call(name)]}));
    // These claims stay open, so both workers are seen at once on any machine.
    let claim = |body: &Value| orders.0.post("claims/order?wait=40s", body.clone());
    let seen = triumvir_tests::wait("both plans", async || {
        let plans = system.client.sagas().plans("order", false).await?;
        Ok((plans.len() == 2).then_some(()).ok_or(plans))
    });
    let conflict = async {
        seen.await?;
        orders.start("1").await?;
        for claim in &own {
            check_refused(&orders, claim, "lacks").await?;
        }
        let status = system.run(&["cluster", "status"]).await?.stdout;
        ensure!(status.contains("sagas-plans"), "{status}");
        Ok(())
    };
    tokio::select! {
        answer = claim(&own[0]) => anyhow::bail!("{answer:?}"),
        answer = claim(&own[1]) => anyhow::bail!("{answer:?}"),
        checked = conflict => checked?,
    }
    for _ in 0..12 {
        check_refused(&orders, &own[0], "lacks charge").await?;
    }

    let stock = json!({"version": 1, "steps": [call("reserve"), elsewhere("charge")]});
    let payments = json!({"version": 1, "steps": [elsewhere("reserve"), call("charge")]});
    ensure!(orders.ask(&payments).await?["id"].is_null());
    orders.wait_for("1", "step", "reserve").await?;
    orders.run_as(&stock, "reserve", json!([])).await?;
    ensure!(orders.ask(&stock).await?["id"].is_null());
    let charge = orders.claim_as(&payments, "charge").await?;
    orders.abort(&charge, json!({"refused": "no"})).await?;
    orders.run_as(&stock, "undo reserve", json!([])).await?;
    ensure!(orders.wait_for("1", "state", "undone").await?["version"] == 1);
    Ok(())
}

/// Proves: no new saga skips a step that a version has added, even under a leader that has never seen its workers. After
/// `--forget`, the earlier version gets sagas again. A compensation that is deployed later runs for an open saga.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_step_is_not_skipped_in_a_rolling_deploy() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::clear_text()).await?;
    let orders = Orders::at(&system, &ProcessName::Replica(2))?;
    let reserve = json!({"name": "reserve", "kind": "call", "timeout_millis": super::api::PATIENT});
    let old = json!({"version": 1, "steps": [reserve, call("ship")]});
    let new = json!({"version": 2, "worker": "new", "steps": [call("reserve"), call("check"), call("ship")]});
    orders.start("1").await?;
    orders.run_as(&old, "reserve", json!([])).await?;
    let ship = orders.claim_as(&new, "ship").await?;
    check(&system, &[("list --step reserve", 0, "order/1")]).await?;
    orders.abort(&ship, json!({"refused": "no"})).await?;
    orders.run_as(&new, "undo reserve", json!([])).await?;

    system.cluster.kill_all(&[FIRST]).await?;
    orders.start("2").await?;
    check_refused(&orders, &old, "version 2").await?;
    check(&system, &[("plans", 0, "no: version 2 is declared")]).await?;
    triumvir_tests::wait("the rollback", async || {
        let plans = system.client.sagas().plans("order", true).await?;
        let mut versions = plans.iter().filter_map(|one| one.plan.as_ref());
        Ok(versions
            .all(|plan| plan.version == 1)
            .then_some(())
            .ok_or(()))
    })
    .await?;
    orders.run_as(&old, "reserve", json!([])).await?;
    orders.run_as(&old, "ship", json!([])).await?;
    let audit = system.run(&["cluster", "audit"]).await?.stdout;
    ensure!(audit.contains("forget the plans"), "{audit}");
    Ok(())
}

/// Proves: without versions, the longer plan wins while its workers run, and the audit log says when new sagas lose its
/// step. A signal with a wrong name is refused, or reported if no worker has run yet.
#[tokio::test(flavor = "multi_thread")]
async fn plans_without_a_version_follow_their_workers() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text()).await?;
    let orders = Orders::at(&system, &FIRST)?;
    let approved = json!({"name": "approved", "kind": "wait"});
    let long = json!({"steps": [approved, call("check"), call("ship")]});
    let short = json!({"steps": [approved, call("ship")]});
    orders.start("1").await?;
    ensure!(orders.post("1/signals/aproved", json!(true)).await? == 200);
    ensure!(orders.ask(&long).await?["id"].is_null());
    orders.wait_for("1", "unheard", json!(["aproved"])).await?;
    ensure!(orders.post("1/signals/aproved", json!(true)).await? == 409);
    let status = system.run(&["cluster", "status"]).await?.stdout;
    ensure!(status.contains("sagas-unheard"), "{status}");
    check(&system, &[("show order/1", 0, "approved --value JSON")]).await?;

    orders.start("2").await?;
    ensure!(orders.post("2/signals/approved", json!(true)).await? == 200);
    orders.claim_as(&short, "ship").await?;
    let audit = system.run(&["cluster", "audit"]).await?.stdout;
    ensure!(audit.contains("no worker has its step check"), "{audit}");
    Ok(())
}

/// The plan of a service. It has each step with a minus elsewhere.
pub(super) fn service(version: u32, steps: &str) -> Value {
    let step = |name: &str| name.strip_prefix('-').map_or_else(|| call(name), elsewhere);
    json!({"version": version, "steps": steps.split(' ').map(step).collect::<Vec<_>>()})
}

/// Claims with `running` until the cluster has only so many plans.
async fn wait_plans(system: &System, running: &[&Value], count: usize) -> anyhow::Result<()> {
    let orders = Orders::at(system, &FIRST)?;
    triumvir_tests::wait("plans to be withdrawn", async || {
        for claim in running {
            orders.ask(claim).await?;
        }
        let plans = system.client.sagas().plans("order", false).await?;
        Ok((plans.len() == count).then_some(()).ok_or(plans))
    })
    .await
}

/// Proves: a service that raises its version takes neither a step nor the time limit from another one, even if that is
/// down. A step stays retired after its service has deleted it, although the other one still lists it.
#[tokio::test(flavor = "multi_thread")]
async fn each_service_decides_about_its_own_steps() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text()).await?;
    let orders = Orders::at(&system, &FIRST)?;
    let mut payments = service(2, "-reserve -old fee -ship");
    payments["within_millis"] = 86_400_000.into();
    orders.ask(&payments).await?;
    check_refused(&orders, &service(3, "reserve old ship"), "has the step fee").await?;
    let mut retiring = service(4, "reserve old -fee ship");
    retiring["steps"][1]["retired"] = true.into();
    wait_plans(&system, &[&retiring], 2).await?;

    let stock = service(4, "reserve -fee ship");
    orders.start("1").await?;
    orders.claim_as(&stock, "reserve").await?;
    ensure!(orders.get("1").await?["within_millis"] == payments["within_millis"]);
    payments["version"] = 5.into();
    wait_plans(&system, &[&stock, &payments], 3).await?;
    orders.start("2").await?;
    orders.ask(&payments).await?;
    let steps = orders.wait_for("2", "step", "reserve").await?["steps"].to_string();
    ensure!(steps.contains("fee") && !steps.contains("old"), "{steps}");
    Ok(())
}

/// Proves: after a rollback, new sagas wait for no compensation that it has removed. Open sagas whose step it has removed
/// are listed, and can be skipped together.
#[tokio::test(flavor = "multi_thread")]
async fn sagas_end_after_a_rollback() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text()).await?;
    let orders = Orders::at(&system, &FIRST)?;
    let (new, mut old) = (service(1, "reserve mail ship"), service(2, "reserve ship"));
    old["steps"][0]["undo"] = false.into();
    orders.start("1").await?;
    orders.run_as(&new, "reserve", json!([])).await?;
    orders.start("2").await?;
    orders.run_as(&old, "reserve", json!([])).await?;
    let ship = orders.claim_as(&old, "ship").await?;
    orders.abort(&ship, json!({"refused": "no"})).await?;
    orders.wait_for("2", "state", "undone").await?;

    orders.wait_for("1", "unserved", true).await?;
    let skip = "skip --unserved --kind order --step mail --as done --because rollback";
    let commands = [
        ("list --unserved", 0, "no running worker has this step"),
        ("show order/1", 0, "--step mail --as done"),
        (&*format!("{skip} --undo --yes"), 0, "skipped 0 sagas"),
        (&*format!("{skip} --yes"), 0, "skipped 1 saga"),
    ];
    check(&system, &commands).await?;
    orders.run_as(&old, "ship", json!([])).await?;
    orders.wait_for("1", "state", "done").await.map(drop)
}
