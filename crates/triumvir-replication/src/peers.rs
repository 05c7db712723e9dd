//! The addresses of the other replicas, and one channel to each.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tonic::transport::Channel;
use triumvir_transport::{Credentials, Expected, Role, Timeouts};
use triumvir_wire::v1;
use triumvir_wire::v1::replication_client::ReplicationClient;

use crate::catch_up::CatchUp;
use crate::codec;
use crate::config::Config;
use crate::types::{GROUP, LogId, Member, Members, Vote};

/// Version of the protocol between replicas.
pub(crate) const FORMAT: u32 = 1;

/// Maximum message size. An append holds about 1 MiB, or a single larger entry.
pub(crate) const MESSAGE_BYTES_MAX: usize = 256 << 20;

/// The addresses of the replicas and the channels to them.
pub(crate) struct Peers {
    cluster: String,
    replica: u64,
    connect_timeout: Duration,
    credentials: Credentials,
    state: Mutex<State>,
    pub(crate) catch_up: CatchUp,
}

#[derive(Default)]
struct State {
    overrides: BTreeMap<u64, String>,
    members: BTreeMap<u64, Member>,
    channels: BTreeMap<u64, (String, Channel)>,
    /// What the others have acknowledged to this replica when it led last.
    acknowledged: Option<(Vote, BTreeMap<u64, LogId>)>,
}

impl State {
    fn address(&self, replica: u64) -> Option<&String> {
        let member = || self.members.get(&replica).map(|member| &member.address);
        self.overrides.get(&replica).or_else(member)
    }
}

/// A channel to a peer could not be opened.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DialError {
    #[error("no address is known for replica {0}")]
    NoAddress(u64),
    #[error("the address {address:?} of replica {replica} is not valid")]
    Address {
        replica: u64,
        address: String,
        #[source]
        source: tonic::transport::Error,
    },
}

impl Peers {
    pub(crate) fn new(config: &Config) -> Self {
        let overrides = config.addresses.clone();
        Self {
            cluster: config.cluster.clone(),
            catch_up: CatchUp::default(),
            replica: config.replica,
            connect_timeout: config.connect_timeout,
            credentials: config.credentials.clone(),
            state: Mutex::new(State {
                overrides,
                ..State::default()
            }),
        }
    }

    /// Uses `address` for `replica`. If it is that in the membership, follows the membership from then on.
    pub(crate) fn override_address(&self, replica: u64, address: String) {
        let mut state = self.lock();
        let member = state.members.get(&replica);
        match member.is_some_and(|member| member.address == address) {
            true => state.overrides.remove(&replica),
            false => state.overrides.insert(replica, address),
        };
    }

    /// Replaces the members. Closes the channels to removed ones.
    pub(crate) fn set_members(&self, members: &Members) {
        let mut state = self.lock();
        state.members = members.voters.clone();
        state.members.extend(members.learners.clone());
        let State {
            members, channels, ..
        } = &mut *state;
        channels.retain(|replica, _| members.contains_key(replica));
    }

    /// Adds a member that openraft is about to contact.
    pub(crate) fn add_member(&self, replica: u64, member: &Member) {
        self.lock().members.insert(replica, member.clone());
    }

    /// Remembers what the others have acknowledged to this leader.
    pub(crate) fn set_acknowledged(&self, leader: Vote, last: BTreeMap<u64, LogId>) {
        self.lock().acknowledged = Some((leader, last));
    }

    /// The header of every request to `replica`.
    pub(crate) fn envelope(&self, replica: u64) -> v1::ReplicaEnvelope {
        let state = self.lock();
        let disk = state.members.get(&replica).map_or(0, |member| member.disk);
        let acknowledged = state.acknowledged.as_ref().and_then(|(leader, last)| {
            let last = last.get(&replica)?;
            Some((codec::vote(leader), codec::log_id(last)))
        });
        let (leader, acknowledged) = acknowledged.unzip();
        drop(state);
        v1::ReplicaEnvelope {
            format: FORMAT,
            cluster: self.cluster.clone(),
            group: GROUP,
            from_replica: self.replica,
            to_replica: replica,
            to_disk: codec::disk(disk),
            leader,
            acknowledged,
        }
    }

    /// The address of `replica`.
    pub(crate) fn address(&self, replica: u64) -> Option<String> {
        self.lock().address(replica).cloned()
    }

    /// A client on the shared channel to `replica`. It connects on first use, and again after a
    /// failure.
    pub(crate) fn client(&self, replica: u64) -> Result<ReplicationClient<Channel>, DialError> {
        let mut state = self.lock();
        let address = state.address(replica).cloned();
        let address = address.ok_or(DialError::NoAddress(replica))?;
        let channel = match state.channels.get(&replica) {
            Some((known, channel)) if *known == address => channel.clone(),
            _ => {
                let channel = self.open(replica, &address).map_err(|source| {
                    let address = address.clone();
                    DialError::Address {
                        replica,
                        address,
                        source,
                    }
                })?;
                state.channels.insert(replica, (address, channel.clone()));
                channel
            }
        };
        Ok(ReplicationClient::new(channel)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX))
    }

    fn open(&self, replica: u64, address: &str) -> Result<Channel, tonic::transport::Error> {
        let timeouts = Timeouts {
            connect: self.connect_timeout,
            ..Timeouts::default()
        };
        let expected = Expected::named(Role::Replica, replica);
        let target = self.credentials.target(address, expected, timeouts)?;
        Ok(target.channel())
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Peers")
            .field("replica", &self.replica)
            .finish_non_exhaustive()
    }
}
