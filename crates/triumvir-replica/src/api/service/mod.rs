//! What the replica does for its callers, whether they come over gRPC or HTTP. It checks requests, forwards them to the leader,
//! and gives every error its code and reason. It keeps no state about transactions.

mod answer;
mod attendance;
pub(super) mod begin;
mod checked;
pub(super) mod cluster;
mod commit;
mod deadline;
pub(super) mod forward;
mod holds;
mod limited;
mod outside;
mod sagas;
mod transactions;
mod turns;
pub(super) mod watch;

use std::sync::Arc;

pub(super) use self::forward::Call;
use crate::state::handle::Shared;

/// The calls of applications at one replica.
#[derive(Clone, Debug)]
pub(super) struct Service {
    pub(super) shared: Arc<Shared>,
}

impl Service {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }
}
