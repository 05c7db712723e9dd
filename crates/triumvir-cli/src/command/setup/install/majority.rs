//! Keeps a restart from taking the cluster's majority away.

use futures::future::join_all;
use tokio::time::timeout;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use triumvir_transport::{Expected, Role, Timeouts};
use triumvir_wire::v1::Member;

use super::source::{ANSWER_TIME, Source};
use crate::failure::Failure;

/// Refuses the restart of a ready voter while too few others are ready. One that is not ready may need the restart.
pub(super) async fn check(source: &Source) -> Result<(), Failure> {
    let own = triumvir_testkit::get(source.health, "/readyz").await;
    if !own.is_ok_and(|answer| answer.status == 200) {
        return Ok(());
    }
    let status = source.own_status(&source.client()?).await;
    let members = status.map(|status| status.members).unwrap_or_default();
    let (own, others): (Vec<_>, Vec<_>) = members
        .iter()
        .filter(|member| member.voter)
        .partition(|member| member.replica == source.id);
    let asked = others
        .iter()
        .map(async |other| (!is_ready(source, other).await).then_some(other.address.as_str()));
    let unready: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
    // One or two voters cannot spare any, so waiting would not help them.
    let has_majority = 2 * (others.len() - unready.len()) > others.len() + 1;
    if own.is_empty() || unready.is_empty() || has_majority {
        return Ok(());
    }
    let message = format!(
        "nothing was installed: this replica needs a restart, which would stop all commits while {} is not ready",
        unready.join(" or ")
    );
    Err(Failure::usage(message).next(
        "repair that machine first, or install there first: `triumvir cluster status` shows what is wrong. \
         To accept the pause, add --ignore-majority",
    ))
}

/// Asks on the replica's own port, because that of `/readyz` may be open only to the monitoring.
async fn is_ready(source: &Source, member: &Member) -> bool {
    let ask = async {
        let expected = Expected::named(Role::Replica, member.replica);
        let target = source
            .credentials
            .target(&member.address, expected, Timeouts::default());
        let mut client = HealthClient::new(target.ok()?.channel());
        let answer = client.check(HealthCheckRequest::default()).await.ok()?;
        Some(answer.get_ref().status())
    };
    timeout(ANSWER_TIME, ask).await == Ok(Some(ServingStatus::Serving))
}
