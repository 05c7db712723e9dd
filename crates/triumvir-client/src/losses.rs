//! Calls about commits that a participant's store may have lost.

use triumvir_wire::v1::cluster_client::ClusterClient;
use triumvir_wire::v1::journals_client::JournalsClient;
use triumvir_wire::{Failure, v1};

use crate::Client;

impl Client {
    /// Records that a participant's store may have lost commits. The adapter of a database calls this.
    ///
    /// # Errors
    ///
    /// It is unknown whether this was recorded. Retrying is safe.
    pub async fn report_loss(&self, cluster: &str, loss: v1::Loss) -> Result<(), Failure> {
        let request = v1::ReportLossRequest {
            cluster: cluster.to_owned(),
            loss: Some(loss),
        };
        let send =
            |link, request| async move { ClusterClient::new(link).report_loss(request).await };
        self.change(request, send).await.map(drop)
    }

    /// Stops showing the commits that the store of `participant` may have lost. Returns them, if there were any.
    ///
    /// # Errors
    ///
    /// The cluster did not answer, or there is no such participant. Retrying is safe.
    pub async fn acknowledge_loss(
        &self,
        participant: &str,
        because: &str,
    ) -> Result<Option<v1::Loss>, Failure> {
        let request = v1::AcknowledgeLossRequest {
            participant: participant.to_owned(),
            because: because.to_owned(),
        };
        let send =
            |link, request| async move { ClusterClient::new(link).acknowledge_loss(request).await };
        Ok(self.change(request, send).await?.loss)
    }

    /// Has a copy of a participant inspect or repair its journal. This is what `triumvir journal` calls.
    ///
    /// # Errors
    ///
    /// It is unknown whether the order was carried out. Retrying is safe.
    #[doc(hidden)]
    pub async fn order_journal(
        &self,
        order: v1::JournalOrder,
    ) -> Result<v1::JournalAnswer, Failure> {
        let send = |link, request| async move { JournalsClient::new(link).order(request).await };
        match order.action() {
            v1::JournalAction::Inspect | v1::JournalAction::List => self.read(order, send).await,
            _ => self.change(order, send).await,
        }
    }
}
