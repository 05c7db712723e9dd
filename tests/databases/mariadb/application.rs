//! Branches that an application prepares on its own connection.

use anyhow::ensure;
use triumvir_client::{Branch, Transaction, TxnId, draw_txn, prepared, put};
use triumvir_mariadb::Console;
use triumvir_testkit::is_mysql;
use triumvir_tests::{Setup, before_commit, stock};

use super::depot::{self, Depot, USER, session};

/// Prepares the stock's part of an order as `user`, with the statements of `branch`. The connection stays open.
pub(crate) async fn prepare(
    depot: &Depot,
    user: &str,
    txn: TxnId,
    branch: Branch,
) -> anyhow::Result<Console> {
    let url = depot.server.url_as(user, "stock");
    let mut connection = session(&url).await?;
    let work = [
        "update stock set n = n - 1".to_owned(),
        format!("insert into taken values ('{txn}', current_date)"),
    ];
    for statement in branch.first.iter().chain(&work).chain(&branch.last) {
        connection.rows(statement).await?;
    }
    Ok(connection)
}

fn only_order(depot: &Depot, txn: TxnId) -> Transaction {
    let transaction = depot.system.client.transaction().id(txn);
    transaction.at("orders", put(txn.to_string(), "one book"))
}

pub(crate) fn order(depot: &Depot, txn: TxnId) -> Transaction {
    only_order(depot, txn).at("stock", prepared())
}

/// Proves: mistakes are refused by name and leave nothing prepared. A connection that stays open is ended if the adapter
/// may do so, and MySQL needs none of that.
#[tokio::test(flavor = "multi_thread")]
async fn careless_applications_commit_all_or_nothing() -> anyhow::Result<()> {
    let mut depot = Depot::open_with(Setup::new().either_form()).await?;
    let txn = draw_txn();
    let nothing = order(&depot, txn).commit().await;
    ensure!(
        format!("{nothing:?}").contains("not-prepared"),
        "{nothing:?}"
    );

    let txn = draw_txn();
    let mut unmarked = Branch::mysql("stock", txn);
    unmarked.last.remove(0);
    drop(prepare(&depot, USER, txn, unmarked).await?);
    let refused = order(&depot, txn).commit().await;
    ensure!(format!("{refused:?}").contains("no-marker"), "{refused:?}");
    depot.wait_nothing_prepared().await?;

    let txn = draw_txn();
    let foreign = prepare(&depot, "root", txn, Branch::mysql("stock", txn)).await?;
    let forgotten = only_order(&depot, txn).commit().await;
    ensure!(
        format!("{forgotten:?}").contains("PreparedElsewhere"),
        "{forgotten:?}"
    );
    if is_mysql() {
        depot.system.client.abort_at(txn, ["stock"]).await?;
    } else {
        let refused = order(&depot, txn).commit().await;
        ensure!(
            format!("{refused:?}").contains("still-connected"),
            "{refused:?}"
        );
    }
    drop(foreign);
    depot.wait_nothing_prepared().await?;
    depot.check(txn, false).await?;

    let txn = draw_txn();
    let mut open = prepare(&depot, USER, txn, Branch::mysql("stock", txn)).await?;
    order(&depot, txn).commit().await?;
    ensure!(open.rows("select 1").await.is_ok() == is_mysql());
    depot.check(txn, true).await
}

/// Proves: work that nobody asks to commit is rolled back. So is work under the id of a transaction that has committed
/// without it.
#[tokio::test(flavor = "multi_thread")]
async fn work_without_a_vote_is_rolled_back() -> anyhow::Result<()> {
    let setup = Setup::new()
        .either_form()
        .adapters_with("--orphan-after", "1s");
    let mut depot = Depot::open_with(setup).await?;
    // What is prepared at the start of the adapter may be left to an operator. Ages are whole seconds.
    let checked = "checked the prepared transactions";
    depot.system.wait_adapter_logged("stock", checked).await?;
    let now = depot.server.sql("select unix_timestamp()").await?;
    let is_later = format!("select unix_timestamp() > {now} + 4");
    depot.wait_sql(&is_later, "1").await?;
    for is_committed in [false, true] {
        let txn = draw_txn();
        if is_committed {
            only_order(&depot, txn).commit().await?;
        }
        drop(prepare(&depot, USER, txn, Branch::mysql("stock", txn)).await?);
        depot.wait_nothing_prepared().await?;
    }
    let left = depot.server.sql("select n from stock.stock").await?;
    ensure!(left == "1000", "{left}");
    Ok(())
}

