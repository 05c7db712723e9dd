//! Sends a snapshot to another replica, and receives one, in pieces.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt as _};
use openraft::raft::SnapshotResponse;
use tonic::{Status, Streaming};
use triumvir_wire::v1;

use crate::codec;
use crate::peer_client::{CallError, PeerClient};
use crate::shelf::{Done, Rows};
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
    let counter = sent.clone();
    // The transport sends the pieces while we wait for the answer.
    let pieces = pieces(peer.envelope(), vote, snapshot).inspect(move |_| {
        counter.fetch_add(1, Ordering::Relaxed);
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
    let packs = futures::stream::unfold((rows, Done::default()), |(rows, mut done)| async {
        let read =
            triumvir_storage::spawn_blocking(move || (rows.next_pack(&mut done), (rows, done)));
        let (pack, rest) = read.await.ok()?;
        let piece = v1::SnapshotPiece {
            rows: pack.ok()??,
            ..v1::SnapshotPiece::default()
        };
        Some((piece, rest))
    });
    futures::stream::iter(std::iter::once(first).chain(rest)).chain(packs)
}

/// Receives the pieces after `first` and assembles the snapshot.
pub(crate) async fn receive(
    first: v1::SnapshotPiece,
    mut rest: Streaming<v1::SnapshotPiece>,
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
    let mut packs: Vec<Bytes> = Vec::new();
    while let Some(piece) = rest.message().await? {
        packs.extend(Some(piece.rows).filter(|pack| !pack.is_empty()));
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
    let rows = Rows::Packed(packs);
    if rows.count().ok() != Some(head.row_count) {
        return Err(Status::invalid_argument("rows of the snapshot are missing"));
    }
    Ok((
        vote,
        Snapshot {
            meta,
            snapshot: SnapshotContents {
                state: data.freeze(),
                used,
                rows,
            },
        },
    ))
}
