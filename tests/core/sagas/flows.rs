//! Sagas that choose their path, queue signals, have children, or take long.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use reqwest::Method;
use serde_json::{Value, json};
use triumvir_client::{SagaPlan, SagaState, SagaStep, StepError, draw_txn};
use triumvir_tests::{DEADLINE, FIRST, Setup, System};

use super::api::{Orders, add, call, check_counters, id, step};
use super::commands::check;

/// Proves: a loop of transactions is compensated in reverse, each visit with its own result and key, also by another leader.
/// A name that does not exist commits nothing, and an operator can choose in the step's place.
#[tokio::test(flavor = "multi_thread")]
async fn a_loop_is_undone_in_reverse() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::clear_text()).await?;
    let (leader, followers) = system.roles().await?;
    let (orders, plan) = (
        Orders::at(&system, &followers[0])?,
        [step("take"), step("gift"), step("pay")],
    );
    orders.start("1").await?;
    let mut keys = Vec::new();
    for (visit, goto, wanted) in [(1, "take", true), (2, "take", true), (3, "pya", false)] {
        let attempt = orders.claim(&plan, "take").await?;
        let body = json!({"parts": add(1), "step": {"result": visit, "goto": goto}});
        let (status, told) = orders.0.commit(id(&attempt)?, body).await?;
        ensure!(
            attempt["visit"] == visit && (status < 300) == wanted,
            "{attempt}: {told}"
        );
        keys.push(attempt["key"].clone());
    }
    let commands = [
        (
            "show order/1",
            0,
            "no step with the name that was chosen: pya",
        ),
        ("show order/1", 0, "--step take --visit 3 --as done"),
        (
            "skip order/1 --step take --as done --because late",
            5,
            "`visit`",
        ),
        (
            "skip order/1 --step take --visit 3 --as done --result 3 --go-to pay --because seen",
            0,
            "take #3",
        ),
    ];
    check(&system, &commands).await?;
    check_counters(&system, 2).await?;
    orders
        .abort(&orders.claim(&plan, "pay").await?, json!({"refused": "no"}))
        .await?;
    system.cluster.kill(&leader).await?;
    system.wait_leader_among(&followers).await?;
    for (visit, parts) in [(3, json!([])), (2, add(-1)), (1, add(-1))] {
        let attempt = orders.run(&plan, "undo take", parts).await?;
        ensure!(
            attempt["results"]["take"] == visit && attempt["step_key"] == keys[visit - 1],
            "{attempt}"
        );
    }
    ensure!(keys[0] != keys[1]);
    orders.wait_for("1", "state", "undone").await?;
    check_counters(&system, 0).await
}

/// Proves: a signal starts its saga, arrives only with its transaction, and queues once. The children of a step run in
/// parallel, and are undone with their parent, although they have finished. Each of them leaves one history.
#[tokio::test(flavor = "multi_thread")]
async fn signals_queue_and_children_are_undone() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text()).await?;
    let orders = Orders::at(&system, &FIRST)?;
    let mail = json!({"name": "mail", "kind": "wait", "signals": ["add", "stop"]});
    let join = json!({"name": "join", "kind": "wait", "children": true});
    let claim = json!({"history": "archive", "steps": [call("open"), mail, call("read"), join, call("close")]});
    send_signals(&system, &orders).await?;
    orders.run_as(&claim, "open", json!([])).await?;
    let children = json!([{"name": "order/a", "input": 1}, {"name": "order/b"}]);
    for (signal, value, step) in [
        ("add", 1, json!({"goto": "mail"})),
        ("stop", 3, json!({"children": children})),
    ] {
        let attempt = orders.claim_as(&claim, "read").await?;
        ensure!(
            attempt["results"]["mail"] == json!({"signal": signal, "value": value}),
            "{attempt}"
        );
        ensure!(orders.choose(&attempt, step).await?.0 == 200);
    }
    let both = [
        orders.claim_as(&claim, "open").await?,
        orders.claim_as(&claim, "open").await?,
    ];
    for child in both.iter().rev() {
        ensure!(child["parent"] == "order/1");
        orders
            .choose(child, json!({"result": child["saga"], "end": true}))
            .await?;
    }
    let close = orders.claim_as(&claim, "close").await?;
    ensure!(
        close["results"]["join"] == json!(["order/a", "order/b"]),
        "{close}"
    );
    let commands = [
        ("show order/a", 0, "has finished, and waits for its parent"),
        ("cancel order/a", 5, "TV0064"),
        ("show order/1", 0, "order/b"),
    ];
    check(&system, &commands).await?;
    orders
        .abort(&close, json!({"refused": "say \"no\""}))
        .await?;
    for step in [
        "undo open",
        "undo open",
        "undo read",
        "undo read",
        "undo open",
    ] {
        orders.run_as(&claim, step, json!([])).await?;
    }
    check_histories(&system).await
}

async fn send_signals(system: &System, orders: &Orders) -> anyhow::Result<()> {
    let (aborted, committed) = (draw_txn(), draw_txn());
    for (name, value, txn) in [
        ("add", 1, None),
        ("add", 1, None),
        ("add", 2, Some(aborted)),
        ("stop", 3, Some(committed)),
    ] {
        let txn = txn.map(|txn| txn.to_string());
        let signal = json!({"name": name, "value": value, "id": value.to_string(), "start": {}, "transaction": txn});
        ensure!(orders.post("1/signals", signal).await? == 200);
    }
    ensure!(orders.get("1").await?["queued"] == json!([{"name": "add", "value": 1}]));
    system.client.abort(aborted).await?;
    ensure!(
        orders
            .0
            .commit(committed, json!({"parts": add(1)}))
            .await?
            .0
            < 300
    );
    Ok(())
}

