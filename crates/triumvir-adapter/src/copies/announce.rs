//! Tells the replicas about this copy, and learns whether it reaches a leader.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};
use triumvir_participant::Config;
use triumvir_transport::{Credentials, Expected, Role};
use triumvir_wire::v1;
use triumvir_wire::v1::copies_client::CopiesClient;

use super::State;

const EVERY: Duration = Duration::from_secs(1);
/// The pause in the first seconds, until there is a leader.
const AT_START: Duration = Duration::from_millis(100);
/// A copy that has heard of no leader for so long has none. An election takes much less.
const LEADERLESS_AFTER: Duration = Duration::from_secs(3);

/// When a replica has last said that there is a leader.
#[derive(Debug, Default)]
pub(super) struct Leader(Cell<Option<Instant>>);

impl Leader {
    pub(super) fn is_known(&self) -> bool {
        let heard = self.0.get();
        heard.is_some_and(|heard| heard.elapsed() < LEADERLESS_AFTER)
    }
}

/// Calls all replicas regularly, and whenever `state` changes. Never returns.
pub(super) async fn run(
    config: &Config,
    credentials: &Credentials,
    address: &str,
    mut state: watch::Receiver<State>,
    leader: &Leader,
) {
    let mut clients = BTreeMap::new();
    let mut members = v1::ReplicaDirectory::default();
    let mut calls = FuturesUnordered::new();
    let started = Instant::now();
    loop {
        let reported = members.entries.iter().map(|member| &member.address);
        let addresses: BTreeSet<_> = config.replicas.iter().chain(reported).cloned().collect();
        clients.retain(|address, _| addresses.contains(address));
        let request = request(config, address, &state.borrow_and_update());
        for address in addresses {
            let (expected, timeouts) = (Expected::any(Role::Replica), config.network.timeouts());
            if !clients.contains_key(&address)
                && let Ok(target) = credentials.target(&address, expected, timeouts)
            {
                clients.insert(address, CopiesClient::new(target.channel()));
            }
        }
        for mut client in clients.values().cloned() {
            let request = request.clone();
            calls.push(async move { timeout(EVERY, client.announce(request)).await });
        }
        let hurries = !leader.is_known() && started.elapsed() < LEADERLESS_AFTER;
        let next = Instant::now() + if hurries { AT_START } else { EVERY };
        loop {
            let answer = tokio::select! {
                Some(answer) = calls.next() => answer,
                Ok(()) = state.changed() => break,
                () = sleep_until(next) => break,
            };
            let Ok(Ok(answer)) = answer else {
                continue;
            };
            let answer = answer.into_inner();
            if answer.has_leader {
                leader.0.set(Some(Instant::now()));
            }
            if let Some(newer) = answer.replicas.filter(|new| new.version >= members.version) {
                members = newer;
            }
        }
    }
}

fn request(config: &Config, address: &str, state: &State) -> v1::AnnounceRequest {
    v1::AnnounceRequest {
        cluster: config.cluster.clone(),
        name: config.name.clone(),
        address: address.to_owned(),
        holds: matches!(state, State::Holder { .. }),
        waits: state.waits_for_directory(),
        trouble: match state {
            State::Starting => "the first connection is being opened".to_owned(),
            State::Trouble(why) | State::Problem(why) | State::Refused(why) => why.clone(),
            State::Standby | State::Holder { .. } => String::new(),
        },
    }
}
