//! `Backup`: the replicated state as the content of a backup file.

use futures::stream::{BoxStream, StreamExt as _, TryStreamExt as _};
use tonic::Status;
use triumvir_wire::{ApiError, Code, v1};

use crate::api::service::forward::status;
use crate::backup::file;
use crate::state::handle::Shared;
use crate::time::clock::own_millis;

pub(super) type Pieces = BoxStream<'static, Result<v1::BackupPiece, Status>>;

pub(super) async fn pieces(shared: &Shared) -> Result<Pieces, Status> {
    let Some(log) = shared.log.get() else {
        return Err(status(shared, ApiError::from(Code::NoLeader)));
    };
    let saved = log.save().await;
    let saved =
        saved.map_err(|error| status(shared, ApiError::new(Code::Stopped, error.reason)))?;
    let backup = v1::Backup {
        cluster: shared.config.cluster.clone(),
        at_millis: own_millis(),
        ..saved.backup
    };
    let head = tokio::task::spawn_blocking(move || file::head(&backup, saved.rows_bytes)).await;
    let head = head.map_err(|error| Status::internal(error.to_string()))?;
    let pieces = file::pieces(head, saved.rows).map_ok(|content| v1::BackupPiece { content });
    Ok(pieces
        .map_err(|error| Status::unavailable(error.to_string()))
        .boxed())
}
