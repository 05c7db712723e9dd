//! `Backup`: the replicated state as the content of a backup file.

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt as _};
use tonic::Status;
use triumvir_wire::{ApiError, Code, v1};

use crate::api::service::forward::status;
use crate::backup::restore;
use crate::state::handle::Shared;

pub(super) type Pieces = BoxStream<'static, Result<v1::BackupPiece, Status>>;

const PIECE_BYTES: usize = 1 << 20;

pub(super) async fn pieces(shared: &Shared) -> Result<Pieces, Status> {
    let Some(log) = shared.log.get() else {
        return Err(status(shared, ApiError::from(Code::NoLeader)));
    };
    let saved = log.save().await;
    let saved =
        saved.map_err(|error| status(shared, ApiError::new(Code::Stopped, error.reason)))?;
    let cluster = shared.config.cluster.clone();
    let file = tokio::task::spawn_blocking(move || restore::backup(&cluster, saved)).await;
    let file: Bytes = file.map_err(|error| Status::internal(error.to_string()))?;
    let starts = (0..file.len()).step_by(PIECE_BYTES);
    let piece = move |start| {
        let content = file.slice(start..file.len().min(start + PIECE_BYTES));
        Ok(v1::BackupPiece { content })
    };
    Ok(stream::iter(starts.map(piece)).boxed())
}
