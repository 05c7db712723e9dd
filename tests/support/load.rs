//! Background load: clients commit transactions during a test. At its end, the stores must contain
//! exactly what the clients were told.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use anyhow::{Context as _, ensure};
use futures::TryStreamExt as _;
use tokio::task::JoinSet;
use triumvir_client::{Client, KvReader, add, put};
use triumvir_testkit::Cluster;

use crate::{PARTICIPANTS, System};

/// The maximum number of clients.
const CLIENTS: u64 = 8;
/// How many transactions [`Load::wait_progress`] waits for.
const PROGRESS: u64 = 20;

/// Clients that commit one transaction after the other, each with its own keys.
#[derive(Debug)]
pub struct Load {
    clients: JoinSet<anyhow::Result<()>>,
    committed: Arc<AtomicU64>,
    over: Arc<AtomicBool>,
}

impl Load {
    /// Starts eight clients.
    pub fn start(client: &Client) -> Self {
        Self::start_some(client, CLIENTS)
    }

    /// Starts some clients, at most eight. Fewer leave processor time for tests that run at the same time.
    pub fn start_some(client: &Client, count: u64) -> Self {
        let (committed, over) = (Arc::<AtomicU64>::default(), Arc::<AtomicBool>::default());
        let mut clients = JoinSet::new();
        for number in 0..count {
            let (client, committed, over) = (client.clone(), committed.clone(), over.clone());
            clients.spawn(async move {
                let mut count = 0;
                while !over.load(Ordering::Relaxed) {
                    count += 1;
                    let order = client
                        .transaction()
                        .at(
                            PARTICIPANTS[0],
                            put(format!("order-{number}-{count}"), "one book"),
                        )
                        .at(PARTICIPANTS[1], add(format!("sold-{number}"), 1));
                    order
                        .commit()
                        .await
                        .with_context(|| format!("order {count} of {number}"))?;
                    committed.fetch_add(1, Ordering::Relaxed);
                }
                Ok(())
            });
        }
        Self {
            clients,
            committed,
            over,
        }
    }

    /// Waits until `PROGRESS` more transactions are committed.
    pub async fn wait_progress(&self, system: &mut System) -> anyhow::Result<()> {
        let target = self.committed() + PROGRESS;
        let probe = async |_: &mut Cluster| match self.committed() {
            count if count >= target => Ok(()),
            count => Err(format!("{count} of {target}")),
        };
        Ok(system
            .cluster
            .wait_until("transactions to be committed", probe)
            .await?)
    }

    /// The number of committed transactions.
    #[must_use]
    pub fn committed(&self) -> u64 {
        self.committed.load(Ordering::Relaxed)
    }

    /// Stops the clients. Checks that every commit succeeded and that both stores contain exactly
    /// the committed transactions.
    pub async fn end(self, system: &System) -> anyhow::Result<()> {
        let committed = self.finish().await?;
        let [orders, stock] = PARTICIPANTS.map(|name| system.reader(name));
        Self::check(&orders?, &stock?, committed).await
    }

    /// Stops the clients and checks that every commit succeeded. Returns their number.
    pub async fn finish(mut self) -> anyhow::Result<u64> {
        self.over.store(true, Ordering::Relaxed);
        while let Some(ended) = self.clients.join_next().await {
            ended??;
        }
        Ok(self.committed())
    }

    /// Checks that both stores contain exactly this number of transactions.
    pub async fn check(orders: &KvReader, stock: &KvReader, committed: u64) -> anyhow::Result<()> {
        let mut sum = 0;
        for client in 0..CLIENTS {
            let mut value = stock.get([format!("sold-{client}")]).await?;
            let value = value.pop().flatten();
            sum += value.and_then(|value| value.as_integer()).unwrap_or(0);
        }
        let orders = orders.scan("order-");
        let orders = orders
            .try_fold(0_u64, async |count, _| Ok(count + 1))
            .await?;
        ensure!(
            u64::try_from(sum)? == committed && orders == committed,
            "{sum} sold, {orders} ordered, {committed} reported as committed"
        );
        Ok(())
    }
}