/// Proves: the work is committed although the adapter is killed after its vote, also if its data folder is lost.
#[tokio::test(flavor = "multi_thread")]
async fn a_vote_outlives_the_adapter() -> anyhow::Result<()> {
    for is_lost in [false, true] {
        let setup = Setup::no_timeouts();
        let setup = match is_lost {
            false => setup
                .either_form()
                .with_standby()
                .failpoints(stock(), &before_commit("return(kill)")),
            true => setup
                .directory_form()
                .failpoints(stock(), "participant::before-ack-sent=return(kill)"),
        };
        let mut depot = Depot::open_with(setup).await?;
        let adapter = depot.system.adapter("stock").await?;
        let txn = draw_txn();
        drop(prepare(&depot, USER, txn, Branch::mysql("stock", txn)).await?);
        let asked = tokio::spawn(order(&depot, txn).commit());
        depot.system.wait_killed(&adapter).await?;
        // The acknowledgement of the other participant is enough to decide.
        asked.await??;
        let cluster = &mut depot.system.cluster;
        if is_lost {
            cluster.wipe(&adapter)?;
            cluster.add_participant_args(["--replace-lost-folder"]);
        }
        cluster.restart(&adapter)?;
        depot.wait_nothing_prepared().await?;
        depot.check(txn, true).await?;
    }
    Ok(())
}

/// Proves: a branch raises no alarm if it is committed, and its marker is removed as old, while a search for orphans has
/// it on its list. A locked marker holds each search up.
#[tokio::test(flavor = "multi_thread")]
async fn a_branch_that_ends_during_a_search_raises_no_alarm() -> anyhow::Result<()> {
    let server = depot::server(&[]).await?;
    let old = "create table stock.triumvir_branch (participant varchar(40), txn char(36), connection bigint not null, \
         began timestamp(3) not null default current_timestamp(3), primary key (participant, txn)) \
         character set ascii collate ascii_bin comment 'Triumvir 1'; \
         insert into stock.triumvir_branch (participant, txn, connection) \
         values ('stock', '0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c21', 0)";
    server.sql(old).await?;
    let url = server.url_as(USER, "stock");
    let mut locker = session(&url).await?;
    for statement in [
        "set transaction isolation level read committed",
        "begin",
        "select * from triumvir_branch for update",
    ] {
        locker.rows(statement).await?;
    }
    let mut depot = Depot::open_at(Setup::no_timeouts().hosted(&["stock"]), server, url).await?;
    let wait_next_search = async |depot: &mut Depot| {
        let removals = "select count(*) from information_schema.processlist \
             where info like 'DELETE FROM triumvir_branch%'";
        depot.wait_sql(removals, "0").await?;
        depot.wait_sql(removals, "1").await
    };
    let txn = draw_txn();
    drop(prepare(&depot, USER, txn, Branch::mysql("stock", txn)).await?);
    wait_next_search(&mut depot).await?;
    order(&depot, txn).commit().await?;
    let ended = format!("select ended is not null from stock.triumvir_journal where txn = '{txn}'");
    depot.wait_sql(&ended, "1").await?;
    let removal =
        format!("delete from stock.triumvir_branch where participant = 'stock' and txn = '{txn}'");
    depot.server.sql(&removal).await?;
    wait_next_search(&mut depot).await?;
    depot.system.wait_settled().await?;
    depot.check(txn, true).await
}
