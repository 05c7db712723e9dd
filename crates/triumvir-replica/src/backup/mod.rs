//! Backup files, and restoring a lost cluster from a backup or a data directory.

pub(crate) mod file;
pub mod restore;
