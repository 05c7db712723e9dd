//! Finds replicas whose addresses have changed, and writes the new addresses into the membership.
//!
//! A member's address is in the membership. If it does not answer there, it may be at the address in this replica's own
//! settings, or at the one that it has named itself. Only an answer with its id and its disk counts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use tokio::time::{MissedTickBehavior, interval};
use triumvir_replication::{Member, ReplicatedLog};
use triumvir_wire::ids;

use crate::members::bootstrap;
use crate::state::handle::Shared;

/// How often to look.
const CHECK_EVERY: Duration = Duration::from_secs(2);
/// How long there is no leader before this replica logs the addresses that it tries, and how often it repeats that.
const LOG_EVERY: Duration = Duration::from_secs(10);

/// Looks again and again. Returns when the owner has ended.
pub(crate) async fn run(shared: Arc<Shared>, log: ReplicatedLog) {
    let mut ticks = interval(CHECK_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut alone_since = Instant::now();
    while !shared.inbox.is_closed() {
        ticks.tick().await;
        let members = log.members();
        let members: BTreeMap<_, _> = members.voters.into_iter().chain(members.learners).collect();
        let places = members
            .iter()
            .map(|(replica, member)| (*replica, places(&shared, *replica, member)));
        let places: BTreeMap<_, _> = places.collect();
        let looks = members.iter().map(|(replica, member)| {
            let places = &places[replica];
            async { (*replica, find(&shared, *replica, member, places).await) }
        });
        for (replica, found) in join_all(looks).await {
            if let Some(address) = found {
                take(&shared, &log, replica, &members[&replica], address).await;
            }
        }
        // Raft also remembers a leader that does not answer.
        if shared.health.borrow().no_leader().is_none() {
            alone_since = Instant::now();
        } else if alone_since.elapsed() >= LOG_EVERY {
            alone_since = Instant::now();
            tracing::warn!(tried = text(&places, shared.config.replica), "no leader");
        }
    }
}

/// The addresses at which a member may be, beginning with that in the membership.
fn places(shared: &Shared, replica: u64, member: &Member) -> Vec<String> {
    let config = &shared.config;
    let (named, configured) = match replica == config.replica {
        true => (None, Some(config.advertised())),
        false => (
            shared.named.get(replica),
            config.initial_cluster.members().get(&replica).cloned(),
        ),
    };
    let mut places = vec![member.address.clone()];
    for place in named.into_iter().chain(configured) {
        if !places.contains(&place) {
            places.push(place);
        }
    }
    places
}

/// The first of the `places` at which the member answers. Asks nobody if there is only one.
async fn find(shared: &Shared, replica: u64, member: &Member, places: &[String]) -> Option<String> {
    for place in places.iter().filter(|_| places.len() > 1) {
        let answer = bootstrap::identify(shared, place).await;
        let is_member = answer.is_some_and(|answer| {
            let disk = ids::disk("disk", &answer.disk);
            answer.cluster == shared.config.cluster
                && answer.replica == replica
                && (member.disk == 0 || disk.is_ok_and(|disk| disk.0 == member.disk))
        });
        if is_member {
            return Some(place.clone());
        }
    }
    None
}

/// Uses the address from now on. The leader also tells the others.
async fn take(
    shared: &Shared,
    log: &ReplicatedLog,
    replica: u64,
    member: &Member,
    address: String,
) {
    if replica != shared.config.replica {
        log.override_address(replica, address.clone());
    }
    if address == member.address || !log.leadership().borrow().is_leader {
        return;
    }
    match log.set_address(replica, address.clone()).await {
        Ok(()) => tracing::info!(
            replica,
            from = member.address,
            to = address,
            "replica has moved"
        ),
        Err(error) => tracing::debug!(replica, %error, "the new address is not stored yet"),
    }
}

/// Where this replica looks for the others.
fn text(places: &BTreeMap<u64, Vec<String>>, own: u64) -> String {
    let others = places.iter().filter(|(replica, _)| **replica != own);
    let others =
        others.map(|(replica, places)| format!("replica {replica} at {}", places.join(" and ")));
    others.collect::<Vec<_>>().join(", ")
}
