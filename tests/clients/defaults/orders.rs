//! The application for the plain client in Rust, which sends the statements of its branches itself.

use std::io::Write;

use anyhow::Context as _;
use tokio::io::{AsyncBufRead, Lines};
use tokio_postgres::NoTls;
use triumvir_client::{Attempt, Client};

pub(super) async fn serve(
    client: Client,
    urls: [String; 2],
    mut input: Lines<impl AsyncBufRead + Unpin>,
    mut output: impl Write,
) -> anyhow::Result<()> {
    while let Some(line) = input.next_line().await? {
        let (number, item) = line.split_once(' ').context("the order has no item")?;
        let number = number.parse()?;
        match client
            .transact(|attempt| place(attempt, &urls, number, item))
            .await
        {
            Ok(_) => writeln!(output, "order placed")?,
            Err(error) => writeln!(output, "order failed: {error:?}")?,
        }
    }
    Ok(())
}

/// Each attempt has its own connections, whose end rolls back what is not prepared.
async fn place(
    attempt: Attempt,
    urls: &[String; 2],
    number: i32,
    item: &str,
) -> Result<(), tokio_postgres::Error> {
    let (orders, stock) = (connect(&urls[0]).await?, connect(&urls[1]).await?);
    let attempt = attempt.commit_follows();
    let branches = [
        (&orders, attempt.postgres("orders")),
        (&stock, attempt.postgres("stock")),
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
