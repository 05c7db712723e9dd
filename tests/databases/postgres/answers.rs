//! Answers are true from where the application stands, also if it confuses its ids or its participants.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use triumvir_client::TxnId;
use triumvir_testkit::Cluster;
use triumvir_tests::{FIRST, PARTICIPANTS, Setup, Shop, gid};

/// Sends a request to the HTTP interface. Returns the status and the body.
async fn post(shop: &Shop, path: &str, body: &Value) -> anyhow::Result<(u16, Value)> {
    let address = shop.system.cluster.slot(&FIRST)?.http_address();
    let request =
        triumvir_tests::http::client().post(format!("http://{address}/v1/transactions{path}"));
    let request = request.header("content-type", "application/json");
    let answer = request.body(body.to_string()).send().await?;
    let status = answer.status().as_u16();
    Ok((status, serde_json::from_str(&answer.text().await?)?))
}

/// Draws an id for work at both databases.
async fn draw(shop: &Shop) -> anyhow::Result<TxnId> {
    let (_, drawn) = post(shop, "", &json!({ "participants": PARTICIPANTS })).await?;
    let id = drawn["id"].as_str().context("no id")?.replace('-', "");
    Ok(TxnId::from_u128(u128::from_str_radix(&id, 16)?))
}

/// Asks to commit what is prepared at `participants`.
async fn commit(shop: &Shop, txn: TxnId, participants: &[&str]) -> anyhow::Result<(u16, Value)> {
    let part = |at: &&str| json!({ "at": at, "prepared": true });
    let parts: Vec<_> = participants.iter().map(part).collect();
    post(shop, &format!("/{txn}/commit"), &json!({ "parts": parts })).await
}

async fn open() -> anyhow::Result<Shop> {
    let setup = Setup::clear_text()
        .either_form()
        .participants_with(&["--orphan-after", "1h"]);
    Shop::open_with(setup).await
}

/// Proves: an application that uses an id for a second order hears that this order is not committed, and its rows are
/// free. A repetition of the first request is answered as before.
#[tokio::test(flavor = "multi_thread")]
async fn a_second_order_under_the_same_id_is_not_called_committed() -> anyhow::Result<()> {
    let mut shop = open().await?;
    let txn = draw(&shop).await?;
    shop.prepare_both(txn).await?;
    for _ in 0..2 {
        let (status, answer) = commit(&shop, txn, &PARTICIPANTS).await?;
        ensure!(status == 200, "{answer}");
    }
    for participant in PARTICIPANTS {
        shop.prepare(participant, txn, 2).await?;
    }
    for _ in 0..2 {
        let (status, answer) = commit(&shop, txn, &PARTICIPANTS).await?;
        let detail = answer["detail"].as_str().unwrap_or_default();
        ensure!(status == 500 && answer["code"] == "TV0047", "{answer}");
        ensure!(
            detail.contains("each transaction needs a new id"),
            "{answer}"
        );
    }
    shop.wait_nothing_prepared().await?;
    shop.check(txn, true).await
}

/// Proves: a commit request that forgets a participant with prepared work is refused before anything happens, also
/// under an id that the application has made itself. If nothing is prepared there, it commits.
#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_forgets_prepared_work_is_refused() -> anyhow::Result<()> {
    let mut shop = open().await?;
    let [orders, stock] = PARTICIPANTS;
    for txn in [draw(&shop).await?, triumvir_client::draw_txn()] {
        shop.prepare_both(txn).await?;
        let (status, answer) = commit(&shop, txn, &[orders]).await?;
        let detail = answer["detail"].as_str().unwrap_or_default();
        ensure!(
            status == 422 && answer["code"] == "TV0058" && detail.contains(&gid(stock, txn)),
            "{answer}"
        );
        shop.wait_prepared(&[gid(orders, txn), gid(stock, txn)])
            .await?;
        let (status, answer) = commit(&shop, txn, &PARTICIPANTS).await?;
        ensure!(status == 200, "{answer}");
        shop.check(txn, true).await?;
    }

    let single = draw(&shop).await?;
    shop.prepare(orders, single, 1).await?;
    let (status, answer) = commit(&shop, single, &[orders]).await?;
    ensure!(status == 200, "{answer}");
    Ok(())
}

/// Proves: whoever uses an id that the cluster has forgotten learns what is still prepared under it.
#[tokio::test(flavor = "multi_thread")]
async fn work_under_a_forgotten_id_is_named() -> anyhow::Result<()> {
    let mut shop = open().await?;
    let probe = async |cluster: &mut Cluster| {
        let status = cluster
            .status(&FIRST)
            .await
            .map_err(|error| error.to_string())?;
        let moved = status.horizon.iter().any(|byte| *byte > 0);
        moved.then_some(()).ok_or_else(|| "not yet".to_owned())
    };
    let waited_for = "the cluster to forget old ids";
    shop.system.cluster.wait_until(waited_for, probe).await?;
    let week = (7 * 24 * 60 * 60 * 1000) << 80;
    let txn = TxnId::from_u128(triumvir_client::draw_txn().as_u128() - week);
    let [orders, _] = PARTICIPANTS;
    shop.prepare(orders, txn, 1).await?;
    let abort = json!({ "participants": [orders] });
    for answer in [
        commit(&shop, txn, &[orders]).await?,
        post(&shop, &format!("/{txn}/abort"), &abort).await?,
    ] {
        let detail = answer.1["detail"].as_str().unwrap_or_default();
        let named = detail.contains(&gid(orders, txn)) && detail.contains("participant settle");
        ensure!(answer.0 == 410 && named, "{answer:?}");
    }
    Ok(())
}

/// Proves: while a database cannot be reached, ids and transactions that name it are refused at once, and others commit.
/// The status of the cluster says why.
#[tokio::test(flavor = "multi_thread")]
async fn transactions_over_a_database_that_is_down_are_refused_at_once() -> anyhow::Result<()> {
    let stock_server = Shop::server(&[]).await?;
    let server = Shop::server(&[]).await?;
    let [orders, stock] = PARTICIPANTS;
    let setup = Setup::clear_text()
        .either_form()
        .databases(Shop::urls(&server));
    let setup = setup.database(stock, Shop::urls(&stock_server)[1].1.clone());
    let setup = setup.replicas_with(&["--away-after", "3s"]);
    let system = triumvir_tests::System::start_with(setup).await?;
    let mut shop = Shop { system, server };
    drop(stock_server);
    // Each replica finds this out by itself, and any of them may lead.
    shop.system.wait_away(stock).await?;
    let (status, answer) = post(&shop, "", &json!({ "participants": PARTICIPANTS })).await?;
    ensure!(status == 503 && answer["code"] == "TV0057", "{answer}");
    let (status, answer) = post(&shop, "", &json!({ "participants": [orders] })).await?;
    ensure!(status == 200, "{answer}");
    shop.client().check_participants(&[orders]).await?;
    let checked = shop.client().check_participants(&PARTICIPANTS).await;
    ensure!(checked.is_err_and(|failure| failure.detail.contains(stock)));
    let txn = triumvir_client::draw_txn();
    let (status, answer) = commit(&shop, txn, &PARTICIPANTS).await?;
    let detail = answer["detail"].as_str().unwrap_or_default();
    ensure!(status == 503 && answer["code"] == "TV0057", "{answer}");
    ensure!(
        answer["retry"] == "same-request" && detail.contains(stock),
        "{answer}"
    );
    shop.prepare(orders, txn, 1).await?;
    let (status, answer) = commit(&shop, txn, &[orders]).await?;
    ensure!(status == 200, "{answer}");
    Ok(())
}
