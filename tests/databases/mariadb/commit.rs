//! Commits over several kinds of databases, and requests that are refused.

use anyhow::ensure;
use triumvir_client::{draw_txn, prepare_statement, prepared, put, sql};
use triumvir_testkit::{Postgres, is_mysql};
use triumvir_tests::{Setup, System};

use super::depot::{Depot, USER, server};

/// Proves: one transaction changes PostgreSQL, MariaDB and a key-value store, or none of them. When the
/// client is told *committed*, all have the change.
#[tokio::test(flavor = "multi_thread")]
async fn three_kinds_of_stores_change_together() -> anyhow::Result<()> {
    let (postgres, mariadb) = tokio::try_join!(Postgres::start(&[]), async {
        // With a binary log, the server commits in another way.
        Ok(server(&["--log-bin", "--sync-binlog=1"]).await)
    })?;
    let mariadb = mariadb?;
    postgres
        .psql("postgres", &["create table payments (txn uuid)"])
        .await?;
    let setup = Setup::new()
        .either_form()
        .database("payments", postgres.url("postgres"))
        .database("stock", mariadb.url_as(USER, "stock"));
    let system = System::start_with(setup).await?;
    for (rows, applied) in [(1, true), (2, false)] {
        let txn = draw_txn();
        let insert = format!("insert into payments values ('{txn}')");
        let prepare = prepare_statement("payments", txn, "");
        let work = ["begin", &insert, &prepare];
        postgres.psql("postgres", &work).await?;
        let take = sql("update stock set n = n - 1 where item = 'book'").expect_rows(rows);
        let transaction = system.client.transaction().id(txn);
        let transaction = transaction
            .at("orders", put("order", txn.to_string()))
            .at("payments", prepared())
            .at("stock", take);
        let ended = transaction.commit().await;
        ensure!(ended.is_ok() == applied, "{ended:?}");
        let order = system.value("orders", "order").await?;
        ensure!(
            (order == Some(txn.to_string().into())) == applied,
            "{order:?}"
        );
        let paid = format!("select count(*) from payments where txn = '{txn}'");
        let paid = postgres.psql("postgres", &[&paid]).await?;
        ensure!(paid == u8::from(applied).to_string(), "{paid}");
        let left = mariadb.sql("select n from stock.stock").await?;
        ensure!(left == "999", "{left}");
    }
    Ok(())
}

/// Proves: results come back as text, and parameters of every kind are accepted.
#[tokio::test(flavor = "multi_thread")]
async fn statements_return_their_results() -> anyhow::Result<()> {
    let depot = Depot::open_with(Setup::new().either_form()).await?;
    let document = r#"{"parts": [{"at": "stock", "sql": [
        {"text": "insert into stock values (?, ?) returning item, n", "params": ["pen", 7]},
        {"text": "select ? + 0 as yes, ? is null as nothing, cast(? as decimal(9,3)) as price, date '2026-01-02' as day",
         "params": [true, null, 1.50]}]}]}"#;
    let document = match is_mysql() {
        // MySQL knows no RETURNING.
        true => document.replace(
            "insert into stock values (?, ?) returning item, n",
            "select ? as item, ? as n",
        ),
        false => document.to_owned(),
    };
    let output = depot.system.commit_document(&document, &[]).await?;
    let report: serde_json::Value = serde_json::from_str(&output.stdout)?;
    let answer = &report["participants"][0]["answer"];
    let expected = serde_json::json!([
        {"rows": 1, "returned": [{"item": "pen", "n": "7"}]},
        {"rows": 1, "returned": [{"yes": "1", "nothing": "1", "price": "1.500", "day": "2026-01-02"}]},
    ]);
    ensure!(*answer == expected, "{report}");
    Ok(())
}

/// Proves: invalid SQL, wrong types, missing rows, and statements that would end the transaction are
/// refused with the reason. Nothing is left at either participant.
#[tokio::test(flavor = "multi_thread")]
async fn wrong_sql_is_refused_and_leaves_nothing() -> anyhow::Result<()> {
    let mut depot = Depot::open_with(Setup::new().either_form()).await?;
    let procedure = "create procedure stock.ends() commit; grant execute on stock.* to app";
    depot.server.sql(procedure).await?;
    let take = "update stock set n = n - 1";
    let wrong = [
        ("selec 1", "malformed"),
        ("select no_column from stock", "sql-42s22"),
        ("select ?", "needs 1 parameters"),
        ("update stock set n = 'x'", "sql-"),
        ("select 1; commit", "sql-42000"),
        ("/* now */ commit", "COMMIT is not allowed"),
        ("drop table stock", "DROP is not allowed"),
        ("lock tables stock write", "LOCK is not allowed"),
        ("call ends()", "sql-xae07"),
        ("update stock set n = -1 where item = 'pen'", "rows"),
    ];
    for (statement, word) in wrong {
        let line = ["commit", "--at", "orders", "put:a=b", "--at", "stock"];
        let statements = ["--sql", take, "--sql", statement, "--expect-rows", "1"];
        let statements = match word {
            "rows" => &statements[..],
            _ => &statements[..4],
        };
        let output = depot.system.run(&[&line[..], statements].concat()).await?;
        let error = output.expect_error(3, "TV0030", Some("not-applied"))?;
        ensure!(error.message.contains(word), "{statement}: {error:?}");
    }
    depot.wait_nothing_prepared().await?;
    ensure!(depot.system.value("orders", "a").await?.is_none());
    let left = depot.server.sql("select n from stock.stock").await?;
    ensure!(left == "1000", "{left}");
    Ok(())
}

/// Proves: the markers of transactions that ended more than a day ago are removed, and younger ones
/// are kept.
#[tokio::test(flavor = "multi_thread")]
async fn old_markers_are_removed() -> anyhow::Result<()> {
    let mut depot = Depot::open_with(Setup::new().either_form().apart(&["stock"])).await?;
    let txn = draw_txn();
    depot.order(txn).commit().await?;
    let old = "insert into stock.triumvir_branch values \
         ('stock', '01980000-0000-7000-8000-000000000000', 1, now())";
    depot.server.sql(old).await?;
    // Old markers are removed at the start, and then once a minute.
    depot.system.kill_adapters(&["stock"]).await?;
    depot.system.restart_missing().await?;
    let query = "select txn from stock.triumvir_branch where participant = 'stock'";
    depot.wait_sql(query, &txn.to_string()).await
}
