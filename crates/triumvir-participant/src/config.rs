//! The settings of a participant. No setting here affects safety.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use triumvir_transport::{
    Credentials, CredentialsError, Exposed, Guest, Identity, Role, Timeouts, refuse_exposure,
};
use triumvir_wire::Address;
use triumvir_wire::limits::PAYLOAD_BYTES_MAX;

/// The settings of one participant. `name`, `replicas` and `data` are required.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// The participant's stable name. Transactions address the participant by this name.
    pub name: String,
    /// The name of the cluster.
    pub cluster: String,
    /// The addresses of the replicas, as `host:port` or `http://host:port`. The participant keeps
    /// one session with each.
    pub replicas: Vec<String>,
    /// The data directory. Only this participant of this cluster can use it.
    pub data: PathBuf,
    /// The address to listen on, for peers and for the resource's own services. Port 0 picks a free
    /// port.
    pub listen: SocketAddr,
    /// The address at which peers and clients reach this participant, if it is not `listen`.
    pub advertise: Option<String>,
    /// The directory with `ca.crt`, `tls.crt` and `tls.key`. Without it, connections are in clear text.
    pub tls: Option<PathBuf>,
    /// With `tls`: accept connections in clear text, too, and use clear text with processes that have no
    /// TLS yet. Only while a running cluster is moved to TLS.
    pub tls_optional: bool,
    /// How often the certificate files are checked for changes.
    #[serde(with = "humantime_serde")]
    pub tls_check_interval: Duration,
    /// Allow a `listen` address that other machines can reach, although there is no `tls`.
    pub insecure: bool,
    /// How long an HTTP client may neither send nor read anything before its connection is closed.
    #[serde(with = "humantime_serde")]
    pub http_idle_timeout: Duration,
    /// Addresses of peers, by name. They override the addresses that the cluster reports.
    pub peer_addresses: BTreeMap<String, String>,
    /// Set by the operator if the former data directory of this name is lost for good. The participant then
    /// gets a new id and takes the place of the lost one, and transactions no longer wait for that one.
    pub replace_lost_folder: bool,
    /// Timers of the commit protocol.
    pub timers: Timers,
    /// Timeouts and pauses of the network.
    pub network: Network,
    /// Limits of queues and caches.
    pub limits: Limits,
}

/// How long a participant waits before it acts without a message. Up to a fifth is added to every
/// wait at random. Each repetition after the first waits twice as long, up to `repeat_max`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Timers {
    /// How long a branch in doubt waits before it asks the replicas for the outcome. If they do not
    /// help, it also asks its peers. When a session with a replica starts, the branch asks at once.
    /// When the last session ends, the wait starts again.
    #[serde(with = "humantime_serde")]
    pub inquire: Duration,
    /// How long a branch in doubt waits before it starts a fence round among the participants, if
    /// no replica and no peer knows the outcome.
    #[serde(with = "humantime_serde")]
    pub fence: Duration,
    /// Added to `fence` for each participant that is before this one in the transaction's list, so
    /// that participants do not start their rounds at the same time.
    #[serde(with = "humantime_serde")]
    pub fence_rank: Duration,
    /// How long a pre-committed branch waits for the decision before it commits without a message
    /// from the leader.
    #[serde(with = "humantime_serde")]
    pub finish: Duration,
    /// How long a prepare may take.
    #[serde(with = "humantime_serde")]
    pub work: Duration,
    /// The longest wait between repetitions of a timer.
    #[serde(with = "humantime_serde")]
    pub repeat_max: Duration,
}

/// Timeouts and pauses of the network.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Network {
    /// Timeout for opening a connection, a session or an exchange, and for one registration
    /// request.
    #[serde(with = "humantime_serde")]
    pub connect_timeout: Duration,
    /// The first pause before a lost connection is opened again. It doubles with each attempt, with
    /// jitter.
    #[serde(with = "humantime_serde")]
    pub reconnect_min: Duration,
    /// The longest pause between attempts.
    #[serde(with = "humantime_serde")]
    pub reconnect_max: Duration,
    /// How often an idle connection is probed.
    #[serde(with = "humantime_serde")]
    pub keepalive: Duration,
    /// How long a probe may remain unanswered before the connection counts as lost.
    #[serde(with = "humantime_serde")]
    pub keepalive_timeout: Duration,
    /// An exchange with a peer is closed after this time without a message from the peer.
    #[serde(with = "humantime_serde")]
    pub peer_idle: Duration,
}

