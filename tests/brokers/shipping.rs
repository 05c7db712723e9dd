//! The consumer from the documentation, shipping.py: it changes its database once for each event.

use std::os::unix::process::ExitStatusExt as _;

use anyhow::ensure;
use async_nats::jetstream;
use tokio::process::{Child, Command};
use triumvir_testkit::{Nats, Postgres};
use triumvir_tests::{path, python, wait};

/// Starts a program that receives events.
fn start(program: &str, database: &Postgres, server: &Nats) -> anyhow::Result<Child> {
    let line = python(program)?;
    let mut command = Command::new(&line[0]);
    command
        .args(&line[1..])
        .env("PYTHONPATH", path("docs/examples/python"))
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .env("PGHOST", database.address().ip().to_string())
        .env("PGPORT", database.address().port().to_string())
        .env("PGUSER", "postgres")
        .env("NATS_URL", server.url())
        .kill_on_drop(true);
    Ok(command.spawn()?)
}

/// Proves: an event is delivered again if the consumer is killed between its commit and its
/// acknowledgement, and nevertheless makes only one parcel.
#[tokio::test(flavor = "multi_thread")]
async fn an_event_that_is_delivered_twice_makes_one_parcel() -> anyhow::Result<()> {
    let (database, server) = (Postgres::start(&[]).await?, Nats::start().await?);
    let create = ["create database shipping"];
    database.psql("postgres", &create).await?;
    let parcels = async || {
        let query = "select string_agg(content, ' ' order by number) from parcels";
        database.psql("shipping", &[query]).await
    };

    let program = "tests/brokers/killed_before_ack.py";
    let mut killed = start(program, &database, &server)?;
    let context = jetstream::new(async_nats::connect(server.url()).await?);
    wait("the consumer", async || {
        let stream = context.get_stream("orders").await;
        let stream = match stream {
            Ok(stream) => stream,
            Err(error) => return Ok(Err(error.to_string())),
        };
        let found = stream.consumer_info("shipping").await;
        Ok(found.map(drop).map_err(|error| error.to_string()))
    })
    .await?;
    let publish = async |event: &'static str| {
        let mut headers = async_nats::HeaderMap::new();
        headers.insert("Nats-Msg-Id", event);
        let sent = context.publish_with_headers("orders.created", headers, event.into());
        anyhow::Ok(sent.await?.await?)
    };
    publish("one").await?;
    ensure!(killed.wait().await?.signal() == Some(9));
    ensure!(parcels().await? == "one");

    let _consumer = start("docs/examples/python/shipping.py", &database, &server)?;
    publish("two").await?;
    let stream = context.get_stream("orders").await?;
    let info = wait("both events to be acknowledged", async || {
        let info = stream.consumer_info("shipping").await?;
        let is_done = info.ack_floor.stream_sequence == 2;
        Ok(if is_done { Ok(info) } else { Err(info) })
    })
    .await?;
    let deliveries = info.delivered.consumer_sequence;
    ensure!(deliveries > 2, "no event was delivered twice: {info:?}");
    let parcels = parcels().await?;
    ensure!(parcels == "one two", "{parcels}");
    Ok(())
}
