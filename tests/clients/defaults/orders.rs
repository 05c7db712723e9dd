//! The application for the plain client in Rust, which sends the statements of its branches itself.

use std::io::Write;

use anyhow::Context as _;
use tokio::io::{AsyncBufRead, Lines};
use tokio_postgres::NoTls;
use triumvir_client::{Client, CommitError, Committed, Part, TxnId};
use triumvir_wire::document::branch::Branch;
use triumvir_wire::document::prepared::COMMIT_FOLLOWS;

pub(super) async fn serve(
    client: Client,
    urls: [String; 2],
    mut input: Lines<impl AsyncBufRead + Unpin>,
    mut output: impl Write,
) -> anyhow::Result<()> {
    while let Some(line) = input.next_line().await? {
        let (number, item) = line.split_once(' ').context("the order has no item")?;
        let number = number.parse()?;
        match place(&client, &urls, number, item).await {
            Ok(_) => writeln!(output, "order placed")?,
            Err(error) => writeln!(output, "order failed: {error:#}")?,
        }
    }
    Ok(())
}

async fn place(
    client: &Client,
    urls: &[String; 2],
    number: i32,
    item: &str,
) -> anyhow::Result<Committed> {
    loop {
        let txn = client.draw_txn();
        if let Err(error) = prepare(txn, urls, number, item).await {
            client
                .abort_at(txn, ["orders", "stock"].map(str::to_owned))
                .await?;
            return Err(error.into());
        }
        let part = || Part::Prepared(vec![COMMIT_FOLLOWS.to_owned()]);
        let transaction = client
            .transaction()
            .id(txn)
            .at("orders", part())
            .at("stock", part());
        match transaction.commit().await {
            Err(CommitError::Aborted { cause, .. }) if cause.is_retryable() => {}
            ended => return Ok(ended?),
        }
    }
}

/// Each attempt has its own connections, whose end rolls back what is not prepared.
async fn prepare(
    txn: TxnId,
    urls: &[String; 2],
    number: i32,
    item: &str,
) -> Result<(), tokio_postgres::Error> {
    let (orders, stock) = (connect(&urls[0]).await?, connect(&urls[1]).await?);
    let branches = [
        (&orders, Branch::postgres("orders", txn, COMMIT_FOLLOWS)),
        (&stock, Branch::postgres("stock", txn, COMMIT_FOLLOWS)),
    ];
    for (database, branch) in &branches {
        let begin = format!("BEGIN; {}", branch.first.join("; "));
        database.batch_execute(&begin).await?;
    }
    let insert = "insert into placed_orders values ($1, $2)";
    orders.execute(insert, &[&number, &item]).await?;
    let take = "update items set in_stock = in_stock - 1 where name = $1";
    stock.execute(take, &[&item]).await?;
    for (database, branch) in &branches {
        database.batch_execute(&branch.last.join("; ")).await?;
    }
    Ok(())
}

pub(super) async fn connect(url: &str) -> Result<tokio_postgres::Client, tokio_postgres::Error> {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}
