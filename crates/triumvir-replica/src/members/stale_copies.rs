//! Advances this replica's start counter, by which the others recognise a stale copy of its data directory. See
//! `state::start_counters`.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::state::handle::Shared;

/// How often a running replica counts on.
const COUNT_EVERY: Duration = Duration::from_secs(10);
/// How long a replica follows or leads before it tells its number. A leader recognises an old copy sooner. Otherwise, the
/// newest folder would look old after that.
const TELL_AFTER: Duration = Duration::from_secs(2);

/// Counts on again and again. Returns when the owner has ended.
pub(crate) async fn run(shared: Arc<Shared>) {
    while shared.view().leader.is_none() && !shared.inbox.is_closed() {
        sleep(TELL_AFTER / 4).await;
    }
    sleep(TELL_AFTER).await;
    shared.starts.begin_telling();
    while !shared.inbox.is_closed() {
        sleep(COUNT_EVERY).await;
        shared.starts.count();
    }
}