async fn check_histories(system: &System) -> anyhow::Result<()> {
    let (archive, mut kept) = (
        SagaPlan::new("archive", [SagaStep::call("keep")]),
        Vec::new(),
    );
    for _ in 0..3 {
        let attempt = system.client.sagas().claim(&archive, DEADLINE).await?;
        kept.push(attempt.context("no history")?.input);
    }
    let own = kept
        .iter()
        .find(|one| one["name"] == "order/1")
        .context("no history")?;
    ensure!(
        own["cause"] == "say \"no\"" && own["timeline"][4]["visit"] == 2,
        "{own}"
    );
    ensure!(kept.iter().all(|one| one["state"] == "undone"), "{kept:?}");
    Ok(())
}

/// Proves: a call with heartbeats outlasts its timeout, and is compensated after a cancel, even if it refuses. Its progress reaches the next attempt.
#[tokio::test(flavor = "multi_thread")]
async fn a_long_call_sends_heartbeats() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text()).await?;
    let (sagas, timeout) = (system.client.sagas(), Duration::from_secs(2));
    let plan = SagaPlan::new("video", [SagaStep::call("encode").undo().timeout(timeout)]);
    sagas.start("video/1", 0).await?;
    let worker = sagas.work(&plan, |step| async move {
        if step.undo {
            return step
                .given_up
                .then_some(Value::Null)
                .ok_or("it was not given up".into());
        }
        if step.progress.is_none() {
            for progress in 1..=5 {
                step.heartbeat(Some(progress.into())).await?;
            }
            return Err(step.later(Duration::from_millis(50), None));
        }
        if step.progress == Some(1.into()) {
            return Err(StepError::Refused("the last progress is lost".to_owned()));
        }
        let began = tokio::time::Instant::now();
        loop {
            // An attempt may be given more time than the first.
            let is_late = began.elapsed() > step.timeout + timeout / 2;
            let beaten = step.heartbeat(Some(is_late.into())).await;
            beaten.map_err(|_| StepError::Refused("it has stopped".to_owned()))?;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
    let operator = async {
        let probe = async || {
            let saga = sagas.describe("video/1").await?;
            Ok((saga.progress.as_deref() == Some("true"))
                .then_some(())
                .ok_or(saga))
        };
        triumvir_tests::wait("a heartbeat after the timeout", probe).await?;
        sagas.cancel("video/1").await?;
        anyhow::Ok(sagas.wait("video/1", DEADLINE).await?)
    };
    let ended = tokio::select! {
        failure = worker => return Err(failure.into()),
        ended = operator => ended?,
    };
    ensure!(
        ended.state() == SagaState::Undone && ended.timeline.len() == 2,
        "{ended:?}"
    );
    Ok(())
}

/// Proves: what makes no sense is refused by name, and leaves the attempt as it was.
#[tokio::test(flavor = "multi_thread")]
async fn bad_choices_are_refused() -> anyhow::Result<()> {
    let system =
        System::start_with(Setup::clear_text().replicas_with(&["--sagas-max", "2"])).await?;
    let orders = Orders::at(&system, &FIRST)?;
    orders.start("1").await?;
    let attempt = orders.claim(&[step("a")], "a").await?;
    let commit = &*format!("transactions/{}/commit", id(&attempt)?);
    let with = |step: Value| json!({"parts": [], "step": step});
    let children =
        |count| Value::from_iter((0..count).map(|key| json!({"name": format!("order/c{key}")})));
    let waits =
        json!([{"name": "a", "kind": "wait"}, {"name": "b", "kind": "wait", "signals": ["a"]}]);
    #[rustfmt::skip]
    let bad = [
        (commit, with(json!({"goto": ""})), 400, "a step's name"),
        (commit, with(json!({"goto": "a", "end": true})), 400, "not both"),
        (commit, with(json!({"end": true, "after_millis": 1})), 400, "sets no time"),
        (commit, with(json!({"at_millis": 1_800_000_000_000_000_u64})), 400, "9999"),
        (commit, with(json!({"children": [{"name": "order"}]})), 400, "KIND/KEY"),
        (commit, with(json!({"children": children(1001)})), 413, "1,000 children"),
        (commit, with(json!({"children": children(4)})), 429, "sagas_max"),
        ("claims/order/heartbeat", json!({"attempt": attempt["id"]}), 409, "only a call"),
        ("claims/order", json!({"steps": waits}), 400, "must list it"),
        ("claims/order", json!({"steps": [{"name": "a", "signals": ["b"]}]}), 400, "only a wait"),
        ("claims/order", json!({"steps": [step("a")], "at_once": 0}), 400, "nonzero"),
        ("sagas/order/1/signals", json!({"name": "b", "start": {}}), 409, "no wait"),
    ];
    for (path, body, wanted, words) in bad {
        let (status, told) = orders.0.call(Method::POST, path, body).await?;
        let says = told["detail"].as_str().is_some_and(|it| it.contains(words));
        ensure!(status == wanted && says, "{words}: {status}: {told}");
    }
    ensure!(
        orders
            .choose(&attempt, json!({"children": children(3)}))
            .await?
            .0
            == 200
    );
    orders.wait_for("1", "state", "done").await.map(drop)
}
