//! Stops this replica when it was removed from the cluster. While it leads, it also finishes membership
//! changes that an earlier leader left incomplete.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{MissedTickBehavior, interval};
use triumvir_replication::ReplicatedLog;

use crate::ReplicaError;
use crate::members::bootstrap;
use crate::state::handle::Shared;

/// How often to check this replica's own log.
const CHECK_EVERY: Duration = Duration::from_millis(500);
/// Once in this number of checks, this replica also asks the others whether it was removed: Raft may never
/// send the log entry of the removal to the removed replica.
const ASK_EVERY: u64 = 4;

/// Waits until it is certain that this replica was removed.
pub(crate) async fn removed(shared: &Shared) -> ReplicaError {
    let own = shared.config.replica;
    let mut ticks = interval(CHECK_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for check in 0_u64.. {
        ticks.tick().await;
        let Some(log) = shared.log.get() else {
            continue;
        };
        if log.is_removed(own) {
            break;
        }
        if log.leadership().borrow().is_leader {
            if let Err(error) = log.finish_change().await {
                tracing::debug!(%error, "a membership change is still incomplete");
            }
        } else if check.is_multiple_of(ASK_EVERY) && others_know_removal(shared, log).await {
            break;
        }
    }
    tracing::error!("this replica was removed from the cluster; stopping");
    ReplicaError::Removed { replica: own }
}

/// Whether another replica knows that this one was removed.
async fn others_know_removal(shared: &Shared, log: &ReplicatedLog) -> bool {
    let members = log.members();
    let members = members.voters.into_iter().chain(members.learners);
    let initial = shared.config.initial_cluster.members().clone();
    let mut addresses: BTreeMap<u64, String> = initial;
    addresses.extend(members.map(|(replica, member)| (replica, member.address)));
    addresses.remove(&shared.config.replica);
    let asked = addresses
        .values()
        .map(|address| bootstrap::identify(shared, address));
    let answers = futures::future::join_all(asked).await;
    let mut answers = answers.into_iter().flatten();
    answers.any(|answer| answer.cluster == shared.config.cluster && answer.removed)
}