/// Limits of queues and caches. If a message is dropped because of a limit, the protocol repeats
/// it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Limits {
    /// Maximum number of received frames that wait to be handled.
    pub inbox_frames_max: usize,
    /// Maximum number of messages that wait to be sent in one session. If there are more, the
    /// session is closed.
    pub session_queue_max: usize,
    /// Maximum number of messages that wait to be sent to one peer. If there are more, the exchange
    /// is closed.
    pub peer_queue_max: usize,
    /// Maximum number of journal batches that wait for the disk. At this limit the participant does
    /// not read further frames.
    pub submissions_in_flight_max: usize,
    /// How many bytes the payloads and results of transactions may use. While the undecided ones use them
    /// all, the participant votes NO on new ones. What they leave is used to keep the results of
    /// transactions that have ended.
    pub memory_budget_bytes: usize,
    /// The database's page cache, in bytes.
    pub cache_bytes: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            name: String::new(),
            cluster: "triumvir".to_owned(),
            replicas: Vec::new(),
            data: PathBuf::new(),
            listen: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
            advertise: None,
            tls: None,
            tls_optional: false,
            tls_check_interval: triumvir_transport::TLS_CHECK_INTERVAL,
            insecure: false,
            http_idle_timeout: triumvir_transport::HTTP_IDLE_TIMEOUT,
            peer_addresses: BTreeMap::new(),
            replace_lost_folder: false,
            timers: Timers::default(),
            network: Network::default(),
            limits: Limits::default(),
        }
    }
}

impl Default for Timers {
    fn default() -> Self {
        Self {
            inquire: Duration::from_secs(2),
            fence: Duration::from_secs(5),
            fence_rank: Duration::from_secs(1),
            finish: Duration::from_secs(2),
            work: Duration::from_secs(10),
            repeat_max: Duration::from_secs(4),
        }
    }
}

impl Default for Network {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(2),
            reconnect_min: Duration::from_millis(50),
            reconnect_max: Duration::from_secs(2),
            keepalive: Duration::from_secs(5),
            keepalive_timeout: Duration::from_secs(5),
            peer_idle: Duration::from_secs(30),
        }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            inbox_frames_max: 64,
            session_queue_max: 65_536,
            peer_queue_max: 16_384,
            submissions_in_flight_max: 64,
            memory_budget_bytes: 256 << 20,
            cache_bytes: 64 << 20,
        }
    }
}

/// A setting with an invalid value.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the setting `{setting}` {problem}")]
pub struct ConfigError {
    /// The name of the setting.
    pub setting: &'static str,
    /// What is wrong with the value.
    pub problem: String,
}

impl Network {
    /// The timeouts of connections.
    #[must_use]
    pub fn timeouts(&self) -> Timeouts {
        Timeouts {
            connect: self.connect_timeout,
            probe_every: self.keepalive,
            probe_wait: self.keepalive_timeout,
        }
    }
}

/// The replicas in this process, by the address on which they listen. A field would break programs that list all
/// fields of [`Config`].
static HOSTS: Mutex<BTreeMap<SocketAddr, Guest>> = Mutex::new(BTreeMap::new());

impl Config {
    /// Says that `listen` is the address of a replica in this process. Participants with it use its port and certificate.
    #[doc(hidden)]
    pub fn share_port(listen: SocketAddr, guest: Guest) {
        // Port 0 asks for a new port.
        if listen.port() != 0 {
            HOSTS.lock().insert(listen, guest);
        }
    }

    /// Its place on the port of a replica, if it has no port of its own.
    #[doc(hidden)]
    #[must_use]
    pub fn guest(&self) -> Option<Guest> {
        HOSTS.lock().get(&self.listen).cloned()
    }

    /// Who this participant is to other processes.
    ///
    /// # Errors
    ///
    /// The files in `tls` cannot be used, or belong to another process.
    pub fn credentials(&self) -> Result<Credentials, CredentialsError> {
        let (tls, optional) = (self.tls.as_deref(), self.tls_optional);
        let (role, name) = match self.guest() {
            Some(guest) => (Role::Replica, guest.replica.map(|id| id.to_string())),
            None => (Role::Participant, Some(self.name.clone())),
        };
        let credentials =
            Credentials::of_server(tls, optional, &self.cluster, role, name.as_deref())?;
        let credentials = credentials.checked_every(self.tls_check_interval);
        Ok(
            match Identity::new(&self.cluster, Role::Participant, &self.name) {
                Ok(own) if self.guest().is_some() && tls.is_some() => credentials.on_behalf_of(own),
                _ => credentials,
            },
        )
    }

    /// Refuses to open a port without encryption to other machines, unless `insecure` is set.
    ///
    /// # Errors
    ///
    /// Other machines can reach `listen`.
    pub fn check_exposure(&self) -> Result<(), Exposed> {
        match self.tls.is_some() || self.insecure {
            true => Ok(()),
            false => refuse_exposure([self.listen]),
        }
    }

