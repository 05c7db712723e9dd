//! The calls that save the state of the cluster, and that an operator needs after a restore.

use bytes::{Bytes, BytesMut};
use tonic::Response;
use triumvir_wire::v1::cluster_client::ClusterClient;
use triumvir_wire::{Code, Failure, v1};

use crate::Client;
use crate::call::{CallError, call};
use crate::losses::or_default;
use crate::stub::timed;

impl Client {
    /// The state of the cluster, as the content of a file for `triumvir backup restore`.
    ///
    /// # Errors
    ///
    /// No replica answered in time.
    pub async fn backup(&self) -> Result<Bytes, Failure> {
        let saved = call(
            self.replicas(),
            self.deadline(),
            Code::NoAnswer,
            |channel, time| async move {
                let request = timed(v1::BackupRequest {}, time);
                let mut pieces = ClusterClient::new(channel)
                    .backup(request)
                    .await?
                    .into_inner();
                let mut file = BytesMut::new();
                while let Some(piece) = pieces.message().await? {
                    file.extend_from_slice(&piece.content);
                }
                Ok(Response::new(file.freeze()))
            },
        );
        saved.await.map_err(CallError::into_read_failure)
    }

    /// Tells a replica that a backup is stored, for its metric `triumvir_backup_timestamp_seconds`.
    ///
    /// # Errors
    ///
    /// No replica answered in time.
    pub async fn report_backup(&self) -> Result<(), Failure> {
        let answer = call(
            self.replicas(),
            self.deadline(),
            Code::NoAnswer,
            |channel, time| async move {
                let request = timed(v1::ReportBackupRequest {}, time);
                or_default(ClusterClient::new(channel).report_backup(request).await)
            },
        );
        answer.await.map(drop).map_err(CallError::into_read_failure)
    }

    /// After a restore: what `action` asks for, or the transactions that only a person can decide.
    ///
    /// # Errors
    ///
    /// [`Code::RestoreUndecided`] says why this cannot be done now. Repeating the call is safe.
    pub async fn lost(
        &self,
        action: Option<v1::lost_request::Action>,
        because: &str,
    ) -> Result<v1::LostResponse, Failure> {
        let request = v1::LostRequest {
            action,
            because: because.to_owned(),
        };
        let answer = call(
            self.replicas(),
            self.deadline(),
            Code::NoAnswer,
            |channel, time| {
                let request = timed(request.clone(), time);
                async move { ClusterClient::new(channel).lost(request).await }
            },
        );
        answer.await.map_err(|error| error.last)
    }
}
