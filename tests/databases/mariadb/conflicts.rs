//! Refusals that pass: the same work can succeed in a new transaction.

use anyhow::ensure;
use triumvir_client::{AbortCause, CommitError, draw_txn, sql};
use triumvir_tests::{Setup, is_hosted, vote_no, wait};

use super::depot::{Depot, wait_sql};

/// Runs `last` in a transaction after somebody else has run `meanwhile`.
async fn disturbed(depot: &mut Depot, meanwhile: &str, last: &str) -> anyhow::Result<AbortCause> {
    let Depot { system, server } = depot;
    let transaction = system.client.transaction();
    let transaction = transaction
        .at("stock", sql("select n from stock"))
        .at("stock", sql("select get_lock('gate', 100)"))
        .at("stock", sql(last));
    // Holds the lock until its connection is ended. The adapter may still have it from the last call.
    let holder = server.sql("do get_lock('gate', 100), sleep(3600)");
    let work = async {
        let held = "select count(*) from information_schema.processlist \
             where id = is_used_lock('gate') and info like 'do get_lock%'";
        wait_sql(system, server, held, "1").await?;
        let asked = tokio::spawn(transaction.commit());
        let waits = "select count(*) from information_schema.processlist where state = 'User lock'";
        wait_sql(system, server, waits, "1").await?;
        server.sql(meanwhile).await?;
        let holder = server.sql("select is_used_lock('gate')").await?;
        server.sql(&format!("kill {holder}")).await?;
        vote_no(asked.await?)
    };
    tokio::join!(holder, work).1
}

/// Proves: conflicts that pass are reported as such.
#[tokio::test(flavor = "multi_thread")]
async fn conflicts_that_pass_are_retryable() -> anyhow::Result<()> {
    // A statement waits at the gate while several programs run.
    let setup = Setup::new()
        .either_form()
        .database_goes_down()
        .adapters_with("--call-timeout", "2m");
    let mut depot = Depot::open_with(setup).await?;
    let changed = "alter table stock.taken add column note int, algorithm = copy";
    let mut conflicts = vec![("1412", changed, "select * from taken")];
    // MariaDB 10.5 does not have it, and it is the default in later versions.
    let isolates = "show variables like 'innodb_snapshot_isolation'";
    if !depot.server.sql(isolates).await?.is_empty() {
        let snapshots = "set global innodb_snapshot_isolation = on";
        depot.server.sql(snapshots).await?;
        let change = "update stock.stock set n = n + 1";
        conflicts.push(("1020", change, "update stock set n = n - 1"));
    }
    for (number, meanwhile, last) in conflicts {
        let cause = disturbed(&mut depot, meanwhile, last).await?;
        let text = format!("{cause:?}");
        ensure!(text.contains(number) && cause.is_retryable(), "{text}");
    }
    depot.server.sql("set global read_only = on").await?;
    if is_hosted() {
        // The journal cannot be written either, so the cluster refuses for the adapter.
        depot.system.wait_away("stock").await?;
        depot.system.wait_trouble("stock", "read-only").await?;
        let take = sql("update stock set n = n - 1");
        let refused = depot
            .system
            .client
            .transaction()
            .at("stock", take)
            .commit()
            .await;
        let is_right = matches!(&refused, Err(CommitError::Refused(why)) if why.is_retryable());
        ensure!(is_right, "{refused:?}");
        return Ok(());
    }
    let cause = vote_no(depot.order(draw_txn()).commit().await)?;
    let text = format!("{cause:?}");
    ensure!(text.contains("1290") && cause.is_retryable(), "{text}");
    Ok(())
}

/// Proves: a full disk, a full table and a missing right are not blamed on the caller's data, and a finding names them.
/// The first two are transient. A trigger stands in for the causes.
#[tokio::test(flavor = "multi_thread")]
async fn the_database_is_blamed_for_its_own_errors() -> anyhow::Result<()> {
    let depot = Depot::open_with(Setup::new().either_form()).await?;
    for (number, word) in [
        (1142, "sql-42501"),
        (1021, "sql-53100"),
        (1114, "sql-53100"),
    ] {
        let fault = format!(
            "use stock; drop trigger if exists fault; create trigger fault before insert on taken for each row \
             signal sqlstate 'HY000' set mysql_errno = {number}"
        );
        depot.server.sql(&fault).await?;
        let refused = vote_no(depot.order(draw_txn()).commit().await)?;
        let is_right = refused.word() == word && refused.is_retryable() == (number != 1142);
        ensure!(is_right, "{number}: {refused:?}");
    }
    wait("the finding", async || {
        vote_no(depot.order(draw_txn()).commit().await)?;
        let status = depot.system.run(&["cluster", "status"]).await?.stdout;
        Ok(status
            .contains("a table is full")
            .then_some(())
            .ok_or(status))
    })
    .await
}
