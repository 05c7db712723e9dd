//! The identity of a data folder: the cluster and the process that it belongs to.
//!
//! A process that gets the folder of another process must refuse it before it reads anything else.
//! It would otherwise use Raft votes or prepared branches of that other process, and transactions
//! could end differently in different places.

use std::fmt;

use redb::{ReadableTable as _, TableDefinition};

use crate::database::{Database, existing};
use crate::error::StorageError;

const IDENTITY: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("identity");

const CLUSTER: &str = "cluster";
const ROLE: &str = "role";
const NAME: &str = "name";
const DISK: &str = "disk";

const ROLE_REPLICA: &[u8] = b"replica";
const ROLE_PARTICIPANT: &[u8] = b"participant";

/// The process that a folder belongs to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Process {
    /// A coordinator replica.
    Replica {
        /// Its id.
        id: u64,
    },
    /// A participant.
    Participant {
        /// Its registered name.
        name: String,
    },
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Replica { id } => write!(f, "replica {id}"),
            Self::Participant { name } => write!(f, "participant {name:?}"),
        }
    }
}

/// The identity stored in a data folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The cluster's name.
    pub cluster: String,
    /// The process within the cluster.
    pub process: Process,
    /// The disk id: a random number drawn when the folder was claimed. A folder whose content was
    /// deleted gets a new id, so other processes notice that the old data is lost.
    pub disk: u128,
}

/// A folder could not be claimed.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The folder belongs to another cluster.
    #[error("the data directory belongs to cluster {found:?}, not {wanted:?}")]
    OtherCluster {
        /// The cluster in the folder.
        found: String,
        /// The cluster to which the folder should belong.
        wanted: String,
    },
    /// The folder belongs to another process of this cluster.
    #[error("the data directory belongs to {found}, not {wanted}")]
    OtherProcess {
        /// The process in the folder.
        found: Process,
        /// The process to which the folder should belong.
        wanted: Process,
    },
    /// No process has claimed the folder.
    #[error("the data directory has not been claimed by any process")]
    Unclaimed,
    /// Reading or writing the folder failed.
    #[error("cannot read or write the identity of the data directory")]
    Storage(#[from] StorageError),
}

impl Identity {
    /// The identity in `database`, or `None` if it was never claimed.
    ///
    /// # Errors
    ///
    /// When the table cannot be read or is malformed.
    pub fn read(database: &Database) -> Result<Option<Self>, StorageError> {
        let Some(table) = existing(&database.read()?, IDENTITY)? else {
            return Ok(None);
        };
        let field = |key: &str| -> Result<Vec<u8>, StorageError> {
            let value = table.get(key)?.ok_or_else(|| corrupted(key))?;
            Ok(value.value().to_vec())
        };
        let name = field(NAME)?;
        let process = match &*field(ROLE)? {
            ROLE_REPLICA => {
                let id = name.try_into().map_err(|_| corrupted(NAME))?;
                Process::Replica {
                    id: u64::from_be_bytes(id),
                }
            }
            ROLE_PARTICIPANT => Process::Participant {
                name: text(NAME, name)?,
            },
            _ => return Err(corrupted(ROLE)),
        };
        let disk = field(DISK)?.try_into().map_err(|_| corrupted(DISK))?;
        let cluster = text(CLUSTER, field(CLUSTER)?)?;
        Ok(Some(Self {
            cluster,
            process,
            disk: u128::from_be_bytes(disk),
        }))
    }

    /// Claims the folder for `process` of `cluster`, or confirms an earlier claim.
    ///
    /// `disk` is a fresh random value, used only for the first claim; after that, the folder keeps
    /// its disk id, which is in the returned identity. The claim is durable on return. Call this
    /// before starting a [`Writer`](crate::Writer) on `database`.
    ///
    /// # Errors
    ///
    /// [`IdentityError::OtherCluster`] or [`IdentityError::OtherProcess`] if another process owns
    /// the folder.
    pub fn claim(
        database: &Database,
        cluster: &str,
        process: &Process,
        disk: u128,
    ) -> Result<Self, IdentityError> {
        match Self::check(database, cluster, process) {
            Err(IdentityError::Unclaimed) => {}
            checked => return checked,
        }
        let identity = Self {
            cluster: cluster.to_owned(),
            process: process.clone(),
            disk,
        };
        identity.write(database)?;
        Ok(identity)
    }

