//! What is wrong although all members answer is shown by status, console and metrics, until it is over.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use triumvir_client::{Client, Credentials, add, draw_txn};
use triumvir_tests::{FIRST, Left, PARTICIPANTS, Setup, Shop, System, orders, replicas, wait};
use triumvir_transport::Role;

use super::Browser;

const WELL: &str = "<h1>All is well</h1>";

async fn json(system: &System, line: &[&str]) -> anyhow::Result<Value> {
    Ok(serde_json::from_str(&system.run_ok(line).await?.stdout)?)
}

pub(super) async fn wait_status(
    system: &System,
    holds: impl Fn(&Value) -> bool,
) -> anyhow::Result<Value> {
    let probe = async || {
        let output = system.run(&["cluster", "status"]).await?;
        let status: Value = serde_json::from_str(&output.stdout)?;
        Ok(if holds(&status) {
            Ok(status)
        } else {
            Err(status)
        })
    };
    wait("the status to change", probe).await
}

/// Waits until the metric of the first replica has such a value.
pub(super) async fn wait_metric(
    system: &System,
    name: &str,
    labels: &[(&str, &str)],
    holds: impl Fn(f64) -> bool,
) -> anyhow::Result<()> {
    let probe = async || {
        let value = system.cluster.metrics(&FIRST).await?.value(name, labels);
        Ok(value.filter(|value| holds(*value)).map(drop).ok_or(value))
    };
    wait(name, probe).await
}

/// Proves: a commit that a restored database lacks is shown, also after all processes were restarted, until an operator
/// acknowledges it.
#[tokio::test(flavor = "multi_thread")]
async fn a_lost_commit_is_shown_until_it_is_acknowledged() -> anyhow::Result<()> {
    let mut shop = Shop::open().await?;
    crate::databases::postgres::dump::note(&shop).await?;
    let dump = shop.system.cluster.folder().join("orders.sql");
    std::fs::write(&dump, shop.server.dump("postgres", "orders").await?)?;
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    shop.commit(txn).await?;
    shop.system.wait_settled().await?;
    shop.system.cluster.kill(&orders()).await?;
    let again = [
        "drop database orders with (force)",
        "create database orders owner app",
    ];
    shop.server.psql("postgres", &again).await?;
    let load = format!("\\i {}", dump.display());
    shop.server.psql("orders", &[&load]).await?;
    let (system, txn) = (&mut shop.system, txn.to_string());
    system.cluster.restart(&orders())?;
    let is_lost = |status: &Value| status["losses"][0]["transactions"][0] == txn;
    wait_status(system, is_lost).await?;

    let all = [&replicas()[..], &[orders()]].concat();
    system.cluster.kill_all(&all).await?;
    system.restart_missing().await?;
    wait_status(system, |status| {
        is_lost(status) && status["leader"].is_u64()
    })
    .await?;
    let lost = "triumvir_participant_lost_commits";
    wait_metric(system, lost, &[("participant", "orders")], |lost| {
        lost > 0.0
    })
    .await?;
    let browser = Browser::open(system).await?;
    let heading = "<h1>orders may have lost 1 committed transaction</h1>";
    browser.wait(&mut system.cluster, "", &[heading]).await?;
    let (page, words) = (format!("transaction/{txn}"), ["may have lost the commit"]);
    browser.wait(&mut system.cluster, &page, &words).await?;
    let lost_at = async |system: &System| {
        let described = json(system, &["describe", &txn]).await?;
        let branches = described["branches"].as_array().into_iter().flatten();
        let lost = branches.filter(|branch| branch["state"] == "lost");
        anyhow::Ok(Value::from_iter(lost.map(|one| one["participant"].clone())))
    };
    ensure!(lost_at(system).await? == Value::from(["orders"]));

    let acknowledge = |name| {
        [
            "participant",
            "acknowledge",
            name,
            "--because",
            "entered again",
        ]
    };
    let refused = system.run(&acknowledge("order")).await?;
    ensure!(refused.status != Some(0), "{refused:?}");
    for (name, count) in [("stock", None), ("orders", Some(1)), ("orders", None)] {
        let done = json(system, &acknowledge(name)).await?;
        ensure!(done["acknowledged"]["count"].as_u64() == count, "{done}");
    }
    ensure!(lost_at(system).await?[0].is_null());
    wait_metric(system, lost, &[("participant", "orders")], |lost| {
        lost < 1.0
    })
    .await?;
    let audit = system.run_ok(&["cluster", "audit"]).await?.stdout;
    ensure!(audit.contains("entered again"), "{audit}");
    browser.wait(&mut system.cluster, "", &[WELL]).await
}

