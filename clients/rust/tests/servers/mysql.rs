//! What only MariaDB and MySQL have. The tests of local steps also run on Galera, and with a binary log.

use anyhow::Result;
use sqlx::{AssertSqlSafe, Executor as _, MySqlPool};
use triumvir::SagaState;

use crate::libraries::Library as _;
use crate::local::{count_markers, run};
use crate::shop::{Shop, assert_mistake};

#[tokio::test]
async fn a_savepoint_does_not_absorb_the_unread_error_of_an_earlier_statement() -> Result<()> {
    let shop = Shop::<MySqlPool>::open().await?;
    let ended = shop.triumvir.transact(async |mut tx| {
        shop.add(&tx, 1).await?;
        let fails_later = AssertSqlSafe(format!("select 1; {}", shop.addition(5000)));
        tx.at(&shop.stock)
            .await?
            .fetch_optional(fails_later)
            .await?;
        let _ = tx.savepoint(async |tx| shop.add(&tx, 10).await).await;
        Ok(())
    });
    assert_mistake(ended.await, "a statement has failed");
    assert_eq!(shop.counters().await?, [0, 0]);
    Ok(())
}

/// Proves: the crate or the server refuses a statement that would end the transaction. Without XA, one that is hidden from the
/// crate makes the saga stuck.
#[tokio::test]
async fn a_local_step_that_ends_its_transaction_gets_no_marker() -> Result<()> {
    let (server, shop) = Shop::<MySqlPool>::for_local_steps().await?;
    let no_xa = "select 1 from dual where 0 /*M! or @@wsrep_on or @@log_bin */";
    let lacks_xa = shop.auditors[1].fetch_optional(no_xa).await?.is_some();
    let saga = shop
        .triumvir
        .saga::<String>(&shop.table)
        .local("add", &shop.stock, async |tx, step| {
            for sql in [&shop.addition(1), &step.input, &shop.addition(10)] {
                MySqlPool::send(&tx, &shop.stock, sql).await?;
            }
            Ok(())
        })
        .with(|step| step.attempts(1));
    let check = format!("check table {}", shop.table);
    let seen = ["ROLLBACK", "COMMIT", "BEGIN", "select 1; COMMIT", &check];
    let hidden = [
        "execute immediate 'rollback'",
        "execute immediate 'commit'",
        "execute immediate 'commit'; select nothing",
    ];
    let inputs = [&seen[..], &hidden].concat();
    run(&server, &saga, &inputs).await?;
    for (key, input) in inputs.iter().enumerate() {
        let saga = shop.saga(&key.to_string()).await?;
        assert_eq!(
            saga.stuck.contains("has sent COMMIT"),
            lacks_xa && hidden.contains(input),
            "{saga:?}"
        );
    }
    assert_eq!(shop.counters().await?, [0, if lacks_xa { 2 } else { 0 }]);
    assert_eq!(count_markers(&shop, "not refused").await?, 0);
    Ok(())
}

/// The name keeps this test away from Galera, which has no XA.
#[tokio::test]
async fn no_local_step_has_the_xa_id_of_its_attempt() -> Result<()> {
    let (server, shop) = Shop::<MySqlPool>::for_local_steps().await?;
    let saga = shop
        .triumvir
        .saga::<String>(&shop.table)
        .local("add", &shop.stock, async |tx, step| {
            assert_eq!(tx.id(), step.txn());
            // The server refuses to start an id that is in use.
            let xid = format!("'{}','stock',1414943281", step.txn());
            let probe = format!("XA START {xid}; XA END {xid}; XA ROLLBACK {xid}");
            shop.auditors[1].send_alone(&probe).await?;
            MySqlPool::send(&tx, &shop.stock, &shop.addition(1)).await
        })
        .with(|step| step.attempts(1));
    run(&server, &saga, &[""]).await?;
    let ended = shop.saga("0").await?;
    assert_eq!(ended.state(), SagaState::Done, "{ended:?}");
    assert_eq!(shop.counters().await?, [0, 1]);
    Ok(())
}

#[tokio::test]
async fn a_local_step_is_retried_after_a_deadlock() -> Result<()> {
    let (server, shop) = Shop::<MySqlPool>::for_local_steps().await?;
    let other = format!("{}_other", shop.table);
    let create = format!("create table {other} (id int primary key)");
    shop.auditors[1].send_alone(&create).await?;
    let rows = Vec::from_iter((0..50).map(|id| format!("({id})")));
    let insert = format!("insert into {other} values {}", rows.join(", "));
    let saga =
        shop.triumvir
            .saga::<String>(&shop.table)
            .local("add", &shop.stock, async |tx, step| {
                MySqlPool::send(&tx, &shop.stock, &shop.addition(1)).await?;
                if tx.attempt() > 1 {
                    return Ok(());
                }
                // The rival has written more, so the step is the victim.
                let mut rival = shop.auditors[1].begin().await?;
                rival.execute(AssertSqlSafe(&*insert)).await?;
                let wait = rival.execute(AssertSqlSafe(shop.addition(100)));
                let (own, _) = tokio::join!(MySqlPool::send(&tx, &shop.stock, &insert), wait);
                rival.rollback().await?;
                match &*step.input {
                    "returns" => own,
                    _ => MySqlPool::send(&tx, &shop.stock, &shop.addition(10)).await,
                }
            });
    run(&server, &saga, &["returns", "goes on"]).await?;
    assert!(shop.saga("0").await?.failed[0].error.contains("Deadlock"));
    assert_eq!(shop.saga("1").await?.state(), SagaState::Done);
    assert_eq!(shop.counters().await?, [0, 2]);
    Ok(())
}
