//! A cluster, a Kafka broker and its judge, and an adapter that a test restarts as it likes.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::json;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use triumvir_client::{CommitError, Publish, TxnId, publish, put};
use triumvir_testkit::{Cluster, Faults, Kafka, ProcessName};
use triumvir_tests::{DEADLINE, Setup, System, path};

use super::judge::{Isolation, Judge};
use crate::brokers::nats::{EVENTS, Stored, events, first_of};
use crate::brokers::{commit, refused};

/// The topic of [`Shop::order`]. It has one partition.
pub(super) const ORDERS: &str = "orders";
pub(super) const CONNECTED: &str = "connected to the message broker";

pub(super) struct Shop {
    /// Declared before the server, so that it ends first.
    pub(super) system: System,
    pub(super) judge: Judge,
    pub(super) server: Kafka,
    /// The process that the methods mean.
    pub(super) adapter: ProcessName,
    /// The flags that tell the adapter where the broker is.
    pub(super) place: Vec<String>,
    /// What [`ORDERS`] must contain.
    pub(super) wanted: Vec<Stored>,
    /// The length of the adapter's log at its last start.
    logged: usize,
}

/// A commit that may wait for the adapter.
pub(super) type Asked = JoinHandle<anyhow::Result<TxnId>>;

impl Shop {
    /// The adapter does not run yet.
    pub(super) async fn new(server: Kafka) -> anyhow::Result<Self> {
        let judge = Judge::start(server.address())?;
        let system = System::start_with(Setup::no_timeouts().default_name()).await?;
        judge.create(ORDERS, 1, &[]).await?;
        Ok(Self {
            system,
            judge,
            adapter: events(),
            place: vec![
                format!("--url={}", server.url()),
                format!(
                    "--properties={}",
                    path("tests/brokers/kafka/patient.properties").display()
                ),
            ],
            server,
            wanted: Vec::new(),
            logged: 0,
        })
    }

    /// Kills the adapter if it runs, and starts it.
    pub(super) async fn start(&mut self, failpoints: &str, flags: &[&str]) -> anyhow::Result<()> {
        let (cluster, adapter) = (&mut self.system.cluster, &self.adapter);
        match cluster.slot(adapter).map(|slot| slot.is_started()) {
            Ok(true) => drop(cluster.kill(adapter).await?),
            Ok(false) => {}
            Err(_) => drop(cluster.add_slot(adapter.clone())?),
        }
        let replicas = &cluster.command_options()?[1];
        let line = [
            "participant",
            "kafka",
            "--name",
            EVENTS,
            "--replicas",
            replicas,
        ];
        let place = self.place.iter().map(String::as_str);
        cluster.set_command(
            adapter,
            line.into_iter().chain(place).chain(flags.iter().copied()),
        )?;
        let faults = Faults {
            failpoints: failpoints.to_owned(),
            ..Faults::default()
        };
        cluster.set_next_faults(adapter, faults)?;
        self.logged = std::fs::read(cluster.slot(adapter)?.log()).map_or(0, |log| log.len());
        Ok(cluster.restart(adapter)?)
    }

    /// The same, and waits until it has connected.
    pub(super) async fn restart(&mut self, failpoints: &str, flags: &[&str]) -> anyhow::Result<()> {
        self.start(failpoints, flags).await?;
        self.wait_logged(CONNECTED).await?;
        Ok(self.system.cluster.wait_ready().await?)
    }

    /// Waits until the adapter has logged `words` since its last start.
    pub(super) async fn wait_logged(&mut self, words: &str) -> anyhow::Result<()> {
        let (log, from) = (
            self.system.cluster.slot(&self.adapter)?.log().to_owned(),
            self.logged,
        );
        let probe = async |_: &mut Cluster| {
            let text = std::fs::read_to_string(&log).map_err(|error| error.to_string())?;
            let is_there = text[from..].contains(words).then_some(());
            is_there.ok_or_else(|| "not yet".to_owned())
        };
        let waited_for = format!("the adapter to log {words:?}");
        Ok(self.system.cluster.wait_until(&waited_for, probe).await?)
    }

