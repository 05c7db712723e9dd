//! The replicas that a client knows, with one connection for each, and the choice of the next one
//! to call.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::OnceCell;
use tokio::time::Instant;
use triumvir_transport::{Credentials, Expected, Link, Target, Timeouts};
use triumvir_wire::{Address, Code, Failure};

use crate::BuildError;
use crate::commit_stream::CommitStream;
use crate::id::Ids;
use crate::silence::Silence;

/// The maximum number of replicas that the client remembers. The client also adds the
/// addresses of leaders that replicas name.
const REPLICAS_MAX: usize = 16;
/// If the client cannot reach a replica, it ignores for this time that others name it as the leader.
/// Perhaps the leader's address works only between the replicas.
const AVOID: Duration = Duration::from_secs(5);

/// How a client connects.
#[derive(Clone, Debug)]
pub(crate) struct Dialing {
    pub(crate) credentials: Credentials,
    /// Who must answer.
    pub(crate) expected: Expected,
    pub(crate) connect_timeout: Duration,
}

/// The replicas that a client knows.
#[derive(Debug)]
pub(crate) struct Replicas {
    dialing: Dialing,
    known: Mutex<Known>,
    /// Set when the search for a replica that answers has ended. `None` if the client makes none.
    probed: Option<OnceCell<()>>,
    /// The process to which the replicas relay all calls: its address, and who must answer there.
    relay: Option<(String, Expected)>,
    pub(crate) ids: Ids,
}

#[derive(Debug)]
struct Known {
    entries: Vec<Entry>,
    /// The index of the replica to call next.
    preferred: usize,
}

#[derive(Debug)]
struct Entry {
    /// The address as the caller or another replica wrote it.
    given: String,
    /// The address with its scheme. It is different in every entry.
    address: String,
    target: Target,
    /// Created at the first use, because a channel needs a tokio runtime.
    channel: Option<Link>,
    commits: Arc<CommitStream>,
    silence: Arc<Silence>,
    avoid_until: Option<Instant>,
}

/// One replica with an open channel.
#[derive(Clone, Debug)]
pub(crate) struct Replica {
    at: usize,
    /// The address as the caller or another replica wrote it.
    pub(crate) given: String,
    pub(crate) address: String,
    pub(crate) channel: Link,
    pub(crate) commits: Arc<CommitStream>,
    pub(crate) silence: Arc<Silence>,
}

impl Replicas {
    pub(crate) fn new(addresses: &[String], dialing: Dialing) -> Result<Self, BuildError> {
        let mut entries: Vec<Entry> = Vec::new();
        for address in addresses {
            let entry = Entry::new(address, &dialing)?;
            if entries.iter().all(|known| known.address != entry.address) {
                entries.push(entry);
            }
        }
        let preferred = rand::random_range(0..entries.len().max(1));
        let known = Mutex::new(Known { entries, preferred });
        let ids = Ids::default();
        Ok(Self {
            dialing,
            known,
            probed: None,
            relay: None,
            ids,
        })
    }

    /// See [`ClientBuilder::probe_first`](crate::ClientBuilder::probe_first).
    pub(crate) fn probing(self, probe: bool) -> Self {
        let probed = (probe && self.count() > 1).then(OnceCell::new);
        Self { probed, ..self }
    }

    /// The way to the process at `address`: straight, or for a token through these replicas.
    pub(crate) fn process(&self, address: &str, expected: Expected) -> Result<Self, BuildError> {
        let dialing = Dialing {
            expected: expected.clone(),
            ..self.dialing.clone()
        };
        let straight = Self::new(&[address.to_owned()], dialing)?;
        let known = self.lock();
        let is_replica = known.entries.iter().any(|entry| entry.given == address);
        if !self.have_token() || is_replica {
            return Ok(straight);
        }
        let replicas: Vec<_> = known.entries.iter().map(|one| one.given.clone()).collect();
        let mut relayed = Self::new(&replicas, self.dialing.clone())?;
        relayed.lock().preferred = known.preferred;
        relayed.relay = Some((address.to_owned(), expected));
        Ok(relayed)
    }

    /// Before the first call, looks for a replica that answers, if the client is made so.
    pub(crate) async fn probe(&self, deadline: Instant) {
        if let Some(probed) = &self.probed {
            let search = || Box::pin(crate::status::prefer_responsive(self, deadline));
            probed.get_or_init(search).await;
        }
    }

    /// Calls `replica` from now on.
    pub(crate) fn prefer(&self, replica: &Replica) {
        self.lock().preferred = replica.at;
    }

    pub(crate) fn have_token(&self) -> bool {
        self.dialing.credentials.have_token()
    }

