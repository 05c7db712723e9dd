//! A Rust application writes rows in the transactions of its own driver.

use anyhow::ensure;
use mysql_async::prelude::Queryable as _;
use serde_json::json;
use triumvir_client::{OutboxRow, publish};

use super::rig::{Rig, Server};

const TEXT: &str = "'\"\\ é😀\0 $1 ?";

/// Inserts `rows` in one transaction, and commits it or rolls it back.
async fn write(server: &Server, rows: &[OutboxRow], commits: bool) -> anyhow::Result<()> {
    let url = server.url();
    if let Server::Postgres(_) = server {
        let (mut client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await?;
        tokio::spawn(connection);
        let transaction = client.transaction().await?;
        for row in rows {
            transaction
                .execute(OutboxRow::INSERT_POSTGRES, &[&row.at(), &row.part()])
                .await?;
        }
        match commits {
            true => transaction.commit().await?,
            false => transaction.rollback().await?,
        }
        return Ok(());
    }
    let options = mysql_async::Opts::from_url(&url)?;
    let options = mysql_async::OptsBuilder::from_opts(options).prefer_socket(false);
    let mut connection = mysql_async::Conn::new(options).await?;
    let mut transaction = connection.start_transaction(Default::default()).await?;
    for row in rows {
        transaction
            .exec_drop(OutboxRow::INSERT_MYSQL, (row.at(), row.part()))
            .await?;
    }
    match commits {
        true => transaction.commit().await?,
        false => transaction.rollback().await?,
    }
    Ok(connection.disconnect().await?)
}

/// Proves: the relay delivers messages, a start and a signal as they were given, and only those that are committed.
async fn rows_are_delivered(server: Server) -> anyhow::Result<()> {
    let rig = Rig::hosted(server).await?;
    let never = OutboxRow::publish("events", [publish("orders.new", "never")])?;
    write(&rig.server, &[never], false).await?;
    let name = "order/4/'\"\\é";
    let first = publish("orders.new", TEXT).key("42").header("by", "shop");
    let rows = [
        OutboxRow::publish("events", [first, publish("orders.new", "second")])?,
        OutboxRow::start(name, json!(TEXT))?,
        OutboxRow::signal(name, "paid", "1.50")?,
    ];
    write(&rig.server, &rows, true).await?;
    rig.wait_stream(&[TEXT, "second"]).await?;
    rig.wait_rows("").await?;
    let sagas = rig.system.client.sagas();
    let saga = sagas.describe(name).await?;
    ensure!(
        serde_json::from_str::<String>(&saga.input)? == TEXT,
        "{saga:?}"
    );
    let signals: Vec<_> = saga
        .signals
        .iter()
        .map(|one| (&*one.name, &*one.value))
        .collect();
    ensure!(signals == [("paid", "1.50")], "{saga:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_with_postgres() -> anyhow::Result<()> {
    rows_are_delivered(Server::postgres().await?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_with_mysql() -> anyhow::Result<()> {
    rows_are_delivered(Server::mysql().await?).await
}
