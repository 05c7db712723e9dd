//! The settings of a client.

use std::time::Duration;

use triumvir_transport::{Credentials, Expected, Role};

use crate::replicas::{Dialing, Replicas};
use crate::{BuildError, Client};

/// The settings of a [`Client`].
#[derive(Clone, Debug)]
#[must_use]
pub struct ClientBuilder {
    replicas: Vec<String>,
    timeout: Duration,
    connect_timeout: Duration,
    credentials: Credentials,
    probe_first: bool,
}

impl ClientBuilder {
    /// The default of [`ClientBuilder::timeout`].
    pub const TIMEOUT: Duration = Duration::from_secs(10);
    /// The default of [`ClientBuilder::connect_timeout`].
    pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

    pub(crate) fn new() -> Self {
        Self {
            replicas: Vec::new(),
            timeout: Self::TIMEOUT,
            connect_timeout: Self::CONNECT_TIMEOUT,
            credentials: Credentials::default(),
            probe_first: false,
        }
    }

    /// Adds the addresses of replicas: `host:port` or `http://host:port`. One address is enough
    /// while that replica runs: the client learns the address of the leader from its answers.
    pub fn replicas<A: Into<String>>(mut self, addresses: impl IntoIterator<Item = A>) -> Self {
        self.replicas.extend(addresses.into_iter().map(Into::into));
        self
    }

    /// The timeout of a call, including its repetitions. Default: 10 s.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// The timeout for opening a connection. Default: 2 s.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = timeout;
        self
    }

    /// Encrypts the connections, and proves to the cluster who this client is. Read the credentials
    /// with [`Credentials::load`] or [`Credentials::with_token`]. Default: clear text.
    pub fn credentials(mut self, credentials: Credentials) -> Self {
        self.credentials = credentials;
        self
    }

    /// Before the first call, finds a replica that answers. That costs a round trip, and saves the seconds in which a
    /// call would wait for one that hangs. For short-lived programs. Default: off.
    pub fn probe_first(mut self, probe: bool) -> Self {
        self.probe_first = probe;
        self
    }

    /// Builds the client. It connects at the first call.
    ///
    /// # Errors
    ///
    /// A setting is not valid.
    pub fn build(self) -> Result<Client, BuildError> {
        if self.replicas.is_empty() {
            return Err(BuildError::NoReplicas);
        }
        for (setting, time) in [
            ("timeout", self.timeout),
            ("connect_timeout", self.connect_timeout),
        ] {
            if time.is_zero() {
                return Err(BuildError::NoTime { setting });
            }
        }
        let dialing = Dialing {
            credentials: self.credentials,
            expected: Expected::any(Role::Replica),
            connect_timeout: self.connect_timeout,
        };
        let replicas = Replicas::new(&self.replicas, dialing)?.probing(self.probe_first);
        Ok(Client::new(replicas, self.timeout))
    }
}
