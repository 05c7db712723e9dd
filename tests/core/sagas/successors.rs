//! Signals that start their saga, or find that it has ended.

use std::time::{Duration, Instant};

use anyhow::ensure;
use serde_json::{Value, json};
use triumvir_client::{TxnId, draw_txn};
use triumvir_tests::{FIRST, Setup, System};

use super::api::{Orders, add, call, check_counters, id, step};

/// Sends `add` with this number as its value, its id, and the input of the saga that it may start.
async fn send(orders: &Orders, number: u32, txn: Option<TxnId>) -> anyhow::Result<u16> {
    let (id, start) = (number.to_string(), json!({ "input": number }));
    let txn = txn.map(|txn| txn.to_string());
    let signal =
        json!({"name": "add", "value": number, "id": id, "start": start, "transaction": txn});
    orders.post("1/signals", signal).await
}

fn plan() -> [Value; 3] {
    let mail = json!({"name": "mail", "kind": "wait", "signals": ["add"]});
    [call("open"), mail, call("close")]
}

/// Runs the saga that the signal `number` has started, and returns the key of its last call.
async fn finish(orders: &Orders, number: u32) -> anyhow::Result<Value> {
    orders.run(&plan(), "open", json!([])).await?;
    let close = orders.run(&plan(), "close", json!([])).await?;
    ensure!(
        close["input"] == number && close["results"]["mail"]["value"] == number,
        "{close}"
    );
    Ok(close["key"].clone())
}

/// Proves: a new signal starts a successor with keys of its own, and a repeated one does not. After an abort the name is still
/// taken. A saga that is being undone asks for the signal later.
#[tokio::test(flavor = "multi_thread")]
async fn a_signal_starts_a_successor_once() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text()).await?;
    let orders = Orders::at(&system, &FIRST)?;
    let (aborted, committed) = (draw_txn(), draw_txn());
    ensure!(send(&orders, 1, None).await? == 200);
    let first = finish(&orders, 1).await?;
    ensure!(send(&orders, 2, None).await? == 200);
    ensure!(finish(&orders, 2).await? != first);

    ensure!(send(&orders, 3, Some(aborted)).await? == 200);
    system.client.abort(aborted).await?;
    for repeated in [1, 2] {
        ensure!(send(&orders, repeated, None).await? == 200);
    }
    ensure!(orders.put("1", json!({"input": 9})).await?.0 == 409);
    ensure!(orders.get("1").await?["state"] == "done");

    ensure!(send(&orders, 3, Some(committed)).await? == 200);
    ensure!(
        orders
            .0
            .commit(committed, json!({"parts": add(1)}))
            .await?
            .0
            < 300
    );
    orders.run(&plan(), "open", json!([])).await?;
    ensure!(orders.post("1/cancel", json!({})).await? == 200);
    ensure!(send(&orders, 4, None).await? == 429);
    orders.run(&plan(), "undo open", json!([])).await?;
    for number in [1, 4] {
        ensure!(send(&orders, number, None).await? == 200);
    }
    finish(&orders, 4).await.map(drop)
}

/// Proves: signals that come too late for their saga start the next one. A transaction can repeat one signal and send another.
#[tokio::test(flavor = "multi_thread")]
async fn signals_that_are_left_over_start_successors() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text()).await?;
    let (orders, txn) = (Orders::at(&system, &FIRST)?, draw_txn());
    ensure!(send(&orders, 1, None).await? == 200);
    orders.run(&plan(), "open", json!([])).await?;
    for number in [2, 3] {
        ensure!(send(&orders, number, None).await? == 200);
    }
    orders.run(&plan(), "close", json!([])).await?;
    for number in [2, 3] {
        finish(&orders, number).await?;
    }
    for number in [3, 4] {
        ensure!(send(&orders, number, Some(txn)).await? == 200);
    }
    ensure!(orders.0.commit(txn, json!({"parts": add(1)})).await?.0 < 300);
    finish(&orders, 4).await?;
    ensure!(orders.get("1").await?["state"] == "done");
    Ok(())
}

/// Proves: of two transactions that start one saga with a signal, the second waits for the first, and both signals arrive.
/// One whose client has died gives way, also at a successor.
#[tokio::test(flavor = "multi_thread")]
async fn a_start_waits_for_its_rival() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text()).await?;
    let orders = Orders::at(&system, &FIRST)?;
    let [first, second, dead] = [(); 3].map(|()| draw_txn());
    let commit = async |txn| {
        anyhow::Ok(
            orders
                .0
                .commit(txn, json!({"parts": [], "step": {}}))
                .await?
                .0,
        )
    };
    let began = Instant::now();
    ensure!(send(&orders, 1, Some(first)).await? == 200);
    let late = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        anyhow::Ok((commit(first).await?, began.elapsed()))
    };
    let (sent, (status, took)) = tokio::try_join!(send(&orders, 2, Some(second)), late)?;
    // On a slow machine, the first may rightly lose.
    ensure!(
        sent == 200 && (status == 200 || took.as_secs() >= 3),
        "{sent}, {status}"
    );
    ensure!(commit(second).await? == 200);
    let queued = orders.get("1").await?["queued"].as_array().map(Vec::len);
    ensure!(queued == Some(1 + usize::from(status == 200)), "{queued:?}");
    for number in 1 + u32::from(status != 200)..=2 {
        finish(&orders, number).await?;
    }

    ensure!(send(&orders, 3, Some(dead)).await? == 200);
    ensure!(send(&orders, 4, None).await? == 200);
    ensure!(commit(dead).await? == 409);
    finish(&orders, 4).await.map(drop)
}

/// Proves: a transaction does not commit if the saga that it has signalled was undone meanwhile, with parts or without.
#[tokio::test(flavor = "multi_thread")]
async fn a_signal_is_checked_again_by_its_commit() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text()).await?;
    let orders = Orders::at(&system, &FIRST)?;
    orders.start("1").await?;
    let senders = [
        (draw_txn(), json!({"parts": add(1)})),
        (draw_txn(), json!({"parts": [], "step": {}})),
    ];
    for (number, (txn, _)) in (1..).zip(&senders) {
        ensure!(send(&orders, number, Some(*txn)).await? == 200);
    }
    ensure!(orders.post("1/cancel", json!({})).await? == 200);
    for (txn, body) in senders {
        let (status, told) = orders.0.commit(txn, body).await?;
        ensure!(
            status == 409 && told.to_string().contains("signal"),
            "{told}"
        );
    }
    check_counters(&system, 0).await
}

/// Proves: the signal of a plain wait starts no second saga. A step can go on when its signal is refused.
#[tokio::test(flavor = "multi_thread")]
async fn a_refused_signal_leaves_its_step_alone() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text()).await?;
    let orders = Orders::at(&system, &FIRST)?;
    let plan = [step("take"), json!({"name": "add", "kind": "wait"})];
    for key in ["1", "2"] {
        orders.start(key).await?;
    }
    ensure!(orders.post("1/cancel", json!({})).await? == 200);
    let attempt = orders.claim(&plan, "take").await?;
    for txn in [None, Some(id(&attempt)?)] {
        ensure!(send(&orders, 1, txn).await? == 409);
    }
    ensure!(orders.commit(&attempt, add(1)).await? == 200);
    orders.wait_for("2", "state", "waiting").await?;
    check_counters(&system, 1).await
}
