//! What an operator settles at one participant cannot differ from the other parts in silence.

use anyhow::ensure;
use reqwest::StatusCode;
use triumvir_client::{State, TxnId, draw_txn, prepared};
use triumvir_tests::{Setup, Shop, wait};
use triumvir_wire::versions::feature_level_max;

use super::{Browser, concerns, findings};

/// No work is rolled back by itself while a test runs.
async fn open() -> anyhow::Result<Shop> {
    let setup = Setup::new().participants_with(&["--orphan-after", "1h"]);
    let mut shop = Shop::open_with(setup).await?;
    shop.system.wait_level(feature_level_max()).await?;
    Ok(shop)
}

/// Prepares work in `stock` under a mistyped name, which leaves it to an operator.
async fn mistype(shop: &mut Shop, txn: TxnId) -> anyhow::Result<()> {
    let work = format!(
        "begin; insert into taken values ('{txn}', 1); prepare transaction 'triumvir/stok/{txn}'"
    );
    shop.server.psql("stock", &["set role app", &work]).await?;
    shop.wait_listed("stock", "under a wrong name").await
}

/// Proves: neither the console nor the command commits one part while the others will be rolled back. If that is forced,
/// a finding appears, and the transaction's page does not call it unapplied, even after the acknowledgement.
#[tokio::test(flavor = "multi_thread")]
async fn one_part_is_not_committed_without_the_others() -> anyhow::Result<()> {
    let mut shop = open().await?;
    let (browser, txn) = (Browser::open(&shop.system).await?, draw_txn());
    shop.prepare("orders", txn, 1).await?;
    mistype(&mut shop, txn).await?;
    let settle = format!("settle/stock/{txn}");
    let answer = browser.client.post(format!("{}{settle}", browser.url));
    let answer = answer.form(&[("ends", "committed"), ("because", "a test")]);
    let answer = answer.send().await?;
    ensure!(answer.status() == StatusCode::CONFLICT, "{answer:?}");
    let page = answer.text().await?;
    ensure!(page.contains("will be rolled back"), "{page}");
    ensure!(!page.contains("value=\"committed\""), "{page}");
    let refused = shop.system.settle("stock", txn, "committed").await?;
    refused.expect_error(5, "TV0048", Some("not-applied"))?;

    let id = txn.to_string();
    let force = ["--as=committed", "--because=a test", "--force"];
    let force = [&["participant", "settle", "stock", &id], &force[..]].concat();
    shop.system.run_ok(&force).await?;
    shop.wait_nothing_prepared().await?;
    ensure!(shop.attempts(txn).await? == ["", "1"]);
    shop.system.wait_finding("heuristic-outcome").await?;
    let acknowledge = ["participant", "acknowledge", "stock", "--because=seen"];
    shop.system.run_ok(&acknowledge).await?;
    let (path, words) = (format!("transaction/{txn}"), ["stock did not follow"]);
    let page = browser.read_with(&mut shop.system.cluster, &path, &words);
    let page = page.await?;
    ensure!(
        !page.contains("Nothing of it") && !page.contains("begins a new transaction"),
        "{page}"
    );
    Ok(())
}

/// Proves: one part is not rolled back if the others are committed, and no commit follows the rollback of one part.
#[tokio::test(flavor = "multi_thread")]
async fn one_part_is_not_rolled_back_without_the_others() -> anyhow::Result<()> {
    let mut shop = open().await?;
    for (commits_first, attempts) in [(true, ["1", "1"]), (false, ["", ""])] {
        let txn = draw_txn();
        shop.prepare("orders", txn, 1).await?;
        let order = shop.client().transaction().id(txn).at("orders", prepared());
        if commits_first {
            order.commit().await?;
            mistype(&mut shop, txn).await?;
            let refused = shop.system.settle("stock", txn, "aborted").await?;
            refused.expect_error(5, "TV0048", Some("not-applied"))?;
            shop.system.settle("stock", txn, "committed").await?;
        } else {
            mistype(&mut shop, txn).await?;
            shop.system.settle("stock", txn, "aborted").await?;
            ensure!(order.commit().await.is_err());
        }
        shop.wait_nothing_prepared().await?;
        ensure!(shop.attempts(txn).await? == attempts);
        shop.system.wait_none_listed("stock").await?;
    }
    let status = concerns::wait_status(&shop.system, |_| true).await?;
    ensure!(!findings::has(&status, "heuristic-outcome"), "{status}");
    Ok(())
}

/// Proves: a choice that the cluster cannot check, because it has forgotten the outcome, raises a finding.
#[tokio::test(flavor = "multi_thread")]
async fn a_choice_without_an_outcome_is_a_finding() -> anyhow::Result<()> {
    let mut shop = open().await?;
    let browser = Browser::open(&shop.system).await?;
    let week = (7 * 24 * 60 * 60 * 1000) << 80;
    let txn = TxnId::from_u128(draw_txn().as_u128() - week);
    wait("the cluster to forget old ids", async || {
        let state = shop.client().outcome(txn).await?.state;
        Ok((state == State::Expired).then_some(()).ok_or(state))
    })
    .await?;
    mistype(&mut shop, txn).await?;
    let settled = shop.system.settle("stock", txn, "committed").await?;
    ensure!(settled.status == Some(0), "{settled:?}");
    shop.system.wait_finding("heuristic-outcome").await?;
    let (path, words) = (format!("transaction/{txn}"), ["stock may differ"]);
    browser.wait(&mut shop.system.cluster, &path, &words).await
}
