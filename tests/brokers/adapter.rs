//! A cluster with one adapter for messages, which a test restarts as it likes.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use triumvir_client::{CommitError, Publish, TxnId};
use triumvir_testkit::Faults;
use triumvir_tests::{DEADLINE, Setup, System};

use super::nats::{EVENTS, events};
use super::{commit, refused, start};

/// A commit that may wait for the adapter.
pub(super) type Asked = JoinHandle<Result<TxnId, CommitError>>;

/// The adapter is the participant [`EVENTS`].
pub(super) struct Adapter {
    pub(super) system: System,
}

impl Adapter {
    pub(super) async fn start(setup: Setup, url: String) -> anyhow::Result<Self> {
        let system = start(setup, EVENTS, url).await?;
        Ok(Self { system })
    }

    /// Kills the adapter if it runs, and starts it.
    pub(super) async fn restart(&mut self, failpoints: &str) -> anyhow::Result<()> {
        let cluster = &mut self.system.cluster;
        if cluster.slot(&events())?.is_started() {
            cluster.kill(&events()).await?;
        }
        let faults = Faults {
            failpoints: failpoints.to_owned(),
            ..Faults::default()
        };
        cluster.set_next_faults(&events(), faults)?;
        cluster.restart(&events())?;
        Ok(cluster.wait_ready().await?)
    }

    /// Commits messages, and lets the adapter die at a step of publishing them.
    pub(super) async fn die(&mut self, step: &str, messages: &[Publish]) -> anyhow::Result<Asked> {
        self.drain().await?;
        self.restart(&format!("{step}=return(kill)")).await?;
        let asked = self.begin(messages);
        self.system.wait_killed(&events()).await?;
        Ok(asked)
    }

    /// Commits messages. Tries again while the adapter cannot ask the broker.
    pub(super) fn begin(&self, messages: &[Publish]) -> Asked {
        let (client, messages) = (self.system.client.clone(), messages.to_vec());
        tokio::spawn(async move {
            let began = Instant::now();
            loop {
                let ended = commit(|txn| {
                    let empty = client.transaction().id(txn);
                    (messages.iter().cloned()).fold(empty, |all, one| all.at(EVENTS, one))
                });
                match ended.await {
                    Err(error)
                        if error.to_string().contains("cannot be asked")
                            && began.elapsed() < DEADLINE => {}
                    ended => return ended,
                }
                sleep(Duration::from_millis(100)).await;
            }
        })
    }

    pub(super) async fn publish(&self, messages: &[Publish]) -> anyhow::Result<TxnId> {
        Ok(self.begin(messages).await??)
    }

    /// Checks that the adapter votes against a message, with these words.
    pub(super) async fn expect_refused(&self, message: Publish, words: &str) -> anyhow::Result<()> {
        let why = refused(self.begin(&[message]).await?).context(words.to_owned())?;
        ensure!(why.contains(words), "{why}");
        Ok(())
    }

    /// Waits until the outbox is empty.
    pub(super) async fn drain(&self) -> anyhow::Result<()> {
        self.system.wait_none_listed(EVENTS).await
    }

    pub(super) async fn wait_listed(&mut self, words: &str) -> anyhow::Result<()> {
        self.system.wait_listed(EVENTS, words).await
    }

    pub(super) async fn settle(&self, txn: TxnId, end: &str) -> anyhow::Result<()> {
        let settled = self.system.settle(EVENTS, txn, end).await?;
        ensure!(settled.status == Some(0), "{settled:?}");
        Ok(())
    }
}
