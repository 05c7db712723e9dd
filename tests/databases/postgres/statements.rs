//! SQL statements in the commit request.

use anyhow::ensure;
use triumvir_client::sql;
use triumvir_tests::{Setup, Shop, vote_no};

/// Opens a shop whose adapters accept SQL.
async fn open() -> anyhow::Result<Shop> {
    Shop::open_with(
        Setup::new()
            .either_form()
            .participants_with(&["--allow-sql"]),
    )
    .await
}

/// Proves: statements run with their parameters and return their results, both from the command
/// line and from a file.
#[tokio::test(flavor = "multi_thread")]
async fn statements_are_run_at_both_or_at_none() -> anyhow::Result<()> {
    let shop = open().await?;
    let take = "update stock set n = n - $1 where item = $2 returning n";
    let output = shop
        .system
        .run(&[
            "commit",
            "--at",
            "orders",
            "--sql",
            "insert into orders (attempt) values ($1)",
            "--param",
            "7",
            "--at",
            "stock",
            "--sql",
            take,
            "--param",
            "2",
            "--param",
            "book",
            "--expect-rows",
            "1",
        ])
        .await?;
    ensure!(output.status == Some(0), "{output:?}");
    let report: serde_json::Value = serde_json::from_str(&output.stdout)?;
    let returned = &report["participants"][1]["answer"][0]["returned"][0]["n"];
    ensure!(returned == "998", "{report}");
    let document = r#"{"parts": [{"at": "orders", "sql": [
        {"text": "insert into orders (attempt) values ($1)", "params": [8]},
        {"text": "select count(*) from orders"}]}]}"#;
    let output = shop.system.commit_document(document, &[]).await?;
    let report: serde_json::Value = serde_json::from_str(&output.stdout)?;
    let count = &report["participants"][0]["answer"][1]["returned"][0]["count"];
    ensure!(count == "2", "{report}");
    Ok(())
}

/// Proves: invalid SQL, wrong types, missing rows, and statements that would end the transaction
/// are refused with the reason. Nothing is left at the other participant.
#[tokio::test(flavor = "multi_thread")]
async fn wrong_sql_is_refused_and_leaves_nothing() -> anyhow::Result<()> {
    let mut shop = open().await?;
    let insert = "insert into orders (attempt) values (1)";
    let wrong = [
        ("selec 1", "sql-42601"),
        ("select $1::int", "sql-08p01"),
        ("update stock set n = 'x'", "sql-22p02"),
        ("select 1; commit", "sql-42601"),
        ("/* now */ commit", "malformed"),
        ("-- now\rcommit", "malformed"),
        ("update stock set n = -1 where item = 'pen'", "rows"),
        ("create temp table t ()", "sql-0a000"),
    ];
    for (statement, word) in wrong {
        let line = ["commit", "--at", "orders", "--sql", insert, "--at", "stock"];
        let rows = ["--sql", statement, "--expect-rows", "1"];
        let rows = if word == "rows" {
            &rows[..]
        } else {
            &rows[..2]
        };
        let output = shop.system.run(&[&line[..], rows].concat()).await?;
        let error = output.expect_error(3, "TV0030", Some("not-applied"))?;
        ensure!(error.message.contains(word), "{statement}: {error:?}");
    }
    shop.wait_nothing_prepared().await?;
    let orders = shop
        .server
        .psql("orders", &["select count(*) from orders"])
        .await?;
    ensure!(orders == "0", "{orders} orders");
    Ok(())
}

/// Proves: the vote on SQL from a request waits for the standbys, also if the role's default is not to wait.
#[tokio::test(flavor = "multi_thread")]
async fn votes_do_not_follow_weak_defaults() -> anyhow::Result<()> {
    let server = Shop::server(&[]).await?;
    let weak = "alter role app set synchronous_commit = local";
    server.psql("postgres", &[weak]).await?;
    let setup = Setup::new()
        .either_form()
        .participants_with(&["--allow-sql"]);
    let shop = Shop::open_at(setup, server).await?;
    let show = "select current_setting('synchronous_commit') as waits";
    let line = ["commit", "--at", "orders", "--sql", show];
    let shown = shop.system.run(&line).await?;
    ensure!(shown.stdout.contains(r#""waits": "on""#), "{shown:?}");
    Ok(())
}

/// Proves: session settings of one request do not affect the next.
#[tokio::test(flavor = "multi_thread")]
async fn settings_do_not_outlive_their_request() -> anyhow::Result<()> {
    let shop = open().await?;
    let insert = "insert into orders (attempt) values (1)";
    for statement in ["set search_path = nowhere", insert, insert] {
        let sql = sql(statement);
        let transaction = shop.client().transaction();
        transaction.at("orders", sql).commit().await?;
    }
    Ok(())
}

/// Proves: without `--allow-sql`, no SQL is run.
#[tokio::test(flavor = "multi_thread")]
async fn sql_is_run_only_where_it_is_allowed() -> anyhow::Result<()> {
    let shop = Shop::open_with(Setup::new().either_form()).await?;
    let output = shop
        .system
        .run(&["commit", "--at", "orders", "--sql", "select 1"])
        .await?;
    let error = output.expect_error(3, "TV0030", Some("not-applied"))?;
    ensure!(error.message.contains("--allow-sql"), "{error:?}");
    Ok(())
}

/// Proves: a procedure returns its OUT parameters, as in `psql`.
#[tokio::test(flavor = "multi_thread")]
async fn procedures_return_their_parameters() -> anyhow::Result<()> {
    let shop = open().await?;
    let version = shop.server.psql("stock", &["show server_version_num"]);
    // The procedures of PostgreSQL 13 have only INOUT parameters.
    let out = match version.await?.parse::<u32>()? < 140_000 {
        true => "inout",
        false => "out",
    };
    let procedure = &format!(
        "create procedure take(number int, {out} rest int, {out} at date, {out} note text) language sql \
         as $$ update stock set n = n - number returning n, date '2026-01-02', null $$"
    );
    let grant = "grant execute on procedure take to app";
    shop.server.psql("stock", &[procedure, grant]).await?;
    let call = "call take($1, null, null, null)";
    let output = shop
        .system
        .run(&["commit", "--at", "stock", "--sql", call, "--param", "2"])
        .await?;
    ensure!(output.status == Some(0), "{output:?}");
    let report: serde_json::Value = serde_json::from_str(&output.stdout)?;
    let returned = &report["participants"][0]["answer"][0]["returned"][0];
    let wanted = serde_json::json!({ "rest": "998", "at": "2026-01-02", "note": null });
    ensure!(*returned == wanted, "{report}");
    Ok(())
}

/// Proves: a text that PostgreSQL cannot hold is refused for good, and a conflict that passes is not.
#[tokio::test(flavor = "multi_thread")]
async fn only_conflicts_that_pass_are_tried_again() -> anyhow::Result<()> {
    let shop = open().await?;
    let nul = sql("update stock set n = 1 where item = $1").param("a\0b");
    let refused = shop.client().transaction().at("stock", nul).commit().await;
    let cause = vote_no(refused)?;
    let text = format!("{cause:?}");
    ensure!(
        text.contains("the character NUL") && !cause.is_retryable(),
        "{text}"
    );
    // What a server answers that has just become a standby.
    let transaction = shop.client().transaction();
    let transaction = transaction.at("stock", sql("set transaction read only"));
    let refused = transaction.at("stock", sql("update stock set n = 1"));
    let cause = vote_no(refused.commit().await)?;
    let text = format!("{cause:?}");
    ensure!(text.contains("sql-25006") && cause.is_retryable(), "{text}");
    Ok(())
}
