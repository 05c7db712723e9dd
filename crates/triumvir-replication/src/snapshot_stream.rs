//! Sends a snapshot to another replica, and receives one, in pieces.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use futures::{Stream, StreamExt as _};
use openraft::raft::SnapshotResponse;
use tokio::time::Instant;
use tonic::{Status, Streaming};
use triumvir_wire::v1;

use crate::codec;
use crate::peer_client::{CallError, PeerClient};
use crate::shelf::Rows;
use crate::snapshots::Staged;
use crate::types::{Snapshot, SnapshotContents, TypeConfig, Vote};

/// Size of a piece, well below the message limit.
const PIECE_BYTES: usize = 1 << 20;

/// Sends `snapshot` and waits until it is installed. Times out after `limit` without progress.
pub(crate) async fn send(
    peer: &PeerClient,
    vote: Vote,
    snapshot: Snapshot,
    limit: Duration,
) -> Result<SnapshotResponse<TypeConfig>, CallError> {
    let mut client = peer.client()?;
    let sent = Arc::new(AtomicU64::new(0));
    let (counter, catch_up, began) = (sent.clone(), peer.peers.catch_up.clone(), Instant::now());
    // The transport sends the pieces while we wait for the answer.
    let pieces = pieces(peer.envelope(), vote, snapshot).inspect(move |_| {
        counter.fetch_add(1, Ordering::Relaxed);
        catch_up.on_progress(began);
    });
    let mut answer = std::pin::pin!(client.install_snapshot(pieces));
    let mut seen = 0;
    let response = loop {
        if let Ok(response) = tokio::time::timeout(limit, &mut answer).await {
            break response?.into_inner();
        }
        let now = sent.load(Ordering::Relaxed);
        if now == seen {
            return Err(CallError::Timeout);
        }
        seen = now;
    };
    peer.peers.catch_up.on_progress(began);
    Ok(SnapshotResponse {
        vote: codec::vote_from(response.vote)?,
    })
}

fn pieces(
    envelope: Option<v1::ReplicaEnvelope>,
    vote: Vote,
    snapshot: Snapshot,
) -> impl Stream<Item = v1::SnapshotPiece> + Send + 'static {
    let Snapshot {
        meta,
        snapshot:
            SnapshotContents {
                state: data,
                used,
                rows,
            },
    } = snapshot;
    let head = v1::SnapshotHead {
        vote: Some(codec::vote(&vote)),
        meta: Some(codec::snapshot_meta(&meta, &used)),
        size_bytes: data.len() as u64,
        // The receiver refuses a snapshot whose rows cannot be read here.
        row_count: rows.count().unwrap_or(u64::MAX),
    };
    let first = v1::SnapshotPiece {
        envelope,
        head: Some(head),
        ..v1::SnapshotPiece::default()
    };
    let size = data.len();
    let rest = (0..size)
        .step_by(PIECE_BYTES)
        .map(move |start| v1::SnapshotPiece {
            data: data.slice(start..size.min(start + PIECE_BYTES)),
            ..v1::SnapshotPiece::default()
        });
    let packs = rows.packs().filter_map(|pack| {
        std::future::ready(pack.ok().map(|rows| v1::SnapshotPiece {
            rows,
            ..v1::SnapshotPiece::default()
        }))
    });
    futures::stream::iter(std::iter::once(first).chain(rest)).chain(packs)
}

/// Receives the pieces after `first` and assembles the snapshot. Its rows go to the disk as they come.
pub(crate) async fn receive(
    first: v1::SnapshotPiece,
    mut rest: Streaming<v1::SnapshotPiece>,
    staged: &Arc<Staged>,
) -> Result<(Vote, Snapshot), Status> {
    let malformed = |error: codec::DecodeError| Status::invalid_argument(error.to_string());
    let head = first
        .head
        .ok_or_else(|| Status::invalid_argument("the snapshot head is missing"))?;
    let vote = codec::vote_from(head.vote).map_err(malformed)?;
    let meta = head
        .meta
        .ok_or_else(|| Status::invalid_argument("the snapshot metadata is missing"))?;
    let (meta, used) = codec::snapshot_meta_from(meta).map_err(malformed)?;
    let mut data = BytesMut::from(&first.data[..]);
    let mut row_count = 0;
    while let Some(piece) = next_piece(&mut rest, staged).await? {
        let added = staged.add(piece.rows).await;
        row_count += added.map_err(|error| Status::aborted(error.to_string()))? as u64;
        data.extend_from_slice(&piece.data);
        if data.len() as u64 > head.size_bytes {
            break;
        }
    }
    if data.len() as u64 != head.size_bytes {
        let reason = format!(
            "expected a snapshot of {} bytes, received {}",
            head.size_bytes,
            data.len()
        );
        return Err(Status::invalid_argument(reason));
    }
    if row_count != head.row_count {
        return Err(Status::invalid_argument("rows of the snapshot are missing"));
    }
    Ok((
        vote,
        Snapshot {
            meta,
            snapshot: SnapshotContents {
                state: data.freeze(),
                used,
                rows: Rows::Staged(staged.clone()),
            },
        },
    ))
}

/// Gives way to a later transfer. The sender of this one may be a leader whose machine is lost.
async fn next_piece(
    rest: &mut Streaming<v1::SnapshotPiece>,
    staged: &Staged,
) -> Result<Option<v1::SnapshotPiece>, Status> {
    tokio::select! {
        biased;
        () = staged.superseded() => Err(Status::aborted("a later snapshot has come")),
        piece = rest.message() => piece,
    }
}
