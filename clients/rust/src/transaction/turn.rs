//! Keeps the retries of transactions that have blocked each other from doing so again.

use tokio::time::Instant;
use triumvir_client::Client;

use crate::cluster::Cluster;

/// A place in the cluster's queue of retries. It ends when it is dropped.
pub(super) struct Turn {
    client: Client,
    id: u128,
}

impl Turn {
    /// Waits for the earlier turns, but not beyond `until`. A single database finds its deadlocks itself, and needs none.
    pub(super) async fn take(cluster: &Cluster, until: Instant) -> Option<Self> {
        let databases = Some(cluster.databases()).filter(|all| all.len() > 1)?;
        let turn = Self {
            client: cluster.client.clone(),
            id: rand::random(),
        };
        let wait = until.saturating_duration_since(Instant::now());
        turn.client.take_turn(turn.id, databases, wait).await;
        Some(turn)
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let (client, id) = (self.client.clone(), self.id);
            runtime.spawn(async move { client.end_turn(id).await });
        }
    }
}
