//! The settings of replication. Times and sizes affect speed, never safety.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use triumvir_transport::Credentials;

use crate::error::StartError;

/// The settings of one replica.
///
/// # Times
///
/// A follower starts an election when it has received nothing from the leader for
/// `election_timeout_max` (the lease that it granted) plus a random time between
/// `election_timeout_min` and `election_timeout_max`. With the defaults, that replaces a leader
/// that is paused, partitioned, or on a lost machine within 650 to 800 ms. A leader whose process
/// has died is replaced at once.
///
/// A heartbeat must be answered within 3/4 of `heartbeat`, which is 75 ms by default. Under load,
/// 99 % of the answers took at most 60 ms. A follower starts an election only after six lost
/// heartbeats in a row. Shorter election timeouts make failover faster, but under load they make
/// needless elections more likely. Such an election costs time, but never leads to a wrong answer.
#[derive(Clone)]
pub struct Config {
    /// The cluster's name. Messages of another cluster are refused.
    pub cluster: String,
    /// This replica's id.
    pub replica: u64,
    /// This replica's disk id. Messages for another disk id are refused; 0 disables the check.
    pub disk: u128,
    /// Interval of the leader's heartbeats.
    pub heartbeat: Duration,
    /// The lower bound of the random part of the election timeout.
    pub election_timeout_min: Duration,
    /// The upper bound of the random part, and the lease that a follower grants to a leader.
    pub election_timeout_max: Duration,
    /// How long an append with entries may stay unanswered before the leader reopens the stream to
    /// the follower. It is much longer than a heartbeat, because the follower writes the entries to
    /// disk before it answers. If only its disk is slow, reopening the stream does no harm: the
    /// leader just sends the same entries again.
    pub append_timeout: Duration,
    /// How long a snapshot transfer may go without progress.
    pub snapshot_timeout: Duration,
    /// How long opening a connection may take.
    pub connect_timeout: Duration,
    /// Number of entries between snapshots. Large entries cause one earlier, and fewer of them are kept.
    pub snapshot_every_entries: u64,
    /// How many of the entries that a snapshot contains are kept in the log, for followers that are
    /// slightly behind.
    pub kept_entries: u64,
    /// Maximum number of entries in one append to a follower.
    pub append_entries_max: u64,
    /// Addresses to use instead of those in the membership.
    pub addresses: BTreeMap<u64, String>,
    /// Who this replica is to the others.
    pub credentials: Credentials,
}

impl Config {
    /// The defaults, for replica `replica` of `cluster` on the disk with id `disk`.
    #[must_use]
    pub fn new(cluster: impl Into<String>, replica: u64, disk: u128) -> Self {
        Self {
            cluster: cluster.into(),
            replica,
            disk,
            heartbeat: Duration::from_millis(100),
            election_timeout_min: Duration::from_millis(250),
            election_timeout_max: Duration::from_millis(400),
            append_timeout: Duration::from_secs(2),
            snapshot_timeout: Duration::from_secs(30),
            connect_timeout: Duration::from_millis(500),
            snapshot_every_entries: 10_000,
            kept_entries: 2_000,
            append_entries_max: 512,
            addresses: BTreeMap::new(),
            credentials: Credentials::default(),
        }
    }

    pub(crate) fn to_openraft(&self) -> Result<openraft::Config, StartError> {
        // openraft gives the network 3/4 of its own deadline.
        let config = openraft::Config {
            cluster_name: self.cluster.clone(),
            heartbeat_interval: millis(self.heartbeat),
            election_timeout_min: millis(self.election_timeout_min),
            election_timeout_max: millis(self.election_timeout_max),
            install_snapshot_timeout: millis(self.snapshot_timeout * 4 / 3),
            max_payload_entries: self.append_entries_max,
            snapshot_policy: openraft::SnapshotPolicy::LogsSinceLast(self.snapshot_every_entries),
            max_in_snapshot_log_to_keep: self.kept_entries,
            replication_lag_threshold: self.snapshot_every_entries,
            enable_pre_vote: Some(true),
            // The leader sends entries while it is still writing them, so a crash may lose entries
            // that followers have. If it then continued in its former term, it could give the same
            // log id to a different entry.
            enable_leader_restore: Some(false),
            allow_log_reversion: Some(false),
            ..openraft::Config::default()
        };
        config.validate().map_err(|error| StartError::Config {
            reason: error.to_string(),
        })
    }
}

impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config")
            .field("cluster", &self.cluster)
            .field("replica", &self.replica)
            .field("heartbeat", &self.heartbeat)
            .field("election_timeout_min", &self.election_timeout_min)
            .field("election_timeout_max", &self.election_timeout_max)
            .finish_non_exhaustive()
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
