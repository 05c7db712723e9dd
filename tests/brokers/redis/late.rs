//! A batch of a former holder that arrives late.

use std::sync::{Arc, Mutex};

use anyhow::ensure;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::time::timeout;
use triumvir_client::publish;
use triumvir_testkit::{Postgres, ProcessName, Redis};
use triumvir_tests::{DEADLINE, Setup};

use super::Shop;
use crate::brokers::adapter::Adapter;
use crate::brokers::nats::{EVENTS, events};

const LATE: &str = "held-back";

/// A request that has not reached the server, and the connections to the adapter and to the server.
type Held = (Vec<u8>, TcpStream, TcpStream);
type Trap = Arc<Mutex<Option<oneshot::Sender<Held>>>>;

/// Passes all on, except the first batch with [`LATE`].
async fn pass(mut client: TcpStream, server: String, trap: Trap) -> std::io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    loop {
        let (mut request, mut answer) = (Vec::with_capacity(1 << 16), Vec::new());
        let read = tokio::select! {
            read = client.read_buf(&mut request) => read?,
            read = server.read_buf(&mut answer) => read?,
        };
        if read == 0 {
            return Ok(());
        }
        let text = String::from_utf8_lossy(&request);
        // The check before a vote has an empty receipt.
        let is_late = text.contains(LATE) && !text.contains("$0\r\n");
        let trapped = trap.lock().expect("no panic").take_if(|_| is_late);
        if let Some(sender) = trapped {
            drop(sender.send((request, client, server)));
            return Ok(());
        }
        server.write_all(&request).await?;
        client.write_all(&answer).await?;
    }
}

/// Proves: when a standby has taken over and repeated a batch, the first request changes nothing.
#[tokio::test(flavor = "multi_thread")]
async fn a_former_holder_is_fenced() -> anyhow::Result<()> {
    let (server, database) = tokio::try_join!(Redis::start(&[]), Postgres::start(&[]))?;
    let (proxy, (sender, held)) = (TcpListener::bind("127.0.0.1:0").await?, oneshot::channel());
    let url = format!("redis://{}", proxy.local_addr()?);
    let (address, trap) = (
        server.url().replace("redis://", ""),
        Arc::new(Mutex::new(Some(sender))),
    );
    tokio::spawn(async move {
        while let Ok((client, _)) = proxy.accept().await {
            tokio::spawn(pass(client, address.clone(), trap.clone()));
        }
    });
    let journal = database.url("postgres");
    let patient = ["--journal", &journal, "--call-timeout", "1h"];
    let setup = Setup::new().one_replica().args_of(EVENTS, &patient);
    let adapter = Adapter::start(setup, url).await?;
    let mut shop = Shop { adapter, server };

    let asked = shop.adapter.begin(&[publish("list:jobs", LATE)]);
    let (request, _client, mut connection): Held = timeout(DEADLINE, held).await??;
    let (system, successor) = (&mut shop.adapter.system, ProcessName::copy(EVENTS, 2));
    system.freeze(&events()).await?;
    system.cluster.add_slot(successor.clone())?;
    system.cluster.restart(&successor)?;
    asked.await??;
    shop.wait_for("lrange jobs 0 -1", LATE).await?;

    connection.write_all(&request).await?;
    let mut answers = Vec::new();
    while !String::from_utf8_lossy(&answers).contains("*2\r\n") {
        let read = timeout(DEADLINE, connection.read_buf(&mut answers)).await??;
        ensure!(read > 0, "the script has no answer");
    }
    shop.expect("lrange jobs 0 -1", LATE).await?;
    shop.adapter
        .publish(&[publish("list:jobs", "next")])
        .await?;
    shop.wait_for("lrange jobs 0 -1", &format!("next {LATE}"))
        .await
}