/// Proves: an application whose certificate expires is named, until it connects with a new one. The metrics tell the
/// date beforehand.
#[tokio::test(flavor = "multi_thread")]
async fn an_expired_certificate_is_named_until_it_is_renewed() -> anyhow::Result<()> {
    let mut system = System::start().await?;
    let browser = Browser::open(&system).await?;
    let folder = system.cluster.issue(Role::Client, "web")?;
    let address = system.cluster.slot(&FIRST)?.address().to_string();
    let connects = async |credentials: &Credentials| {
        let client = Client::builder().replicas([&address]);
        let client = client.credentials(credentials.clone()).build()?;
        let status = client.status().await.remove(0).status;
        anyhow::Ok(status.map(drop))
    };
    let valid = Credentials::load(&folder)?;
    // An expired certificate cannot be loaded, so a slow machine tries again.
    let short = async || {
        let cluster = &system.cluster;
        cluster.renew(Role::Client, "web", Duration::from_secs(2))?;
        Ok(Credentials::load(&folder))
    };
    let short = wait("a certificate that is still valid", short).await?;
    let is_refused = async || {
        drop(connects(&short).await?);
        let status = system.wait_status(&FIRST).await?;
        Ok(status.refused.first().map(drop).ok_or("nobody is refused"))
    };
    wait("the certificate to expire", is_refused).await?;
    let status = wait_status(&system, |status| {
        status["refused_certificates"][0].is_object()
    });
    let status = status.await?;
    let refused = &status["refused_certificates"][0];
    let caller = refused["caller"].as_str().context("no caller")?;
    ensure!(
        caller.ends_with("/client/web") && refused["expired"] == true,
        "{status}"
    );
    system
        .wait_logged(&FIRST, &format!("refused a connection caller={caller}"))
        .await?;
    let expired = [("reason", "expired")];
    wait_metric(
        &system,
        "triumvir_connections_refused_total",
        &expired,
        |count| count > 0.0,
    )
    .await?;
    wait_metric(&system, "triumvir_callers_refused", &[], |count| {
        count > 0.0
    })
    .await?;
    let words = [
        "<h1>1 certificate is refused</h1>",
        "/client/web has expired",
    ];
    browser.wait(&mut system.cluster, "", &words).await?;

    wait("a connection", async || connects(&valid).await).await?;
    let ends = valid.ends().context("no end")?;
    let ends = ends.duration_since(std::time::UNIX_EPOCH)?.as_secs_f64();
    let name = "triumvir_caller_certificate_end_timestamp_seconds";
    let labels = [("role", "client"), ("caller", "web")];
    wait_metric(&system, name, &labels, |end| (end - ends).abs() < 1.0).await?;
    wait_metric(&system, "triumvir_callers_refused", &[], |count| {
        count < 1.0
    })
    .await?;
    browser.wait(&mut system.cluster, "", &[WELL]).await
}

/// Proves: a request that is sent three times counts as one failure, and the console does not call that well. A saved
/// backup is in the metrics, and a restore from it is shown until it is closed.
#[tokio::test(flavor = "multi_thread")]
async fn failures_count_once_and_an_open_restore_is_shown() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::clear_text().default_name()).await?;
    let browser = Browser::open(&system).await?;
    wait_status(&system, |status| status["feature_level"].as_u64() > Some(0)).await?;
    system.run_ok(&["participant", "drain", "orders"]).await?;
    let [resent, last] = [draw_txn(), draw_txn()];
    for txn in [resent, resent, resent, last] {
        let order = system.client.transaction().id(txn);
        let order = order.at(PARTICIPANTS[0], add("book", 1));
        ensure!(
            order
                .at(PARTICIPANTS[1], add("book", 1))
                .commit()
                .await
                .is_err()
        );
    }
    system.run_ok(&["participant", "resume", "orders"]).await?;
    let probe = async || {
        let listed = system.client.list_failed(10).await?.transactions;
        let is_last = listed
            .last()
            .is_some_and(|one| one.txn[..] == last.as_u128().to_be_bytes());
        Ok(is_last.then_some(listed.len()).ok_or(listed))
    };
    let listed = wait("the last failure to be listed", probe).await?;
    ensure!(listed == 2, "{listed} failures are listed");
    let mut counted = 0.0;
    for replica in replicas() {
        let metrics = system.cluster.metrics(&replica).await?;
        let labels = [("outcome", "aborted"), ("reason", "no")];
        counted += metrics
            .value("triumvir_transactions_total", &labels)
            .unwrap_or_default();
    }
    ensure!(counted < 3.0, "{counted} aborts are counted");
    let heading = "<h1>2 transactions failed in the last hour</h1>";
    browser.wait(&mut system.cluster, "", &[heading]).await?;
    save_and_restore(system).await
}

async fn save_and_restore(mut system: System) -> anyhow::Result<()> {
    let backup = system.cluster.folder().join("backup");
    let first = system.cluster.slot(&FIRST)?.address().to_string();
    let file = backup.display().to_string();
    let saved = triumvir_tests::run(&["backup", "save", &file, "--replicas", &first]).await?;
    ensure!(saved.status == Some(0), "{saved:?}");
    let probe = async || {
        for replica in replicas() {
            let metrics = system.cluster.metrics(&replica).await?;
            if metrics.value("triumvir_backup_timestamp_seconds", &[]) > Some(0.0) {
                return Ok(Ok(()));
            }
        }
        Ok(Err("no replica knows of it"))
    };
    wait("the time of the backup", probe).await?;

    system.lose_all(Left::Backup, &backup).await?;
    wait_status(&system, |status| status["restore_unfinished"] == true).await?;
    wait_metric(&system, "triumvir_restore_unfinished", &[], |open| {
        open > 0.0
    })
    .await?;
    let browser = Browser::open(&system).await?;
    let heading = "<h1>The restore is unfinished</h1>";
    browser.wait(&mut system.cluster, "", &[heading]).await?;
    let close = async || {
        let output = system
            .run(&["backup", "close", "--because", "a test"])
            .await?;
        Ok((output.status == Some(0)).then_some(()).ok_or(output))
    };
    wait("the restore to be closed", close).await?;
    wait_status(&system, |status| status["restore_unfinished"] == false).await?;
    wait_metric(&system, "triumvir_restore_unfinished", &[], |open| {
        open < 1.0
    })
    .await
}
