//! Parameters and results: nothing is rounded or lost.

use anyhow::ensure;
use serde_json::{Value, json};
use triumvir_client::{CommitError, sql};
use triumvir_tests::Setup;

use super::depot::Depot;

/// Runs `statements`, in JSON, in the database `stock`. Returns what each returns.
async fn run(depot: &Depot, statements: &str) -> anyhow::Result<Value> {
    let document = format!(r#"{{"parts": [{{"at": "stock", "sql": {statements}}}]}}"#);
    let output = depot.system.commit_document(&document, &[]).await?;
    ensure!(output.status == Some(0), "{output:?}");
    let report: Value = serde_json::from_str(&output.stdout)?;
    let results = report["participants"][0]["answer"].as_array().cloned();
    let returned = |result: Value| result["returned"].clone();
    Ok(results.into_iter().flatten().map(returned).collect())
}

/// Proves: a number with a fraction is an exact decimal in every expression, also beside text of another character set.
#[tokio::test(flavor = "multi_thread")]
async fn money_is_not_rounded() -> anyhow::Result<()> {
    let depot = Depot::open_with(Setup::new().either_form()).await?;
    let table = "use stock; create table money \
         (owner varchar(20) character set latin1 primary key, balance decimal(20,2), changed datetime(3)); \
         insert into money values ('Zoë', 123456789012345678.90, '2026-01-02 03:04:05.120')";
    depot.server.sql(table).await?;
    let statements = r#"[
        {"text": "update money set balance = balance - ? where owner = ?", "params": [0.01, "Zoë"], "expect_rows": 1},
        {"text": "select cast(balance - ? as decimal(20,2)) as less, balance, changed, ? as pen from money",
         "params": [1e-2, "pen"]},
        {"text": "select cast(? + 1 as decimal(30)) as more", "params": [99999999999999999999]}]"#;
    let returned = run(&depot, statements).await?;
    let expected = json!([
        null,
        [{
            "less": "123456789012345678.88",
            "balance": "123456789012345678.89",
            "changed": "2026-01-02 03:04:05.120000",
            "pen": "pen",
        }],
        [{"more": "100000000000000000000"}],
    ]);
    ensure!(returned == expected, "{returned}");
    Ok(())
}

/// Proves: columns with one name, and all results of a procedure with its OUT parameters, are returned.
#[tokio::test(flavor = "multi_thread")]
async fn all_columns_and_results_are_returned() -> anyhow::Result<()> {
    let depot = Depot::open_with(Setup::new().either_form()).await?;
    let procedure = "delimiter //\n use stock//\n\
         create procedure take(in wanted varchar(20), out old int, inout price decimal(9,2)) \
         begin \
             select n into old from stock where item = wanted; \
             select item, n from stock where item = wanted; \
             set price = price * 2; \
         end//\n\
         grant execute on stock.* to app";
    depot.server.sql(procedure).await?;
    let statements = r#"[
        {"text": "select 1 as id, 2 as id, 3 as id_1, 4 as id"},
        {"text": "call take(?, ?, ?)", "params": ["book", null, 0.10], "expect_rows": 1}]"#;
    let returned = run(&depot, statements).await?;
    let expected = json!([
        [{"id_2": "1", "id_3": "2", "id_1": "3", "id": "4"}],
        [{"item": "book", "n": "1000"}, {"old": "1000", "price": "0.20"}],
    ]);
    ensure!(returned == expected, "{returned}");
    Ok(())
}

/// Proves: what the driver cannot send is no lost connection. Nobody is told to repeat it.
#[tokio::test(flavor = "multi_thread")]
async fn a_statement_that_cannot_be_sent_is_not_repeated() -> anyhow::Result<()> {
    let depot = Depot::open_with(Setup::new().either_form()).await?;
    // Only for the connections that will run the statements: that of a journal needs larger packets.
    depot
        .server
        .sql("set global max_allowed_packet = 16384")
        .await?;
    for (text, param) in [
        ("select :item", "book".to_owned()),
        ("select ?", "x".repeat(20_000)),
    ] {
        let transaction = depot.system.client.transaction();
        let refused = transaction
            .at("stock", sql(text).param(param))
            .commit()
            .await;
        let is_right =
            matches!(&refused, Err(error @ CommitError::Aborted { .. }) if !error.is_retryable());
        ensure!(is_right, "{text}: {refused:?}");
    }
    Ok(())
}
