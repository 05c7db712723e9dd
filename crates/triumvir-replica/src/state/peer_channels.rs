//! One gRPC channel to each other replica, for forwarded calls and for the calls `Identify` and `Join`.
//! Raft has its own connections. Relayed calls have such channels, too, to any process of the cluster.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tonic::transport::Channel;
use triumvir_transport::{Credentials, Expected, Role, Timeouts};

/// How many channels are kept. A cluster has far fewer replicas, but their addresses may change.
const CHANNELS_MAX: usize = 64;

/// The channels, by address.
#[derive(Debug)]
pub(crate) struct PeerChannels {
    credentials: Credentials,
    connect_timeout: Duration,
    kept: Mutex<HashMap<(String, Expected), Channel>>,
}

impl PeerChannels {
    pub(crate) fn new(credentials: Credentials, connect_timeout: Duration) -> Self {
        Self {
            credentials,
            connect_timeout,
            kept: Mutex::default(),
        }
    }

    /// The channel to `address`. It connects on first use and reconnects after a failure.
    pub(crate) fn to(&self, address: &str) -> Result<Channel, tonic::transport::Error> {
        self.to_process(address, Expected::any(Role::Replica))
    }

    /// The same, if `expected` must answer there.
    pub(crate) fn to_process(
        &self,
        address: &str,
        expected: Expected,
    ) -> Result<Channel, tonic::transport::Error> {
        let key = (address.to_owned(), expected.clone());
        let mut kept = self.kept.lock();
        if let Some(channel) = kept.get(&key) {
            return Ok(channel.clone());
        }
        let timeouts = Timeouts {
            connect: self.connect_timeout,
            ..Timeouts::default()
        };
        let target = self.credentials.target(address, expected, timeouts)?;
        let channel = target.channel();
        if kept.len() >= CHANNELS_MAX {
            kept.clear();
        }
        kept.insert(key, channel.clone());
        Ok(channel)
    }
}
