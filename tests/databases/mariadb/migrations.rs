//! Online schema changes beside prepared work. Such a tool creates triggers, and then copies the committed rows.

use anyhow::ensure;
use triumvir_client::{Branch, draw_txn};
use triumvir_testkit::is_mysql;
use triumvir_tests::{Setup, orders, vote_no, wait};

use super::application::{order, prepare};
use super::depot::{Depot, USER, session};

const TRIGGER: &str =
    "create trigger stock.mirror after insert on stock.taken for each row set @copied = 1";

/// Waits until the session that has prepared the only branch has ended, and its locks with it.
async fn wait_detached(depot: &mut Depot) -> anyhow::Result<()> {
    let owners = "set transaction isolation level read uncommitted; select count(*) from information_schema.processlist p \
         join stock.triumvir_branch b on abs(b.connection) = p.id";
    depot.wait_sql(owners, "0").await
}

/// Proves: after the vote, a trigger is created only when the transaction has ended, whoever has prepared its work.
#[tokio::test(flavor = "multi_thread")]
async fn a_trigger_waits_for_work_that_has_voted() -> anyhow::Result<()> {
    for is_sql in [false, true] {
        let mut depot = Depot::open_with(Setup::no_timeouts().either_form()).await?;
        let txn = draw_txn();
        depot.system.freeze(&orders()).await?;
        let asked = match is_sql {
            true => depot.begin(txn),
            false => {
                drop(prepare(&depot, USER, txn, Branch::mysql("stock", txn)).await?);
                tokio::spawn(order(&depot, txn).commit())
            }
        };
        depot.system.wait_branch(txn, "stock", "yes").await?;
        wait_detached(&mut depot).await?;
        let impatient = format!("set lock_wait_timeout = 1; {TRIGGER}");
        let created = depot.server.sql(&impatient).await;
        ensure!(format!("{created:?}").contains("1205"), "{created:?}");
        depot.system.cluster.resume(&orders())?;
        asked.await??;
        depot.server.sql(TRIGGER).await?;
        depot.check(txn, true).await?;
    }
    Ok(())
}

/// Proves: a trigger that is created between the end of the application's session and the vote aborts the transaction,
/// and a retry commits.
#[tokio::test(flavor = "multi_thread")]
async fn a_trigger_before_the_vote_aborts() -> anyhow::Result<()> {
    if is_mysql() {
        return Ok(()); // There, the trigger waits.
    }
    let mut depot = Depot::open_with(Setup::no_timeouts().either_form()).await?;
    // A first vote shows that the adapter has looked at the server.
    depot.order(draw_txn()).commit().await?;
    let txn = draw_txn();
    drop(prepare(&depot, USER, txn, Branch::mysql("stock", txn)).await?);
    depot.server.sql(TRIGGER).await?;
    let refused = vote_no(order(&depot, txn).commit().await)?;
    ensure!(
        refused.word() == "schema-change" && refused.is_retryable(),
        "{refused:?}"
    );
    depot.wait_nothing_prepared().await?;
    let retry = async || {
        let txn = draw_txn();
        drop(prepare(&depot, USER, txn, Branch::mysql("stock", txn)).await?);
        Ok(order(&depot, txn).commit().await)
    };
    wait("a retry to commit", retry).await.map(drop)
}

/// Proves: prepared work does not hold up a change of another table, and a locked table does not hold up a commit.
#[tokio::test(flavor = "multi_thread")]
async fn other_tables_do_not_wait() -> anyhow::Result<()> {
    let mut depot = Depot::open_with(Setup::no_timeouts().either_form()).await?;
    let mut admin = session(&depot.server.url_as("root", "stock")).await?;
    admin
        .rows("create table other (a int); lock tables other write")
        .await?;
    depot.order(draw_txn()).commit().await?;
    admin.rows("unlock tables").await?;
    let txn = draw_txn();
    depot.system.freeze(&orders()).await?;
    let asked = depot.begin(txn);
    depot.system.wait_branch(txn, "stock", "yes").await?;
    admin.rows("alter table other add b int").await?;
    depot.system.cluster.resume(&orders())?;
    Ok(asked.await?.map(drop)?)
}
