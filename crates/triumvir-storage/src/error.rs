//! The errors of opening a data folder, and of reading and writing its database.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// A read or a write of an open database failed.
///
/// After a failed commit, this process must not write to the database again: what reached the disk
/// is unknown until the file is reopened.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// Stored data is malformed.
    #[error("the database is corrupted: {0}")]
    Corrupted(String),
    /// The database has been closed.
    #[error("the database is closed")]
    Closed,
    /// The database reported an error.
    #[error("the database failed")]
    Database(#[source] Box<redb::Error>),
}

impl StorageError {
    fn from_redb(error: redb::Error) -> Self {
        match error {
            redb::Error::Corrupted(reason) => Self::Corrupted(reason),
            redb::Error::Io(error) if error.kind() == io::ErrorKind::InvalidData => {
                Self::Corrupted(error.to_string())
            }
            redb::Error::DatabaseClosed => Self::Closed,
            other => Self::Database(Box::new(other)),
        }
    }
}

macro_rules! from_redb {
    ($($error:ty),+ $(,)?) => {
        $(impl From<$error> for StorageError {
            fn from(error: $error) -> Self {
                Self::from_redb(error.into())
            }
        })+
    };
}

from_redb!(
    redb::StorageError,
    redb::TableError,
    redb::TransactionError,
    redb::CommitError
);

/// A data folder could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The folder could not be created. If permission is missing or the disk is full, the error is
    /// `Permission` or `Io` instead.
    #[error("cannot create the data directory {path}")]
    Folder {
        /// The data folder.
        path: PathBuf,
        /// The error of the operating system.
        #[source]
        source: io::Error,
    },
    /// The current user may not read or write the folder or a file in it.
    #[error("no permission to read and write {path}")]
    Permission {
        /// The file or the folder.
        path: PathBuf,
        /// The error of the operating system.
        #[source]
        source: io::Error,
    },
    /// Another process, or another handle in this process, has the database open.
    #[error("{path} is open in another process")]
    Locked {
        /// The database file.
        path: PathBuf,
    },
    /// The database file or its write-ahead log is damaged, or the file is not a database.
    #[error("{path} is damaged or is not a database: {reason}")]
    Corrupted {
        /// The database file.
        path: PathBuf,
        /// What is wrong with the file.
        reason: String,
    },
    /// The folder was written in a format that this release does not know.
    #[error("{path} has format version {found}, but this release reads only version {known}")]
    UnknownFormat {
        /// The database file.
        path: PathBuf,
        /// The version in the file.
        found: u32,
        /// The version that this release reads and writes.
        known: u32,
    },
    /// Reading or writing a file or the folder failed.
    #[error("cannot open {path}")]
    Io {
        /// The file or the folder.
        path: PathBuf,
        /// The error of the operating system.
        #[source]
        source: io::Error,
    },
    /// The database was opened, but its first read or write failed.
    #[error("cannot read the format of {path}")]
    Storage {
        /// The database file.
        path: PathBuf,
        /// The failure.
        #[source]
        source: StorageError,
    },
}

/// A write submitted to the [`Writer`](crate::Writer) failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum WriteError {
    /// The commit of this write or of an earlier write failed. No later write becomes durable.
    ///
    /// The writes of the failed commit itself may or may not have reached the disk.
    #[error("writing to the database has failed")]
    Failed(#[source] Arc<StorageError>),
    /// The writer was already shut down. Nothing was written.
    #[error("the database writer is shut down")]
    Closed,
}
