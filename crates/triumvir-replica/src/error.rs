//! The errors with which a replica fails to start or stops.

use std::io;
use std::net::SocketAddr;

use triumvir_protocol::DiskId;
use triumvir_replication::{InitializeError, StartError, Stopped};
use triumvir_storage::{Fault, IdentityError, OpenError, StorageError, WriteError};
use triumvir_transport::CredentialsError;
use triumvir_wire::{ApiError, Code};

/// Why a replica could not start or had to stop. For each variant, the operator has to do something
/// different.
#[derive(Debug, thiserror::Error)]
pub enum ReplicaError {
    /// A setting is wrong.
    #[error("the configuration is not valid: {reason}")]
    Config {
        /// Which setting, and why.
        reason: String,
    },
    /// The certificate cannot be used.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    /// The data folder cannot be opened.
    #[error("cannot open the data directory")]
    Open(#[from] OpenError),
    /// The data folder belongs to another replica, to a participant, or to another cluster.
    #[error("the data directory cannot be used by this replica")]
    Identity(#[from] IdentityError),
    /// The data folder cannot be read.
    #[error("cannot read the data directory")]
    Storage(#[from] StorageError),
    /// The cluster has recorded another data folder for this replica. A replica that lost its data
    /// must not vote again under its id.
    #[error(
        "according to replica {replica} ({witness}), this replica has the data directory with disk id {known}, \
         but the directory found here has {found}: a replica that lost its data directory must join under a new id"
    )]
    WipedDisk {
        /// The replica that answered.
        replica: u64,
        /// The address of the replica that answered.
        witness: String,
        /// The disk id that the cluster has recorded for this replica.
        known: DiskId,
        /// The disk id of the data folder found here.
        found: DiskId,
    },
    /// An address in the initial cluster belongs to another cluster.
    #[error("the replica at {address} belongs to cluster {found:?}, not {wanted:?}")]
    OtherCluster {
        /// The address.
        address: String,
        /// The name of the cluster that the replica at this address belongs to.
        found: String,
        /// The name of this replica's cluster.
        wanted: String,
    },
    /// The cluster refuses to let this replica join.
    #[error("the replica at {witness} refuses to let this one join: {failure}")]
    JoinRefused {
        /// The address of the replica that answered.
        witness: String,
        /// The error that it answered.
        failure: ApiError,
    },
    /// This replica was removed from the cluster.
    #[error("this replica, {replica}, was removed from the cluster")]
    Removed {
        /// This replica's id.
        replica: u64,
    },
    /// The data folder is an old copy, perhaps from a backup.
    #[error("the data directory is an old copy: {0}")]
    OldCopy(String),
    /// All replicas, or a majority, run on old copies. This participant has shown it.
    #[error(
        "the cluster has gone back to an earlier state: the participant {0:?} has seen more of its log"
    )]
    WentBack(String),
    /// The cluster was restored elsewhere, and the restored one has used a participant's journal.
    #[doc(hidden)]
    #[error(
        "this cluster was replaced by one that was restored from it: the copy at {copy} has found that in the journal \
         of {participant:?}"
    )]
    Superseded {
        /// The participant.
        participant: String,
        /// The address of its copy.
        copy: String,
    },
    /// A socket cannot be bound.
    #[error("cannot listen on {address}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The operating system's error.
        #[source]
        source: io::Error,
    },
    /// Replication could not be started.
    #[error("cannot start replication")]
    Replication(#[from] StartError),
    /// The cluster could not be formed.
    #[error("cannot form the cluster")]
    Initialize(#[from] InitializeError),
    /// Replication has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
    /// The replicated state cannot be read: the log or a snapshot is damaged, or of a later
    /// version.
    #[error("the replicated state at log index {index} cannot be read: {reason}")]
    State {
        /// The log index of the entry or snapshot that cannot be read.
        index: u64,
        /// What is wrong.
        reason: String,
    },
    /// The cluster uses a feature level that this version does not support.
    #[error(
        "the cluster uses feature level {level}, and this version of triumvir supports levels up to {supported}"
    )]
    FeatureLevel {
        /// The level in the log.
        level: u32,
        /// The highest that this version supports.
        supported: u32,
    },
    /// The disk failed. This replica has acknowledged only writes that were already forced to disk.
    #[error("the disk failed")]
    Write(#[from] WriteError),
    /// A server ended.
    #[error("the {name} server ended")]
    Server {
        /// The name of the server.
        name: &'static str,
        /// Why.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// A task of this process ended unexpectedly.
    #[error("the {name} task ended: {reason}")]
    Task {
        /// The name of the task.
        name: &'static str,
        /// Why.
        reason: String,
    },
}

impl ReplicaError {
    /// The error's stable code, if it has one.
    #[must_use]
    pub fn code(&self) -> Option<Code> {
        match self {
            Self::OtherCluster { .. } | Self::Identity(IdentityError::OtherCluster { .. }) => {
                Some(Code::WrongCluster)
            }
            Self::JoinRefused { failure, .. } => Some(failure.code),
            Self::Removed { .. } | Self::Superseded { .. } => Some(Code::ReplicaRemoved),
            Self::WipedDisk { .. } => Some(Code::ReplicaOtherDisk),
            Self::OldCopy(_) => Some(Code::OldCopy),
            Self::WentBack(_) => Some(Code::WentBack),
            Self::State { .. } => Some(Code::DataDamaged),
            Self::FeatureLevel { .. } => Some(Code::VersionTooOld),
            error => Fault::of(error).map(|fault| match fault {
                Fault::Failed => Code::DiskFailed,
                Fault::Damaged => Code::DataDamaged,
                Fault::Newer => Code::VersionTooOld,
            }),
        }
    }
}
