//! Drains a replica before it stops: it starts no new transactions, finishes those in progress, and
//! transfers the leadership.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use triumvir_replication::TransferError;

use crate::state::handle::Shared;
use crate::state::input::Input;

/// How long a transaction may take to be recorded or aborted after its vote timeout.
const AFTER_VOTES: Duration = Duration::from_secs(1);

/// Drains this replica.
///
/// It takes at most the drain timeout, and at most the vote timeout plus [`AFTER_VOTES`]. By then every
/// transaction is recorded or aborted. A recorded transaction that has not ended by then waits for a
/// participant that is down. The next leader continues it.
pub(crate) async fn drain(shared: &Arc<Shared>) {
    tracing::info!("draining; new transactions are refused");
    if shared.inbox.send(Input::Drain).await.is_err() {
        return;
    }
    let mut view = shared.view.clone();
    let idle = view.wait_for(|view| view.idle);
    let config = &shared.config;
    let most = config
        .drain_timeout
        .min(config.vote_timeout.saturating_add(AFTER_VOTES));
    let until = Instant::now() + most;
    if timeout_at(until, idle).await.is_err() {
        tracing::warn!("transactions are still in progress; the next leader continues them");
    }
    transfer_leadership(shared).await;
    // Clients connected here may still wait for answers that this replica forwards from the new leader.
    shared.calls.close();
    if timeout_at(until, shared.calls.wait()).await.is_err() {
        tracing::warn!("calls are still unanswered; their clients must ask another replica");
    }
    let _ = shared.inbox.send(Input::EndSessions).await;
}

/// Transfers the leadership to another replica, if this one leads.
async fn transfer_leadership(shared: &Shared) {
    let Some(log) = shared.log.get() else {
        return;
    };
    match log.transfer_leadership(None).await {
        Ok(leader) => tracing::info!(leader, "transferred the leadership"),
        Err(TransferError::NotLeader { .. } | TransferError::NoTarget) => {}
        Err(error) => {
            tracing::warn!(%error, "could not transfer the leadership; the others will elect a leader")
        }
    }
}
