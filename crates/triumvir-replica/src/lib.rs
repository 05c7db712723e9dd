//! One replica of the cluster, as a library.
//!
//! One owner task (`owner`) holds the replicated state and, while this replica leads, the coordinator. The
//! gRPC services (`service`), the HTTP port (`http`) and replication communicate with it through
//! `messages`.
//!
//! Rules for this crate: only `triumvir-protocol` decides transactions, only `triumvir-replication` uses
//! openraft, and this crate itself writes nothing to disk except the identity of the data folder.

mod activity;
mod address;
mod backup_file;
mod bootstrap;
mod clock;
mod config;
mod drain;
mod drawn;
mod error;
#[cfg(feature = "failpoints")]
mod failpoint;
mod feature_level;
mod health;
mod history;
mod horizon;
mod http;
mod initial;
mod messages;
mod moved;
mod own_id;
mod owner;
mod peer_channels;
pub mod recovery;
mod replica_removal;
mod run;
mod service;
mod shared;
mod shutdown;
mod simulation;
mod starts;
mod telemetry;
mod trace;
mod view;
mod wording;

pub use address::Listeners;
pub use backup_file::BackupFileError;
pub use config::{Config, RaftSettings};
pub use error::ReplicaError;
pub use http::{serve as serve_http, serve_with_timeout as serve_http_with_timeout};
pub use initial::{InitialCluster, InitialClusterError};
pub use own_id::find_id;
#[doc(hidden)]
pub use owner::Observer;
pub use run::{run, run_on};
pub use shutdown::Shutdown;
#[doc(hidden)]
pub use simulation::run_in_simulation;
pub use telemetry::{install as install_recorder, metrics_text};
