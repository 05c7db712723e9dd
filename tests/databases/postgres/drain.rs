//! A database server is drained for maintenance.

use anyhow::ensure;
use triumvir_client::{CommitError, draw_txn};
use triumvir_tests::{PARTICIPANTS, Setup, Shop, wait};

/// The server's new limit.
const FEWER: usize = 4;

/// Proves: prepared transactions for which no commit request has come, and new ones, do not keep a database from
/// being drained. Its server then starts with a lower `max_prepared_transactions`. The participants stay drained
/// until they are resumed, also after a restart.
#[tokio::test(flavor = "multi_thread")]
async fn a_drained_server_restarts_with_fewer_prepared_transactions() -> anyhow::Result<()> {
    let setup = Setup::new()
        .either_form()
        .participants_with(&["--orphan-after", "1h"]);
    let mut shop = Shop::open_with(setup).await?;
    // Without the drain, the server would not start: more transactions are prepared than it allows.
    for _ in 0..=FEWER {
        shop.prepare("orders", draw_txn(), 1).await?;
    }
    let app = shop.worker();
    let client = shop.client().clone();
    // An application that continues all the time. It needs at most two prepared transactions.
    let application = tokio::spawn(async move {
        let mut refused = 0;
        while refused < 3 {
            let txn = draw_txn();
            for participant in PARTICIPANTS {
                app.prepare(participant, txn, 1).await?;
            }
            let transaction = client.transaction().id(txn);
            let transaction = transaction.at("orders", triumvir_client::prepared());
            let transaction = transaction.at("stock", triumvir_client::prepared());
            match transaction.commit().await {
                Ok(_) => {}
                Err(CommitError::Aborted { cause, .. }) if cause.word() == "drained" => {
                    ensure!(cause.to_string().contains("participant resume"), "{cause}");
                    refused += 1;
                }
                // A drained adapter waits only a second for the commit request.
                Err(CommitError::Aborted { cause, .. }) if cause.word() == "decided" => {}
                Err(error) => return Err(error.into()),
            }
        }
        anyhow::Ok(())
    });
    for participant in PARTICIPANTS {
        run(&shop, &["participant", "drain", participant]).await?;
    }
    application.await??;
    shop.server
        .configure(&[("max_prepared_transactions", &FEWER.to_string())])?;
    shop.server.stop().await?;
    shop.server.restart().await?;
    shop.system.kill_adapters(&["orders"]).await?;
    shop.system.restart_missing().await?;

    wait_shown_drained(&shop).await?;
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    let refused = shop.commit(txn).await;
    ensure!(
        refused.as_ref().is_err_and(CommitError::is_retryable),
        "{refused:?}"
    );
    for participant in PARTICIPANTS {
        run(&shop, &["participant", "resume", participant]).await?;
    }
    let next = loop {
        let next = draw_txn();
        shop.prepare_both(next).await?;
        match shop.commit(next).await {
            Ok(_) => break next,
            // An adapter may not be connected to the restarted server yet.
            Err(error) => ensure!(error.is_retryable(), "{error}"),
        }
    };
    shop.wait_nothing_prepared().await?;
    shop.check(txn, false).await?;
    shop.check(next, true).await
}

/// A participant says that it is drained only after it has connected.
async fn wait_shown_drained(shop: &Shop) -> anyhow::Result<()> {
    wait("both participants to be shown as drained", async || {
        let status = shop.system.run(&["cluster", "status"]).await?;
        if status.status != Some(0) {
            return Ok(Err(status));
        }
        let shown: serde_json::Value = serde_json::from_str(&status.stdout)?;
        let known = shown["participants"].as_array().into_iter().flatten();
        let drained = known.filter(|known| known["drained"] == true).count();
        Ok((drained == PARTICIPANTS.len()).then_some(()).ok_or(status))
    })
    .await
}

/// Runs a command that must succeed.
async fn run(shop: &Shop, arguments: &[&str]) -> anyhow::Result<()> {
    let output = shop.system.run(arguments).await?;
    ensure!(output.status == Some(0), "{output:?}");
    Ok(())
}
