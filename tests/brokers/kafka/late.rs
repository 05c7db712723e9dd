//! Requests that arrive late: from a former holder, or from a connection that was given up.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use anyhow::{Context as _, ensure};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::time::timeout;
use triumvir_client::publish;
use triumvir_testkit::{Kafka, PortLease, Postgres, ProcessName};
use triumvir_tests::DEADLINE;

use super::crashes::BEFORE_COMMIT;
use super::judge::{Isolation, jars};
use super::shop::{CONNECTED, ORDERS, Shop};
use crate::brokers::nats::EVENTS;

/// Keys of Kafka's requests.
const PRODUCE: u16 = 0;
const END_TXN: u16 = 26;

/// A request that has not reached the broker, and both ends of its connection.
struct Held {
    request: Vec<u8>,
    client: Option<TcpStream>,
    broker: TcpStream,
}

/// A proxy in front of the broker that can hold one request back.
#[derive(Clone, Default)]
struct Delayer(Arc<Mutex<Option<Trap>>>);

type Trap = (u16, oneshot::Sender<Held>);

impl Delayer {
    async fn start(own: SocketAddr, broker: SocketAddr) -> anyhow::Result<Self> {
        let (listener, delayer) = (TcpListener::bind(own).await?, Self::default());
        let shared = delayer.clone();
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(shared.clone().pass(client, broker));
            }
        });
        Ok(delayer)
    }

    /// Holds back the next request of this kind that belongs to a batch.
    fn hold(&self, key: u16) -> impl Future<Output = anyhow::Result<Held>> + use<> {
        let (sender, held) = oneshot::channel();
        *self.0.lock().expect("no panic") = Some((key, sender));
        async { Ok(timeout(DEADLINE, held).await??) }
    }

    async fn pass(self, mut client: TcpStream, broker: SocketAddr) -> std::io::Result<()> {
        let mut broker = TcpStream::connect(broker).await?;
        loop {
            let request = frame(&mut client).await?;
            let is_check = request.windows(6).any(|bytes| bytes == b".check");
            let fits = |(key, _): &mut Trap| !is_check && request[4..6] == key.to_be_bytes();
            let trap = self.0.lock().expect("no panic").take_if(fits);
            if let Some((_, sender)) = trap {
                let client = Some(client);
                drop(sender.send(Held {
                    request,
                    client,
                    broker,
                }));
                return Ok(());
            }
            broker.write_all(&request).await?;
            client.write_all(&frame(&mut broker).await?).await?;
        }
    }
}

impl Held {
    /// Returns when the broker has answered.
    async fn deliver(mut self) -> anyhow::Result<()> {
        self.broker.write_all(&self.request).await?;
        timeout(DEADLINE, frame(&mut self.broker)).await??;
        Ok(())
    }
}

/// A request or an answer, with its length.
async fn frame(stream: &mut TcpStream) -> std::io::Result<Vec<u8>> {
    let length = stream.read_u32().await?;
    let mut frame = length.to_be_bytes().to_vec();
    frame.resize(4 + length as usize, 0);
    stream.read_exact(&mut frame[4..]).await?;
    Ok(frame)
}

/// Proves each scenario below. The journal is in PostgreSQL.
#[tokio::test(flavor = "multi_thread")]
async fn late_requests_change_nothing() -> anyhow::Result<()> {
    let port = PortLease::take()?;
    let mut server = Kafka::new(&jars())?;
    let delayer = Delayer::start(port.address(), server.address()).await?;
    server.configure(&[(
        "advertised.listeners",
        &format!("PLAINTEXT://{}", port.address()),
    )]);
    server.format(Kafka::CLUSTER).await?;
    server.restart().await?;
    let database = Postgres::start(&[]).await?;
    let mut shop = Shop::new(server).await?;
    shop.place
        .extend(["--journal".to_owned(), database.url("postgres")]);
    shop.adapter = ProcessName::copy(EVENTS, 1);
    a_repeated_commit_does_not_end_the_next_batch(&mut shop, &delayer)
        .await
        .context("repeated")?;
    for (number, key) in [(2, PRODUCE), (3, END_TXN)] {
        shop.restart("", &PATIENT).await?;
        shop.check().await?;
        let (held, data) = (delayer.hold(key), format!("request {key}"));
        let asked = shop.begin([publish(ORDERS, &data)]);
        let held = held.await?;
        shop.system.freeze(&shop.adapter).await?;
        let former = take_over(&mut shop, number).await?;
        shop.ordered(asked, &data).await?;
        shop.check().await?;
        held.deliver().await?;
        wake(&mut shop, &former).await.context(data)?;
    }
    for (number, step) in [(4, "messages::before-sent"), (5, BEFORE_COMMIT)] {
        shop.restart(&format!("{step}=1*return(stop)"), &PATIENT)
            .await?;
        let asked = shop.begin([publish(ORDERS, step)]);
        shop.system.cluster.wait_stopped(&shop.adapter).await?;
        let former = take_over(&mut shop, number).await?;
        shop.ordered(asked, step).await?;
        shop.check().await?;
        wake(&mut shop, &former).await.context(step)?;
    }
    Ok(())
}

/// A copy with these flags never ends the session of a holder.
const PATIENT: [&str; 2] = ["--takeover-after", "1h"];

/// Lets a new copy replace the paused holder. Returns the former one.
async fn take_over(shop: &mut Shop, number: u32) -> anyhow::Result<ProcessName> {
    let former = std::mem::replace(&mut shop.adapter, ProcessName::copy(EVENTS, number));
    shop.start("", &[]).await?;
    shop.wait_logged(CONNECTED).await?;
    Ok(former)
}

/// A former holder goes on, and publishes nothing.
async fn wake(shop: &mut Shop, former: &ProcessName) -> anyhow::Result<()> {
    let log = shop.system.cluster.slot(former)?.log().to_owned();
    let standbys = || {
        anyhow::Ok(
            std::fs::read_to_string(&log)?
                .matches("standing by")
                .count(),
        )
    };
    let before = standbys()?;
    shop.system.cluster.resume(former)?;
    triumvir_tests::wait("the former holder to stand by", async || {
        Ok((standbys()? > before).then_some(()).ok_or("not yet"))
    })
    .await?;
    shop.check().await?;
    shop.system.cluster.kill(former).await?;
    Ok(shop.system.cluster.remove_slot(former)?)
}

/// The connection breaks, so librdkafka repeats its request. The first one arrives while the next batch is open. With the same
/// epoch, it would commit that batch, complete or not.
async fn a_repeated_commit_does_not_end_the_next_batch(
    shop: &mut Shop,
    delayer: &Delayer,
) -> anyhow::Result<()> {
    shop.restart(&format!("{BEFORE_COMMIT}=1*off->1*return(stop)"), &PATIENT)
        .await?;
    let held = delayer.hold(END_TXN);
    shop.order("repeated").await?;
    let mut held = held.await?;
    held.client = None;
    shop.drain().await?;
    let asked = shop.begin([publish(ORDERS, "open")]);
    shop.system.cluster.wait_stopped(&shop.adapter).await?;
    held.deliver().await?;
    // The next start ends the transaction. If that was committed, the message would not be sent again.
    shop.restart("", &PATIENT).await?;
    shop.ordered(asked, "open").await?;
    shop.check().await?;
    ensure!(
        shop.count("open", Isolation::Uncommitted).await? == 2,
        "the late request has committed it"
    );
    Ok(())
}
