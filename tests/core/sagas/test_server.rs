//! `triumvir test-server`, and its clock.

use std::process::Stdio;

use anyhow::{Context as _, ensure};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use triumvir_client::{draw_txn, prepare_statement};
use triumvir_testkit::Postgres;
use triumvir_tests::{binary, remove_variables};

use super::api::{Orders, PATIENT, call};
use crate::core::outside::Application;

const DAY: u64 = 86_400_000;

pub(super) async fn start(options: &[&str]) -> anyhow::Result<(Child, Orders)> {
    let mut command = Command::new(binary());
    remove_variables(command.arg("test-server").args(options));
    let mut server = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let output = BufReader::new(server.stdout.take().context("no output")?);
    let line = output.lines().next_line().await?.context("no line")?;
    let addresses: Value = serde_json::from_str(&line)?;
    let http = addresses["http"].as_str().context("no address")?;
    Ok((server, Orders(Application(format!("http://{http}/v1")))))
}

/// Lets `days` pass while a worker answers each attempt with `choose`. Returns the times of the attempts.
async fn pass(
    orders: &Orders,
    days: u64,
    choose: impl Fn(&Value) -> Value,
) -> anyhow::Result<Vec<u64>> {
    let mut times = Vec::new();
    let worker = async {
        loop {
            let attempt = orders.claim(&[call("bill")], "bill").await?;
            times.extend(attempt["now_millis"].as_u64());
            orders.choose(&attempt, choose(&attempt)).await?;
        }
    };
    let request = json!({"advance_millis": days * DAY, "wait_millis": PATIENT});
    tokio::select! {
        failed = worker => failed,
        moved = orders.0.post("clock", request) => moved,
    }?;
    Ok(times)
}

/// Proves: each step runs at its own time, and a saga that has ended long ago can still be read.
#[tokio::test(flavor = "multi_thread")]
async fn a_year_passes_from_timer_to_timer() -> anyhow::Result<()> {
    let (_server, orders) = start(&[]).await?;
    orders.start("1").await?;
    let choose = |attempt: &Value| match attempt["visit"] == 12 {
        true => json!({"result": "over"}),
        false => json!({"goto": "bill", "after_millis": 30 * DAY}),
    };
    let times = pass(&orders, 365, choose).await?;
    let days = times.iter().map(|at| (at - times[0]) / DAY);
    ensure!(days.eq((0..=330).step_by(30)), "{times:?}");
    let saga = orders.get("1").await?;
    ensure!(saga["results"]["bill"] == "over", "{saga}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_wait_of_the_clock_begins_again_at_each_jump() -> anyhow::Result<()> {
    let (_server, orders) = start(&[]).await?;
    orders.start("1").await?;
    let worker = async {
        loop {
            let attempt = orders.claim(&[call("bill")], "bill").await?;
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            orders
                .choose(&attempt, json!({"goto": "bill", "after_millis": DAY}))
                .await?;
        }
    };
    let request = json!({"advance_millis": 60 * DAY, "wait_millis": 5000});
    tokio::select! {
        failed = worker => failed,
        moved = orders.0.post("clock", request) => moved.map(drop),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_fires_at_each_of_its_times() -> anyhow::Result<()> {
    let (_server, orders) = start(&[]).await?;
    let now = orders.0.post("clock", json!({})).await?["now_millis"].as_u64();
    let to_noon = DAY + DAY / 2 - now.context("no time")? % DAY;
    orders
        .0
        .post("clock", json!({"advance_millis": to_noon}))
        .await?;
    orders
        .0
        .call(
            Method::PUT,
            "schedules/order/nightly",
            json!({"cron": "0 2 * * *"}),
        )
        .await?;
    let times = pass(&orders, 7, |_| json!({})).await?;
    let hours = times.iter().map(|at| at % DAY * 24 / DAY);
    ensure!(hours.eq([2; 7]), "{times:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_clock_names_the_saga_that_has_no_worker() -> anyhow::Result<()> {
    let (_server, orders) = start(&[]).await?;
    orders.start("1").await?;
    let request = json!({"advance_millis": DAY, "wait_millis": 1});
    let (_, told) = orders.0.call(Method::POST, "clock", request).await?;
    let is_named = told["detail"]
        .to_string()
        .contains("order/1 waits for a worker");
    ensure!(told["reason"] == "step-due" && is_named, "{told}");
    let request = json!({"advance_millis": DAY, "kinds": ["invoice"]});
    orders.0.post("clock", request).await.map(drop)
}

/// Proves: one server after the other commits in the same database, and leaves nothing prepared when its input is closed.
#[tokio::test(flavor = "multi_thread")]
async fn it_commits_in_a_database_and_leaves_no_lock() -> anyhow::Result<()> {
    let database = Postgres::start(&[]).await?;
    database
        .psql("postgres", &["create table t (n int)"])
        .await?;
    let option = format!("--participant=orders={}", database.url("postgres"));
    for committed in ["1", "2"] {
        let (mut server, orders) = start(&[&option, "--participant=cart=kv"]).await?;
        let txns = [draw_txn(), draw_txn()];
        for txn in txns {
            let prepare = prepare_statement("orders", txn, "");
            database
                .psql("postgres", &["begin", "insert into t values (1)", &prepare])
                .await?;
        }
        let add = json!([{"add": {"key": "n", "delta": 1}}]);
        let parts = json!([{"at": "orders", "prepared": true}, {"at": "cart", "operations": add}]);
        orders
            .0
            .post(
                &format!("transactions/{}/commit", txns[0]),
                json!({"parts": parts}),
            )
            .await?;
        ensure!(server.wait().await?.success());
        let left = database
            .psql(
                "postgres",
                &[
                    "select count(*) from pg_prepared_xacts",
                    "select count(*) from t",
                ],
            )
            .await?;
        ensure!(left.lines().eq(["0", committed]), "{left}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_markers_of_other_servers_do_not_expire_by_its_clock() -> anyhow::Result<()> {
    let (_server, orders) = start(&[]).await?;
    let real = orders.0.post("clock", json!({})).await?["now_millis"].as_u64();
    orders
        .0
        .post("clock", json!({"advance_millis": 365 * DAY}))
        .await?;
    orders.start("1").await?;
    let attempt = orders
        .claim(&[json!({"name": "book", "kind": "local"})], "book")
        .await?;
    let expired = attempt["local"]["expired_before_millis"].as_u64();
    ensure!(expired.is_some() && expired < real, "{attempt}");
    Ok(())
}
