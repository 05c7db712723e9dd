//! The table `triumvir_commit`.

use anyhow::Result;
use triumvir::Database;

use super::{eventually, key_of_age};
use crate::libraries::{Library, is_mysql, url};
use crate::logs;
use crate::shop::Shop;

pub(crate) async fn one_phase_falls_back_without_the_table_and_warns<L: Library>() -> Result<()> {
    logs::record();
    let mut shop = Shop::<L>::online().await?;
    // This creates the table, to which the other user lacks rights.
    shop.triumvir
        .transact(async |tx| shop.take(&tx).await)
        .await?;
    let user = if is_mysql() { "//shop@" } else { "//narrow@" };
    if !is_mysql() {
        let grant = format!("grant select, update on {} to narrow", shop.table);
        shop.auditors[1].send_alone(&grant).await?;
    }
    let pool = L::open(&url("stock").replace("//app@", user), 1).await?;
    shop.stock = Database::new("stock", pool);
    for _ in 0..2 {
        let ended = shop
            .triumvir
            .transact(async |tx| shop.take(&tx).await.map(|()| tx));
        shop.check_cluster(ended.await?).await?;
    }
    let warnings = logs::lines_with("triumvir_commit (id");
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert_eq!(shop.counters().await?, [0, 3]);
    Ok(())
}

pub(crate) async fn one_phase_deletes_only_old_rows<L: Library>() -> Result<()> {
    let (shop, old, young) = (
        Shop::<L>::offline().await?,
        key_of_age(95)?,
        key_of_age(85)?,
    );
    shop.triumvir
        .transact(async |tx| shop.take(&tx).await)
        .await?;
    let rows = format!("insert into triumvir_commit values ('{old}', false), ('{young}', false)");
    shop.auditors[1].send_alone(&rows).await?;
    let first_use = async || {
        let stock = Database::new("stock", shop.pools[1].clone());
        let read = shop
            .triumvir
            .transact(async |tx| L::send(&tx, &stock, "select 1").await);
        read.await?;
        Ok(shop.row(old).await?.is_none())
    };
    eventually(first_use).await?;
    assert!(shop.row(young).await?.is_some());
    Ok(())
}
