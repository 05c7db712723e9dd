//! Opens a participant's data directory, checks that it belongs to this participant, and reads its
//! journal.

use std::sync::Arc;

use triumvir_protocol::{Branch, BranchState, DiskId, TxnId};
use triumvir_storage::{Database, Identity, Options, Process, StorageError};

use crate::config::Config;
use crate::error::StartError;
use crate::journal::in_redb::InRedb;
use crate::journal::{Contents, Journal};
use crate::resource::{BranchId, Recovered, RecoveredState};
use crate::tables::{Opened, Oversight, Rows, Tables, TablesError};

/// Reads single branches from the journal.
#[derive(Clone, Debug)]
pub struct JournalReader {
    database: Database,
    journal: Arc<dyn Journal>,
    has_tables: bool,
}

/// The state of a branch in the journal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JournalledBranch {
    /// The journal has no record: there was no vote yet, or the branch is forgotten.
    Unknown,
    /// This participant has voted, and the branch has not ended.
    Live,
    /// Committed.
    Committed,
    /// Refused or aborted. It will never commit here.
    Refused,
}

impl JournalReader {
    /// The durable state of the branch of `txn`. A vote that is still being written is not
    /// included. With tables, this blocks for a query if the branch is neither live nor recent.
    ///
    /// # Errors
    ///
    /// The journal cannot be read.
    pub fn branch(&self, txn: TxnId) -> Result<JournalledBranch, StorageError> {
        self.journal.branch(&self.database, txn)
    }

    /// The durable [`Write::note`](crate::Write::note) of `txn`. Blocks like [`branch`](Self::branch).
    ///
    /// # Errors
    ///
    /// The journal cannot be read.
    pub fn note(&self, txn: TxnId) -> Result<Option<Vec<u8>>, StorageError> {
        self.journal.note(txn)
    }

    /// Whether the journal is in tables of a database.
    #[must_use]
    pub fn has_tables(&self) -> bool {
        self.has_tables
    }
}

/// An open data directory that belongs to this participant. Only one process can have it open.
#[derive(Debug)]
pub struct DataFolder {
    pub(crate) database: Database,
    pub(crate) disk: DiskId,
    pub(crate) journal: Arc<dyn Journal>,
    pub(crate) contents: Contents,
    /// Set if the journal is in tables. Then `database` is in memory.
    pub(crate) rows: Option<Arc<Rows>>,
    pub(crate) oversight: Oversight,
}

impl DataFolder {
    /// The id of its journal.
    #[doc(hidden)]
    #[must_use]
    pub fn journal_id(&self) -> u128 {
        self.disk.0
    }

    /// Opens or creates the directory, and claims it for the participant and the cluster that `config`
    /// names.
    ///
    /// # Errors
    ///
    /// A setting is invalid, the directory cannot be opened or belongs to another participant or
    /// cluster, or its journal cannot be read.
    pub fn open(config: &Config) -> Result<Self, StartError> {
        config.check()?;
        let options = Options {
            cache_bytes: config.limits.cache_bytes,
            ..Options::default()
        };
        Self::on(Database::open(&config.data, &options)?, config)
    }

    /// Like [`open`](Self::open), on a database that is open already.
    ///
    /// # Errors
    ///
    /// As [`open`](Self::open).
    #[doc(hidden)]
    pub fn on(database: Database, config: &Config) -> Result<Self, StartError> {
        let process = Process::Participant {
            name: config.name.clone(),
        };
        let identity = Identity::claim(&database, &config.cluster, &process, rand::random())
            .map_err(|source| StartError::Identity {
                path: config.data.clone(),
                source,
            })?;
        let contents = Contents::load(&database).map_err(StartError::Journal)?;
        Ok(Self {
            database,
            disk: DiskId(identity.disk),
            journal: Arc::new(InRedb),
            contents,
            rows: None,
            oversight: Oversight::default(),
        })
    }

    /// Uses the tables of a database in place of a directory, for as long as this process holds the database's lock.
    ///
    /// A resource can keep its tables in [`database`](Self::database) as ever. But they are read whole at each
    /// takeover, and a [`Write`](crate::Write) may only insert and remove single keys.
    ///
    /// # Errors
    ///
    /// See [`TablesError`].
    pub fn on_tables(config: &Config, tables: Tables) -> Result<Self, TablesError> {
        let Opened {
            rows,
            database,
            disk,
            contents,
        } = Rows::open(tables, &config.cluster)?;
        Ok(Self {
            database,
            disk: DiskId(disk),
            journal: rows.clone(),
            contents,
            rows: Some(rows),
            oversight: Oversight::default(),
        })
    }

    /// Lets a copy oversee the participant.
    #[doc(hidden)]
    #[must_use]
    pub fn under(self, oversight: Oversight) -> Self {
        Self { oversight, ..self }
    }

    /// The directory's database, for a resource that keeps its tables there and writes them through
    /// [`Write`](crate::Write).
    #[must_use]
    pub fn database(&self) -> &Database {
        &self.database
    }

    /// Whether the cluster has not registered this directory yet.
    #[must_use]
    pub fn is_new(&self) -> bool {
        self.contents.registration.is_none()
    }

    /// A reader of the journal, for a resource that compares it with its own store.
    #[must_use]
    pub fn journal(&self) -> JournalReader {
        JournalReader {
            database: self.database.clone(),
            journal: self.journal.clone(),
            has_tables: self.rows.is_some(),
        }
    }

    /// The branches that the resource must recover.
    pub(crate) fn live(&self) -> Vec<Recovered> {
        let live = |branch: &Branch| match &branch.state {
            BranchState::Prepared { age, .. } => Some((*age, RecoveredState::Prepared)),
            BranchState::PreCommitted { age, .. } => Some((*age, RecoveredState::PreCommitted)),
            BranchState::Read {
                age,
                released: false,
                ..
            } => Some((*age, RecoveredState::Read)),
            _ => None,
        };
        let branches = self.contents.branches.iter();
        let live = branches.filter_map(|(txn, branch)| {
            let (age, state) = live(branch)?;
            Some(Recovered {
                branch: BranchId { txn: *txn, age },
                state,
            })
        });
        live.collect()
    }
}