    /// The replica to call next. Needs a tokio runtime.
    pub(crate) fn current(&self) -> Replica {
        let mut known = self.lock();
        let at = known.preferred;
        known.replica(at, self.relay.as_ref())
    }

    /// How many addresses the client knows.
    pub(crate) fn count(&self) -> usize {
        self.lock().entries.len()
    }

    /// All replicas. Needs a tokio runtime.
    pub(crate) fn all(&self) -> Vec<Replica> {
        let mut known = self.lock();
        (0..known.entries.len())
            .map(|at| known.replica(at, self.relay.as_ref()))
            .collect()
    }

    /// Calls `leader` from now on, because `replica` has named it as the leader. Returns false, and
    /// keeps the preferred replica, if `leader` is `replica` itself, was not reachable a moment ago,
    /// has an address that is not valid, or would be one replica more than [`REPLICAS_MAX`].
    pub(crate) fn prefer_leader(&self, replica: &Replica, leader: &str) -> bool {
        if replica.address == leader || replica.address.strip_prefix("http://") == Some(leader) {
            return false;
        }
        let Ok(entry) = Entry::new(leader, &self.dialing) else {
            tracing::debug!(leader, "ignoring a leader whose address is not valid");
            return false;
        };
        let mut known = self.lock();
        let at = known
            .entries
            .iter()
            .position(|known| known.address == entry.address);
        let at = match at {
            Some(at) => at,
            None if known.entries.len() < REPLICAS_MAX => {
                known.entries.push(entry);
                known.entries.len() - 1
            }
            None => return false,
        };
        let avoid = known.entries[at].avoid_until;
        if at == replica.at || avoid.is_some_and(|until| until > Instant::now()) {
            return false;
        }
        known.preferred = at;
        true
    }

    /// Calls another replica from now on, after `replica` has failed. If another caller has already
    /// changed the preferred replica, that choice stays.
    pub(crate) fn prefer_another(&self, replica: &Replica, failure: &Failure) {
        let mut known = self.lock();
        if failure.code == Code::Unreachable {
            known.entries[replica.at].avoid_until = Some(Instant::now() + AVOID);
        }
        if known.preferred == replica.at {
            known.preferred = (replica.at + 1) % known.entries.len();
        }
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.known.lock()
    }
}

impl Known {
    fn replica(&mut self, at: usize, relay: Option<&(String, Expected)>) -> Replica {
        let entry = &mut self.entries[at];
        let channel = entry.channel.get_or_insert_with(|| match relay {
            Some((address, expected)) => entry.target.link().relayed_to(address, expected),
            None => entry.target.link(),
        });
        Replica {
            at,
            given: entry.given.clone(),
            address: entry.address.clone(),
            channel: channel.clone(),
            commits: entry.commits.clone(),
            silence: entry.silence.clone(),
        }
    }
}

impl Entry {
    fn new(address: &str, dialing: &Dialing) -> Result<Self, BuildError> {
        let bad = |reason: String| BuildError::Address {
            address: address.to_owned(),
            reason,
        };
        let given = Address::parse(address).map_err(|error| bad(error.problem))?;
        let full = match given.as_str().starts_with("http://") {
            true => given.as_str().trim_end_matches('/').to_owned(),
            false => format!("http://{given}"),
        };
        let timeouts = Timeouts {
            connect: dialing.connect_timeout,
            ..Timeouts::default()
        };
        let target = dialing
            .credentials
            .target(&full, dialing.expected.clone(), timeouts);
        let target = target.map_err(|error| {
            let source = std::error::Error::source(&error).map(ToString::to_string);
            bad(source.unwrap_or_else(|| error.to_string()))
        })?;
        Ok(Self {
            given: given.to_string(),
            address: full,
            target,
            channel: None,
            commits: Arc::default(),
            silence: Arc::default(),
            avoid_until: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use triumvir_transport::Role;

    use super::*;

    #[test]
    fn an_address_needs_host_and_port() {
        let dialing = Dialing {
            credentials: Credentials::default(),
            expected: Expected::any(Role::Replica),
            connect_timeout: AVOID,
        };
        let address = |text| Entry::new(text, &dialing).map(|entry| entry.address);
        assert_eq!(address("10.0.0.1:7000").unwrap(), "http://10.0.0.1:7000");
        assert_eq!(address("http://node:7000/").unwrap(), "http://node:7000");
        for bad in [
            "",
            "node",
            "https://node:7000",
            "no de:1",
            ":7000",
            "'node:7000'",
            "1=node:7000",
            "node:7000;node:7001",
            "node:99999",
            "http://",
        ] {
            assert!(
                matches!(address(bad), Err(BuildError::Address { .. })),
                "{bad:?}"
            );
        }
    }
}
