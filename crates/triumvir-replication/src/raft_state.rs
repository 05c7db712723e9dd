//! Reads Raft's own state, for callers that may be cancelled.

use openraft::RaftState;
use openraft::errors::Fatal;
use tokio::sync::oneshot;

use crate::machine::Raft;
use crate::types::TypeConfig;

/// Like `Raft::with_raft_state`, which logs an error if its caller is gone. Here that is normal:
/// another replica gives up its call when this one is slow.
pub(crate) async fn read<T: Send + 'static>(
    raft: &Raft,
    read: impl FnOnce(&RaftState<TypeConfig>) -> T + Send + 'static,
) -> Result<T, Fatal<TypeConfig>> {
    let (reply, answer) = oneshot::channel();
    raft.external_request(|state| drop(reply.send(read(state))))
        .await?;
    answer.await.map_err(|_| Fatal::Stopped)
}
