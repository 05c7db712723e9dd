//! Sessions that wait for rows which prepared transactions have changed.

use std::slice;

use anyhow::ensure;
use serde_json::{Value, json};
use triumvir_client::{TxnId, draw_txn, put, sql};
use triumvir_testkit::Cluster;
use triumvir_tests::{PARTICIPANTS, Setup, orders, run};

use super::depot::Depot;

/// The adapter may ask who waits.
const GRANTS: &str = "grant process on *.* to app; \
    /*!80000 grant select on performance_schema.data_lock_waits to app */";

/// Prepares work that changes the row `item`. It does not end while `orders` is paused.
async fn prepare(depot: &mut Depot, item: &str) -> anyhow::Result<TxnId> {
    let ([at_orders, at_stock], txn) = (PARTICIPANTS, draw_txn());
    let take = sql("update stock set n = n - 1 where item = ?").param(item);
    let order = depot.system.client.transaction().id(txn);
    let order = order
        .at(at_orders, put(txn.to_string(), "one"))
        .at(at_stock, take);
    tokio::spawn(order.commit());
    depot.system.wait_branch(txn, "stock", "yes").await?;
    Ok(txn)
}

/// Waits until `triumvir participant orphans` shows `number` sessions behind `txn`, and none behind others.
async fn wait_shown(
    cluster: &mut Cluster,
    txn: TxnId,
    number: usize,
) -> anyhow::Result<Vec<Value>> {
    let options = cluster.command_options()?;
    let mut list = vec!["participant", "orphans", "stock"];
    list.extend(options.iter().map(String::as_str));
    let probe = async |_: &mut Cluster| {
        let output = run(&list).await.map_err(|error| error.to_string())?;
        let listed: Value =
            serde_json::from_str(&output.stdout).map_err(|error| error.to_string())?;
        let all = listed["transactions"].as_array().into_iter().flatten();
        let blocking: Vec<_> = all.filter(|one| one["waiting"] != json!([])).collect();
        match blocking.as_slice() {
            [one] if one["txn"] == txn.to_string() => match one["waiting"].as_array() {
                Some(waiting) if waiting.len() == number => Ok(waiting.clone()),
                _ => Err(listed.to_string()),
            },
            _ => Err(listed.to_string()),
        }
    };
    Ok(cluster
        .wait_until("the sessions to be shown", probe)
        .await?)
}

/// Proves: of several prepared transactions, the right one is shown with the sessions that wait behind it, also with one
/// that waits behind another session. Their values are not shown.
#[tokio::test(flavor = "multi_thread")]
async fn sessions_are_shown_with_the_work_that_they_wait_for() -> anyhow::Result<()> {
    let mut depot = Depot::open_with(Setup::no_timeouts().either_form()).await?;
    let items = "insert into stock.stock values ('pen', 1000), ('ink', 1000)";
    depot.server.sql(&format!("{items}; {GRANTS}")).await?;
    depot.system.freeze(&orders()).await?;
    prepare(&mut depot, "book").await?;
    let pen = prepare(&mut depot, "pen").await?;

    let Depot { system, server } = &mut depot;
    let update = |item| format!("update stock.stock set n = 7 where item = '{item}'");
    let patient = "set innodb_lock_wait_timeout = 600";
    let first = format!("{patient}; begin; {}; {}", update("ink"), update("pen"));
    let second = format!("{patient}; {}", update("ink"));
    let work = async {
        let first = wait_shown(&mut system.cluster, pen, 1).await?;
        ensure!(first[0]["behind"] == json!([]), "{first:?}");
        ensure!(first[0]["application"] == "root", "{first:?}");
        let shown = "update stock.stock set n = … where item = …";
        ensure!(first[0]["statement"] == shown, "{first:?}");
        let both = async {
            let both = wait_shown(&mut system.cluster, pen, 2).await?;
            let behind_first = json!(slice::from_ref(&first[0]["session"]));
            ensure!(
                both.iter().any(|one| one["behind"] == behind_first),
                "{both:?}"
            );
            Ok(())
        };
        tokio::select! {
            ended = server.sql(&second) => anyhow::bail!("it did not wait: {ended:?}"),
            both = both => both,
        }
    };
    tokio::select! {
        ended = server.sql(&first) => anyhow::bail!("it did not wait: {ended:?}"),
        done = work => done,
    }
}
