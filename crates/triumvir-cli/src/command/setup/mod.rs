//! Prepares a cluster in a directory that the operator keeps, and installs a part of it on each machine.

mod directory;
mod files;
pub(crate) mod init;
pub(crate) mod install;
mod machines;
mod participants;
mod server_file;
pub(crate) mod update;

pub(super) use self::directory::{certificates_of_machines, copy_addresses};
pub(super) use self::server_file::ServerFile;
