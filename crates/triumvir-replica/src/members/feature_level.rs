//! The feature level: which additions to the replicated log the cluster uses.
//!
//! A replica can apply only the kinds of records that its version knows. So a leader uses new kinds only
//! after a record has raised the level, and it proposes that record only when every member supports the
//! new level ([`feature_level_max`]). A replica that does not support the level of its log refuses to run.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use triumvir_replication::ReplicatedLog;
use triumvir_wire::versions::feature_level_max;

use crate::ReplicaError;
use crate::members::bootstrap;
use crate::state::handle::Shared;
use crate::state::input::Input;
use crate::state::view::View;

/// How often the leader asks the members for their levels, while it supports a higher level than the
/// cluster uses.
const ASK_EVERY: Duration = Duration::from_secs(2);

/// Fails if this version does not support `level`.
pub(crate) fn check(level: u32) -> Result<(), ReplicaError> {
    let supported = feature_level_max();
    match level > supported {
        true => Err(ReplicaError::FeatureLevel { level, supported }),
        false => Ok(()),
    }
}

/// While this replica leads: if all members support a higher level than the cluster uses, reports that
/// level to the owner. Returns when the owner has ended.
pub(crate) async fn run(shared: Arc<Shared>) {
    let mut view = shared.view.clone();
    let is_due = |view: &View| view.leading.is_some() && view.feature_level < feature_level_max();
    while let Ok(level) = view.wait_for(is_due).await.map(|view| view.feature_level) {
        if let Some(common) = common_level(&shared).await
            && common > level
            && shared
                .inbox
                .send(Input::FeatureLevel { level: common })
                .await
                .is_err()
        {
            return;
        }
        sleep(ASK_EVERY).await;
    }
}

/// The highest level that every member supports. `None` unless all of them answer.
async fn common_level(shared: &Shared) -> Option<u32> {
    let members = shared.log.get().map(ReplicatedLog::members)?;
    let members = members.voters.into_iter().chain(members.learners);
    let others = members.filter(|(replica, _)| *replica != shared.config.replica);
    let asked = others.map(|(_, member)| async move {
        let answer = bootstrap::identify(shared, &member.address).await?;
        Some(answer.feature_level_max)
    });
    let answers = futures::future::join_all(asked).await;
    let answers: Option<Vec<u32>> = answers.into_iter().collect();
    let lowest = answers?.into_iter().min();
    Some(lowest.map_or(feature_level_max(), |lowest| {
        lowest.min(feature_level_max())
    }))
}