    /// Commits a transaction with these messages. Tries again while the adapter cannot ask the broker.
    fn commit(
        &self,
        messages: Vec<Publish>,
    ) -> impl Future<Output = Result<TxnId, CommitError>> + use<> {
        let client = self.system.client.clone();
        async move {
            let began = Instant::now();
            loop {
                let ended = commit(|txn| {
                    let order = client
                        .transaction()
                        .id(txn)
                        .at(ORDERS, put(txn.to_string(), "one book"));
                    (messages.iter().cloned()).fold(order, |order, one| order.at(EVENTS, one))
                });
                match ended.await {
                    Err(error)
                        if error.to_string().contains("cannot be asked")
                            && began.elapsed() < DEADLINE => {}
                    ended => return ended,
                }
                sleep(Duration::from_millis(100)).await;
            }
        }
    }

    pub(super) async fn publish(&self, message: Publish) -> anyhow::Result<TxnId> {
        self.publish_all([message]).await
    }

    pub(super) async fn publish_all(
        &self,
        messages: impl IntoIterator<Item = Publish>,
    ) -> anyhow::Result<TxnId> {
        Ok(self.commit(messages.into_iter().collect()).await?)
    }

    pub(super) fn begin(&self, messages: impl IntoIterator<Item = Publish>) -> Asked {
        let commit = self.commit(messages.into_iter().collect());
        tokio::spawn(async { Ok(commit.await?) })
    }

    /// Checks that the adapter votes against a message, with these words.
    pub(super) async fn expect_refused(&self, message: Publish, words: &str) -> anyhow::Result<()> {
        let why = refused(self.commit(vec![message]).await).context(words.to_owned())?;
        ensure!(why.contains(words), "{why}");
        Ok(())
    }

    /// Commits one more message for [`ORDERS`].
    pub(super) async fn order(&mut self, data: &str) -> anyhow::Result<()> {
        self.ordered(self.begin([publish(ORDERS, data)]), data)
            .await
    }

    /// Waits for such a commit.
    pub(super) async fn ordered(&mut self, asked: Asked, data: &str) -> anyhow::Result<()> {
        self.wanted.push(first_of(asked.await??, data));
        Ok(())
    }

    /// Publishes another order, and checks the whole topic when nothing is left to publish.
    pub(super) async fn check(&mut self) -> anyhow::Result<()> {
        self.order("check").await?;
        self.drain().await?;
        self.judge.wait_stored(ORDERS, &self.wanted).await
    }

    /// Waits until the outbox is empty.
    pub(super) async fn drain(&self) -> anyhow::Result<()> {
        self.system.wait_none_listed(EVENTS).await
    }

    pub(super) async fn settle(&self, txn: TxnId, end: &str) -> anyhow::Result<()> {
        let settled = self.system.settle(EVENTS, txn, end).await?;
        ensure!(settled.status == Some(0), "{settled:?}");
        Ok(())
    }

    /// How often a consumer gets a message with this content from [`ORDERS`].
    pub(super) async fn count(&self, data: &str, isolation: Isolation) -> anyhow::Result<usize> {
        let all = self.judge.read(ORDERS, isolation).await?;
        Ok(all.iter().filter(|one| one.stored().1 == data).count())
    }

    /// Deletes the adapter's group, as if its offsets had expired.
    pub(super) async fn delete_receipts(&self) -> anyhow::Result<()> {
        let all = self.judge.ask(json!({"do": "transactions"})).await?;
        let mut ids = all.as_object().context("a map")?.keys();
        let id = ids.find(|id| !id.ends_with(".check")).context("no id")?;
        let has_ended = |all: &serde_json::Value| all[id] == "CompleteCommit";
        self.judge
            .wait_answer(json!({"do": "transactions"}), has_ended)
            .await?;
        let deleted = self.judge.ask(json!({"do": "delete-group", "name": id}));
        deleted.await.map(drop)
    }
}
