//! The calls that save the state of the cluster, and that an operator needs after a restore.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Streaming;
use triumvir_wire::v1::cluster_client::ClusterClient;
use triumvir_wire::{Code, Failure, v1};

use crate::Client;
use crate::call::{CallError, call};
use crate::stub::timed;

/// Before a backup that has broken off is begun again.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

impl Client {
    /// The state of the cluster, as the content of a file for `triumvir backup restore`. It can be large, so the timeout
    /// applies to its beginning and to each further piece.
    ///
    /// # Errors
    ///
    /// No replica answered in time.
    pub async fn backup(&self) -> Result<Bytes, Failure> {
        let deadline = self.deadline();
        loop {
            let begun = call(
                self.replicas(),
                deadline,
                Code::NoAnswer,
                |channel, time| async move {
                    let request = timed(v1::BackupRequest {}, time);
                    ClusterClient::new(channel).backup(request).await
                },
            );
            let pieces = begun.await.map_err(CallError::into_read_failure)?;
            match self.read_backup(pieces).await {
                Err(_) if Instant::now() + RETRY_PAUSE < deadline => sleep(RETRY_PAUSE).await,
                saved => return saved,
            }
        }
    }

    async fn read_backup(&self, mut pieces: Streaming<v1::BackupPiece>) -> Result<Bytes, Failure> {
        let broken =
            |why: &str| Failure::new(Code::NoAnswer, format!("the backup broke off: {why}"));
        let mut file = BytesMut::new();
        loop {
            let next = timeout_at(self.deadline(), pieces.message()).await;
            let next = next.map_err(|_| broken("its next piece did not come in time"))?;
            match next.map_err(|status| broken(status.message()))? {
                Some(piece) => file.extend_from_slice(&piece.content),
                None => return Ok(file.freeze()),
            }
        }
    }

    /// Tells a replica that a backup is stored, for its metric `triumvir_backup_timestamp_seconds`.
    ///
    /// # Errors
    ///
    /// No replica answered in time.
    pub async fn report_backup(&self) -> Result<(), Failure> {
        let send =
            |link, request| async move { ClusterClient::new(link).report_backup(request).await };
        self.change(v1::ReportBackupRequest {}, send)
            .await
            .map(drop)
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
        let send = |link, request| async move { ClusterClient::new(link).lost(request).await };
        match request.action {
            Some(_) => self.change(request, send).await,
            None => self.read(request, send).await,
        }
    }
}
