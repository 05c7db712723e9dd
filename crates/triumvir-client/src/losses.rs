//! Calls about commits that a participant's store may have lost.

use tonic::Response;
use triumvir_wire::v1::cluster_client::ClusterClient;
use triumvir_wire::v1::journals_client::JournalsClient;
use triumvir_wire::{Failure, v1};

use crate::Client;

impl Client {
    /// Records that a participant's store may have lost commits. The adapter of a database calls this. Returns false if
    /// the cluster cannot record that until all replicas are upgraded.
    ///
    /// # Errors
    ///
    /// It is unknown whether this was recorded. Retrying is safe.
    pub async fn report_loss(&self, cluster: &str, loss: v1::Loss) -> Result<bool, Failure> {
        let request = v1::ReportLossRequest {
            cluster: cluster.to_owned(),
            loss: Some(loss),
        };
        let send = |link, request| async move {
            or_default(ClusterClient::new(link).report_loss(request).await)
        };
        Ok(self.change(request, send).await?.recorded)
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

/// The empty answer in place of the refusal of an earlier release, which does not know the method.
pub(crate) fn or_default<T: Default>(
    answer: Result<Response<T>, tonic::Status>,
) -> Result<Response<T>, tonic::Status> {
    use tonic::Code::{PermissionDenied, Unimplemented};
    match answer {
        // With certificates, a method without a row in the table of permissions is denied.
        Err(status) if matches!(status.code(), Unimplemented | PermissionDenied) => {
            Ok(Response::new(T::default()))
        }
        answer => answer,
    }
}
