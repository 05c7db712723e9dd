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

use super::{State, next_tick};

/// The pause between two rounds of calls, and how long a call may take.
const EVERY: Duration = Duration::from_secs(3);
/// The pause after a round in which no replica has had a leader.
const AGAIN: Duration = Duration::from_secs(1);
/// The same in the first seconds.
const AT_START: Duration = Duration::from_millis(100);
/// A copy that has asked in vain for so long has no leader. An election takes much less.
const LEADERLESS_AFTER: Duration = Duration::from_millis(2500);

/// Whether the replicas say that there is a leader.
#[derive(Debug, Default)]
pub(super) struct Leader {
    was_heard: Cell<bool>,
    /// Since when the copy has asked without hearing of one.
    asked: Cell<Option<Instant>>,
}

impl Leader {
    pub(super) fn is_known(&self) -> bool {
        let is_recent = |asked: Instant| asked.elapsed() < LEADERLESS_AFTER;
        self.was_heard.get() && self.asked.get().is_none_or(is_recent)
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
        let now = Instant::now();
        leader.asked.set(leader.asked.get().or(Some(now)));
        let hurries = !leader.was_heard.get() && started.elapsed() < EVERY;
        let mut next = now + if hurries { AT_START } else { AGAIN };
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
                leader.was_heard.set(true);
                leader.asked.set(None);
                next = next_tick(EVERY);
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
