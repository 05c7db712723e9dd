//! Schedules, and the limits over all workers.

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};
use serde_json::json;
use triumvir_client::ListSagasRequest;
use triumvir_tests::{FIRST, Setup, System, wait};

use super::api::{Orders, call};
use super::commands::check;

/// Proves: each time of a schedule starts one saga, also the times at which the cluster had no leader.
#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_leaves_no_time_out() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::clear_text()).await?;
    let commands = [
        ("schedule report/often '* * * *'", 5, "`cron`"),
        ("schedule report/often '0 0 30 2 *'", 5, "no time"),
        (
            "schedule report/often '* * * * *' --zone Berlin",
            5,
            "Europe/Berlin",
        ),
        (
            "schedule report/often '* * * * * *' --zone Asia/Kolkata --input 7",
            0,
            "Asia/Kolkata",
        ),
    ];
    check(&system, &commands).await?;
    let (client, (leader, _)) = (system.client.clone(), system.roles().await?);
    let started = async |count| {
        let probe = async || {
            let sagas = client
                .sagas()
                .list(ListSagasRequest::default())
                .await?
                .sagas;
            Ok(if sagas.len() >= count {
                Ok(sagas)
            } else {
                Err(sagas)
            })
        };
        wait("the sagas of the schedule", probe).await
    };
    let before = started(1).await?.len();
    system.cluster.pause(&leader)?;
    let sagas = started(before + 3).await?;
    system.cluster.resume(&leader)?;
    let second = |name: &str| {
        name.strip_suffix("+05:30")?
            .rsplit(':')
            .next()?
            .parse::<u32>()
            .ok()
    };
    let seconds: Option<Vec<_>> = sagas.iter().map(|saga| second(&saga.name)).collect();
    let seconds = seconds.context("a key has no time")?;
    ensure!(
        seconds.windows(2).all(|pair| (pair[0] + 1) % 60 == pair[1]),
        "{seconds:?}"
    );
    ensure!(client.sagas().describe(&sagas[0].name).await?.input == "7");
    let commands = [
        ("schedules", 0, "report/often"),
        ("unschedule report/often", 0, "no schedules"),
    ];
    check(&system, &commands).await
}

/// Proves: a schedule without a worker leaves room for other sagas, and goes on when one comes.
#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_waits_for_a_worker() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text()).await?;
    let (orders, sagas) = (Orders::at(&system, &FIRST)?, system.client.sagas());
    for key in 0..100 {
        orders.start(&key.to_string()).await?;
    }
    for name in ["order/often", "report/often"] {
        sagas.schedule(name, "* * * * * *", "UTC", 0).await?;
    }
    let count = async |kind: &str| {
        let (kind, limit) = (kind.to_owned(), 1000);
        let request = ListSagasRequest {
            kind,
            limit,
            ..ListSagasRequest::default()
        };
        anyhow::Ok(sagas.list(request).await?.sagas.len())
    };
    let reaches = async |kind, wanted| {
        let probe = async || {
            count(kind)
                .await
                .map(|found| (found >= wanted).then_some(()).ok_or(found))
        };
        wait("the sagas of a schedule", probe).await
    };
    reaches("report", 2).await?;
    ensure!(count("order").await? == 100);
    orders.claim(&[call("a")], "a").await?;
    reaches("order", 101).await
}

/// Proves: several workers together get no more attempts at once, and within a second, than the limits allow.
#[tokio::test(flavor = "multi_thread")]
async fn limits_count_over_all_workers() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text()).await?;
    let orders = Orders::at(&system, &FIRST)?;
    let mut charge = call("charge");
    charge["per_second"] = 3.into();
    let claim = |worker| json!({"worker": worker, "at_once": 2, "steps": [charge]});
    for key in 1..=7 {
        orders.start(&key.to_string()).await?;
    }
    let mut out = vec![
        orders.claim_as(&claim("a"), "charge").await?,
        orders.claim_as(&claim("b"), "charge").await?,
    ];
    ensure!(orders.ask(&claim("c")).await?["id"].is_null());
    for done in 0..5 {
        ensure!(orders.commit(&out[done], json!([])).await? == 200);
        out.push(orders.claim_as(&claim("c"), "charge").await?);
    }
    let times: Vec<_> = out
        .iter()
        .filter_map(|attempt| attempt["now_millis"].as_u64())
        .collect();
    // The cluster's time is read a moment after the limit's own clock.
    ensure!(
        times.len() == 7 && times.windows(4).all(|four| four[3] - four[0] >= 900),
        "{times:?}"
    );
    ensure!(
        out.iter()
            .map(|attempt| attempt["saga"].as_str())
            .collect::<BTreeSet<_>>()
            .len()
            == 7
    );
    Ok(())
}
