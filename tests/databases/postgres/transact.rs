//! `Client::transact` repeats the whole work while the cause of an abort is temporary.

use anyhow::ensure;
use triumvir_client::{CommitError, TransactError, prepared};
use triumvir_tests::{PARTICIPANTS, Setup, Shop};

/// Proves: after an abort with a temporary cause, the work is repeated under a new id and
/// committed. Nothing of the first attempt is left. The call can run in its own task.
#[tokio::test(flavor = "multi_thread")]
async fn transact_retries_until_it_commits() -> anyhow::Result<()> {
    let shop = Shop::open_with(
        Setup::new()
            .either_form()
            .participants_with(&["--orphan-after", "1h"]),
    )
    .await?;
    let (client, app) = (shop.client().clone(), shop.worker());
    let task = tokio::spawn(async move {
        let [orders, stock] = PARTICIPANTS;
        let (app, operator) = (&app, &client.clone());
        let committed = client.transact(|attempt| async move {
            let (txn, number) = (attempt.txn(), attempt.number());
            for participant in [orders, stock] {
                app.prepare(participant, txn, number).await?;
                attempt.at(participant, prepared());
            }
            if number == 1 {
                operator.decide(txn).await?;
            }
            anyhow::Ok(())
        });
        committed.await
    });
    let committed = task.await??;
    ensure!(committed.attempts == 2, "{committed:?}");
    let found = shop.attempts(committed.txn).await?;
    ensure!(found == ["2", "2"], "{found:?}");
    let orders = shop
        .server
        .psql("orders", &["select count(*) from orders"])
        .await?;
    ensure!(orders == "1", "{orders} orders");
    Ok(())
}

/// Proves: if the work itself fails, everything it had prepared is rolled back at once, and its
/// error is returned.
#[tokio::test(flavor = "multi_thread")]
async fn failed_work_is_rolled_back() -> anyhow::Result<()> {
    let setup = Setup::new()
        .either_form()
        .participants_with(&["--orphan-after", "1h"]);
    let mut shop = Shop::open_with(setup).await?;
    let app = &shop.worker();
    let failed = shop.client().transact(|attempt| async move {
        attempt.at("stock", prepared());
        app.prepare("stock", attempt.txn(), 1).await?;
        anyhow::bail!("out of paper")
    });
    match failed.await {
        Err(TransactError::Work(error)) => ensure!(error.to_string() == "out of paper"),
        other => anyhow::bail!("{other:?}"),
    }
    shop.wait_nothing_prepared().await?;
    let refused = shop.client().transact(|attempt| async move {
        attempt.at("nobody", prepared());
        anyhow::Ok(())
    });
    let refused = refused.await;
    let expected = matches!(refused, Err(TransactError::Commit(CommitError::Refused(_))));
    ensure!(expected, "{refused:?}");
    Ok(())
}