    /// Confirms that the folder belongs to `process` of `cluster`.
    ///
    /// # Errors
    ///
    /// As for [`Identity::claim`], and [`IdentityError::Unclaimed`].
    pub fn check(
        database: &Database,
        cluster: &str,
        process: &Process,
    ) -> Result<Self, IdentityError> {
        let found = Self::read(database)?.ok_or(IdentityError::Unclaimed)?;
        if found.cluster != cluster {
            let wanted = cluster.to_owned();
            return Err(IdentityError::OtherCluster {
                found: found.cluster,
                wanted,
            });
        }
        if found.process != *process {
            let wanted = process.clone();
            return Err(IdentityError::OtherProcess {
                found: found.process,
                wanted,
            });
        }
        Ok(found)
    }

    /// Removes the claim, so that another process can claim the folder. Allowed only for a folder that holds
    /// nothing else.
    ///
    /// # Errors
    ///
    /// When the folder cannot be written.
    pub fn release(database: &Database) -> Result<(), StorageError> {
        let txn = database.begin_write()?;
        txn.delete_table(IDENTITY)?;
        txn.commit()?;
        Ok(())
    }

    fn write(&self, database: &Database) -> Result<(), StorageError> {
        let txn = database.begin_write()?;
        {
            let mut table = txn.open_table(IDENTITY)?;
            table.insert(CLUSTER, self.cluster.as_bytes())?;
            table.insert(DISK, &self.disk.to_be_bytes()[..])?;
            match &self.process {
                Process::Replica { id } => {
                    table.insert(ROLE, ROLE_REPLICA)?;
                    table.insert(NAME, &id.to_be_bytes()[..])?;
                }
                Process::Participant { name } => {
                    table.insert(ROLE, ROLE_PARTICIPANT)?;
                    table.insert(NAME, name.as_bytes())?;
                }
            }
        }
        #[cfg(feature = "failpoints")]
        crate::failpoint::reach("storage::before-claim")?;
        txn.commit()?;
        Ok(())
    }
}

fn text(key: &str, value: Vec<u8>) -> Result<String, StorageError> {
    String::from_utf8(value).map_err(|_| corrupted(key))
}

fn corrupted(key: &str) -> StorageError {
    StorageError::Corrupted(format!("identity field {key:?} is missing or malformed"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::Options;

    #[test]
    fn a_claimed_folder_refuses_every_other_process() {
        let folder = tempfile::tempdir().unwrap();
        let open = || Database::open(folder.path(), &Options::default()).unwrap();
        let one = Process::Replica { id: 1 };

        let database = open();
        assert!(matches!(
            Identity::check(&database, "alpha", &one),
            Err(IdentityError::Unclaimed)
        ));
        let claimed = Identity::claim(&database, "alpha", &one, 7).unwrap();
        assert_eq!(claimed.disk, 7);
        drop(database);

        let database = open();
        // The second claim does not change the disk id.
        assert_eq!(
            Identity::claim(&database, "alpha", &one, 8).unwrap(),
            claimed
        );
        assert!(matches!(
            Identity::claim(&database, "beta", &one, 8),
            Err(IdentityError::OtherCluster { .. })
        ));
        for other in [
            Process::Replica { id: 2 },
            Process::Participant {
                name: "1".to_owned(),
            },
        ] {
            assert!(matches!(
                Identity::claim(&database, "alpha", &other, 8),
                Err(IdentityError::OtherProcess { .. })
            ));
        }
    }

    #[test]
    fn a_released_folder_can_be_claimed_by_another_process() {
        let folder = tempfile::tempdir().unwrap();
        let database = Database::open(folder.path(), &Options::default()).unwrap();
        Identity::claim(&database, "alpha", &Process::Replica { id: 2 }, 7).unwrap();
        Identity::release(&database).unwrap();
        assert_eq!(Identity::read(&database).unwrap(), None);
        let second = Identity::claim(&database, "alpha", &Process::Replica { id: 4 }, 8);
        assert_eq!(second.unwrap().disk, 8);
    }

    #[test]
    fn a_participant_is_identified_by_name() {
        let folder = tempfile::tempdir().unwrap();
        let database = Database::open(folder.path(), &Options::default()).unwrap();
        let process = Process::Participant {
            name: "orders".to_owned(),
        };
        let claimed = Identity::claim(&database, "alpha", &process, u128::MAX).unwrap();
        assert_eq!(Identity::read(&database).unwrap(), Some(claimed));
    }
}
