//! The errors with which a participant fails to start or stops.

use std::net::SocketAddr;
use std::path::PathBuf;

use triumvir_protocol::ParticipantId;
use triumvir_storage::{Fault, IdentityError, OpenError, StorageError, WriteError};
use triumvir_transport::CredentialsError;
use triumvir_wire::{Code, Failure};

use crate::{ConfigError, ResourceError};

/// The participant did not start. It has sent no message.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A setting is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The certificate cannot be used.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    /// The data directory cannot be opened.
    #[error("the data directory cannot be opened")]
    Open(#[from] OpenError),
    /// The data directory belongs to another participant or cluster.
    #[error("the data directory {path} cannot be used")]
    Identity {
        /// The directory.
        path: PathBuf,
        /// The owner of the directory.
        #[source]
        source: IdentityError,
    },
    /// The journal cannot be read.
    #[error("the journal cannot be read")]
    Journal(#[source] StorageError),
    /// The resource could not recover its prepared branches.
    #[error("the resource cannot recover its {live} live branches")]
    Recover {
        /// Number of live branches.
        live: usize,
        /// The resource's error.
        #[source]
        source: ResourceError,
    },
    /// The participant cannot listen on the address.
    #[error("cannot listen on {listen}")]
    Listen {
        /// The address.
        listen: SocketAddr,
        /// The error of the operating system.
        #[source]
        source: std::io::Error,
    },
    /// gRPC reflection cannot be set up.
    #[error("gRPC reflection cannot be set up")]
    Reflection(#[from] tonic_reflection::server::Error),
}

/// A running participant has stopped because it can no longer keep its promises. Its branches are
/// safe in the data directory, and the next start continues them.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// Forcing the journal to disk failed. A failed fsync is never retried.
    #[error("the journal cannot be written; the process must stop")]
    Storage(#[from] WriteError),
    /// A newer process runs under the same name.
    #[error("this participant was superseded: {0}")]
    Superseded(Failure),
    /// The cluster refuses this participant.
    #[error("the cluster refuses this participant: {0}")]
    Refused(Failure),
    /// The cluster assigned an id that differs from the id in the data directory.
    #[error(
        "the data directory belongs to {stored}, but the cluster assigned {given}: the cluster has lost its \
         state, or it is another cluster of the same name"
    )]
    OtherId {
        /// The id in the directory.
        stored: ParticipantId,
        /// The id that the cluster assigned.
        given: ParticipantId,
    },
    /// The gRPC server has ended.
    #[error("the gRPC server has ended")]
    Serve(#[source] Option<tonic::transport::Error>),
    /// A task panicked, in the runtime or in the resource.
    #[error("the participant's task has panicked: {0}")]
    Panicked(String),
}

impl StartError {
    /// The stable error code, if there is one.
    #[must_use]
    pub fn code(&self) -> Option<Code> {
        match self {
            Self::Identity {
                source: IdentityError::OtherCluster { .. },
                ..
            } => Some(Code::WrongCluster),
            error => disk_code(error),
        }
    }
}

impl RunError {
    /// The stable error code, if there is one.
    #[must_use]
    pub fn code(&self) -> Option<Code> {
        match self {
            Self::Superseded(failure) | Self::Refused(failure) => Some(failure.code),
            error => disk_code(error),
        }
    }
}

fn disk_code(error: &(dyn std::error::Error + 'static)) -> Option<Code> {
    Fault::of(error).map(|fault| match fault {
        Fault::Failed => Code::DiskFailed,
        Fault::Damaged => Code::DataDamaged,
        Fault::Newer => Code::VersionTooOld,
    })
}
