//! Signals for sagas that have ended.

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