    /// Checks the settings. It does not access the network or the disk.
    ///
    /// # Errors
    ///
    /// The first invalid setting.
    pub fn check(&self) -> Result<(), ConfigError> {
        let name_max = triumvir_protocol::Record::NAME_MAX;
        let given = [
            ("name", self.name.is_empty()),
            ("cluster", self.cluster.is_empty()),
            ("replicas", self.replicas.is_empty()),
            ("data", self.data.as_os_str().is_empty()),
        ];
        if let Some((setting, _)) = given.into_iter().find(|(_, missing)| *missing) {
            return Err(ConfigError {
                setting,
                problem: "must be given".to_owned(),
            });
        }
        if self.name.len() > name_max {
            return Err(ConfigError {
                setting: "name",
                problem: format!("is longer than {name_max} bytes"),
            });
        }
        self.check_numbers()?;
        let addresses = self.replicas.iter().map(|address| ("replicas", address));
        let peers = self
            .peer_addresses
            .values()
            .map(|address| ("peer_addresses", address));
        let own = self.advertise.iter().map(|address| ("advertise", address));
        for (setting, address) in addresses.chain(peers).chain(own) {
            if let Err(error) = Address::parse(address) {
                return Err(ConfigError {
                    setting,
                    problem: format!("is wrong: {error}"),
                });
            }
        }
        self.check_exposure().map_err(|exposed| ConfigError {
            setting: "listen",
            problem: exposed.to_string(),
        })?;
        if self.listen.ip().is_unspecified() && self.advertise.is_none() {
            let problem = format!(
                "must be given, because peers cannot connect to {}",
                self.listen
            );
            return Err(ConfigError {
                setting: "advertise",
                problem,
            });
        }
        let sizes = [
            ("limits.inbox_frames_max", self.limits.inbox_frames_max),
            ("limits.session_queue_max", self.limits.session_queue_max),
            ("limits.peer_queue_max", self.limits.peer_queue_max),
            (
                "limits.submissions_in_flight_max",
                self.limits.submissions_in_flight_max,
            ),
        ];
        match sizes.into_iter().find(|(_, size)| *size == 0) {
            Some((setting, _)) => Err(ConfigError {
                setting,
                problem: "must not be 0".to_owned(),
            }),
            None => Ok(()),
        }
    }

    fn check_numbers(&self) -> Result<(), ConfigError> {
        let times = [
            ("tls_check_interval", self.tls_check_interval),
            ("http_idle_timeout", self.http_idle_timeout),
        ];
        if let Some((setting, _)) = times.into_iter().find(|(_, time)| time.is_zero()) {
            let problem = "must be greater than zero".to_owned();
            return Err(ConfigError { setting, problem });
        }
        let least = 2 * PAYLOAD_BYTES_MAX;
        if self.limits.memory_budget_bytes < least {
            return Err(ConfigError {
                setting: "limits.memory_budget_bytes",
                problem: format!("must be at least {least}"),
            });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usable() -> Config {
        Config {
            name: "orders".to_owned(),
            replicas: vec!["127.0.0.1:7000".to_owned()],
            data: PathBuf::from("data"),
            ..Config::default()
        }
    }

    #[test]
    fn an_error_names_the_missing_or_invalid_setting() {
        assert_eq!(usable().check(), Ok(()));
        let setting = |config: Config| config.check().unwrap_err().setting;
        assert_eq!(setting(Config::default()), "name");
        assert_eq!(
            setting(Config {
                replicas: Vec::new(),
                ..usable()
            }),
            "replicas"
        );
        assert_eq!(
            setting(Config {
                advertise: Some("not an address".to_owned()),
                ..usable()
            }),
            "advertise"
        );
        let listen = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 7421));
        assert_eq!(setting(Config { listen, ..usable() }), "listen");
        let insecure = true;
        assert_eq!(
            setting(Config {
                listen,
                insecure,
                ..usable()
            }),
            "advertise"
        );
        let limits = Limits {
            peer_queue_max: 0,
            ..Limits::default()
        };
        assert_eq!(
            setting(Config { limits, ..usable() }),
            "limits.peer_queue_max"
        );
    }

    #[test]
    fn settings_round_trip_through_json_and_unknown_ones_are_refused() {
        let written = serde_json::to_string(&usable()).unwrap();
        assert_eq!(serde_json::from_str::<Config>(&written).unwrap(), usable());
        assert_eq!(
            serde_json::from_str::<Config>("{}").unwrap(),
            Config::default()
        );
        let unknown = serde_json::from_str::<Config>(r#"{"timers": {"inquier": "1s"}}"#);
        assert!(unknown.unwrap_err().to_string().contains("inquier"));
    }
}
