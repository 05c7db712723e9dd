//! Counts the statements that a hosted adapter sends for one commit, in the server's own log. A change that adds one
//! fails here.

use std::time::Duration;

use anyhow::bail;
use triumvir_client::{Branch, Transaction, TxnId, draw_txn, prepared};
use triumvir_testkit::{Cluster, is_mysql};
use triumvir_tests::{Setup, Shop, System, orders, wait};

use super::mariadb::application::{order, prepare};
use super::mariadb::depot::{Depot, USER, session};

/// Some commits meet a periodic check, open a connection, or are slow enough for a second look.
const TRIES: usize = 100;

/// Passes as soon as the statements that `commit` returns begin with the `expected` texts.
async fn expect(
    expected: &[&str],
    mut commit: impl AsyncFnMut(TxnId) -> anyhow::Result<Vec<String>>,
) -> anyhow::Result<()> {
    let mut all = Vec::new();
    for _ in 0..TRIES {
        let sent = commit(draw_txn()).await?;
        let begins = |(sent, expected): (&String, &&str)| sent.trim().starts_with(expected);
        if sent.len() == expected.len() && sent.iter().zip(expected).all(begins) {
            return Ok(());
        }
        all.push(sent);
    }
    let fewest = all.into_iter().min_by_key(Vec::len);
    bail!("expected {expected:#?}, but the commit with the fewest has {fewest:#?}")
}

/// Commits `order`. If it `is_late`, the decision comes so long after the vote of `stock` that its adapter looks again.
async fn decide(
    system: &mut System,
    txn: TxnId,
    is_late: bool,
    order: Transaction,
) -> anyhow::Result<()> {
    if is_late {
        system.freeze(&orders()).await?;
    }
    let asked = tokio::spawn(order.commit());
    if is_late {
        system.wait_branch(txn, "stock", "yes").await?;
        tokio::time::sleep(Duration::from_millis(100)).await;
        system.cluster.resume(&orders())?;
    }
    Ok(asked.await?.map(drop)?)
}

/// Proves: the adapter looks at the work, writes its vote, commits, and writes the end. A late commit has one more check.
#[tokio::test(flavor = "multi_thread")]
async fn the_statements_of_a_commit_in_postgres() -> anyhow::Result<()> {
    let server = Shop::server(&[("log_statement", "all"), ("log_line_prefix", "%a ")]).await?;
    let mut shop = Shop::open_at(Setup::no_timeouts().hosted(&["stock"]), server).await?;
    let (look, journal) = ("with now as materialized", "insert into triumvir_journal");
    let mut commit = async |txn, is_late| {
        shop.prepare_both(txn).await?;
        let from = std::fs::read_to_string(shop.server.log())?.len();
        let both = shop.client().transaction().id(txn);
        let both = both.at("orders", prepared()).at("stock", prepared());
        decide(&mut shop.system, txn, is_late, both).await?;
        let ended = format!("select ended is not null from triumvir_journal where txn = '{txn}'");
        wait("the branch to end", async || {
            let found = shop.server.psql("stock", &[&ended]).await?;
            Ok((found == "t").then_some(()).ok_or(found))
        })
        .await?;
        let log = std::fs::read_to_string(shop.server.log())?;
        let statement = |line: &str| {
            let (session, logged) = line.split_once(" LOG:  ")?;
            let (_, text) = logged.split_once(": ")?;
            // The holder shows that it is alive with empty statements, and standbys try the lock.
            let is_periodic = text.is_empty() || text.starts_with("select pg_try_advisory_lock");
            (session.ends_with("/stock") && !is_periodic).then(|| text.to_owned())
        };
        Ok(log[from..].lines().filter_map(statement).collect())
    };
    let usual = [look, journal, "COMMIT PREPARED", journal];
    expect(&usual, async |txn| commit(txn, false).await).await?;
    let late = [look, journal, "BEGIN; SELECT", "COMMIT PREPARED", journal];
    expect(&late, async |txn| commit(txn, true).await).await
}

/// Proves: the adapter does the same in MariaDB and MySQL. It reads the marker twice for the vote, and once as the proof of
/// the commit. Only in MariaDB does it check that the application's connection has ended.
#[tokio::test(flavor = "multi_thread")]
async fn the_statements_of_a_commit_in_mysql() -> anyhow::Result<()> {
    let mut depot = Depot::open_with(Setup::no_timeouts().hosted(&["stock"])).await?;
    let log = "set global log_output = 'TABLE', global general_log = 1";
    depot.server.sql(log).await?;
    let [read_committed, read_uncommitted] = [
        "SET TRANSACTION ISOLATION LEVEL READ COMMITTED",
        "SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED",
    ];
    let committed = [read_committed, "SELECT txn FROM"];
    let prepared = [read_uncommitted, "SELECT txn, connection"];
    let gone: &[_] = if is_mysql() { &[] } else { &["KILL"] };
    let journal = ["INSERT INTO triumvir_journal"];
    let vote = [&["XA RECOVER"][..], &committed, &prepared, gone, &journal].concat();
    let check = [read_committed, "SELECT ~0", read_uncommitted, "SELECT ~0"];
    let end = [&["XA COMMIT"][..], &committed, &journal].concat();
    // In MariaDB, two connections lock the tables five times a second, however many transactions commit.
    let sent = format!(
        "select argument from mysql.general_log \
         where user_host like '{USER}[%' and command_type in ('Query', 'Execute') \
         and argument not regexp '^ROLLBACK|^SHOW FULL TABLES|COM_CREATE_TRIGGER'"
    );
    // The log must be emptied and read between two searches for orphans. Starting a client each time can take longer.
    let mut root = session(&depot.server.url_as("root", "stock")).await?;
    let mut commit = async |txn, is_late| {
        drop(prepare(&depot, "root", txn, Branch::mysql("stock", txn)).await?);
        root.rows("truncate mysql.general_log").await?;
        let order = order(&depot, txn);
        decide(&mut depot.system, txn, is_late, order).await?;
        let ended =
            format!("select ended is not null from stock.triumvir_journal where txn = '{txn}'");
        let probe = async |_: &mut Cluster| match root.rows(&ended).await {
            Ok(found) if found == [["1"]] => Ok(()),
            found => Err(format!("{found:?}")),
        };
        let cluster = &mut depot.system.cluster;
        cluster.wait_until("the branch to end", probe).await?;
        let sent = root.rows(&sent).await?.concat();
        // MariaDB logs a whole call as one line. Each call of the journal ends with a beat, and standbys read the beats.
        let statements = sent.iter().flat_map(|line| line.split_terminator(';'));
        let statements = statements.filter(|statement| !statement.contains("/beat/"));
        Ok(statements.map(str::to_owned).collect())
    };
    let usual = [&vote[..], &end].concat();
    expect(&usual, async |txn| commit(txn, false).await).await?;
    let late = [&vote[..], &check, &end].concat();
    expect(&late, async |txn| commit(txn, true).await).await
}
