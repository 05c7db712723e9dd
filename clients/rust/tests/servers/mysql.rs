//! What only MariaDB and MySQL have.

use anyhow::Result;
use sqlx::{AssertSqlSafe, Executor as _, MySqlPool};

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
