//! Makes a new cluster of one replica from the last known state of a lost one. docs/internals/protocol.md, *Restoring a lost
//! cluster*, says why that contradicts no promise.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use triumvir_protocol::{AuditEntry, Decisions, Horizon, Record, Rules, TxnId};
use triumvir_replication::{Founder, Member, Position, SavedState, StartError};
use triumvir_storage::{
    Database, Identity, IdentityError, Limits, OpenError, Options, Process, StorageError, Writer,
    spawn_blocking,
};
use triumvir_wire::stored::{StoredError, decode_decisions, decode_records, encode_decisions};
use triumvir_wire::versions::feature_level_max;
use uuid::{NoContext, Timestamp, Uuid};

use crate::backup::file::{self, BackupFileError};
use crate::shelf::{self, SegmentRows};
use crate::time::clock::own_millis;

/// The highest id of a first replica. All ids below it count as used.
pub const FOUNDER_MAX: u64 = 100_000;

/// Why the state of a cluster cannot be read, or a new one cannot be written.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// A data folder cannot be opened.
    #[error("cannot open the data directory")]
    Open(#[from] OpenError),
    /// A data folder cannot be read.
    #[error("cannot read the data directory")]
    Storage(#[from] StorageError),
    /// The data folder belongs to a participant, or to nobody.
    #[error("{0} is not the data directory of a replica")]
    NoReplica(PathBuf),
    /// The log in the data folder is unreadable.
    #[error(transparent)]
    Log(#[from] StartError),
    /// The replicated state is unreadable.
    #[error("the replicated state cannot be read")]
    State(#[from] StoredError),
    /// The file is no backup.
    #[error(transparent)]
    File(#[from] BackupFileError),
    /// A newer release has written the state.
    #[error(
        "the cluster uses feature level {0}, which this program does not know: use a newer program"
    )]
    Newer(u32),
    /// A file cannot be read, or the new folder cannot be written.
    #[error("{path}")]
    Io {
        /// The file or folder.
        path: PathBuf,
        /// The error of the operating system.
        #[source]
        source: io::Error,
    },
    /// The new folder already has an owner.
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

/// The last known state of a cluster.
#[derive(Debug)]
pub struct LastState {
    /// The cluster's name.
    pub cluster: String,
    /// Where it comes from, for people: `the folder of replica 3`.
    pub source: String,
    /// When the backup was made, in milliseconds since the Unix epoch. `None` for a data folder.
    pub saved_millis: Option<u64>,
    saved: SavedState,
    decisions: Decisions,
}

/// A participant, as the last known state has it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KnownParticipant {
    /// Its name.
    pub name: String,
    /// The kind of its store.
    pub kind: String,
    /// Where the others reach it.
    pub address: String,
}

/// The first replica of the new cluster.
#[derive(Clone, Debug)]
pub struct NewReplica {
    /// Its id. Higher than every id that the lost cluster has used.
    pub replica: u64,
    /// Its address, for the others.
    pub address: String,
    /// Its data folder. It must not exist, or be empty.
    pub data: PathBuf,
    /// How far the clocks of the lost cluster and of its clients can have been ahead of this machine.
    pub ids_ahead: Duration,
    /// Who restores the cluster, for the audit log.
    pub by: String,
}

impl LastState {
    /// Reads the data folder of a stopped replica, which does not change. `scratch` is an empty folder for a copy.
    ///
    /// # Errors
    ///
    /// See [`RecoveryError`].
    pub fn of_folder(folder: &Path, scratch: &Path) -> Result<Self, RecoveryError> {
        let database = Database::open_copy(folder, scratch, &Options::default())?;
        let state = Self::of_database(&database)?;
        state.ok_or_else(|| RecoveryError::NoReplica(folder.into()))
    }

    /// Reads the database of a stopped replica. `None` if it belongs to a participant, or to nobody.
    ///
    /// # Errors
    ///
    /// See [`RecoveryError`].
    #[doc(hidden)]
    pub fn of_database(database: &Database) -> Result<Option<Self>, RecoveryError> {
        let Some(Identity {
            cluster,
            process: Process::Replica { id },
            ..
        }) = Identity::read(database)?
        else {
            return Ok(None);
        };
        let mut saved = SavedState::read(database)?;
        saved.used.insert(id);
        let source = format!("the directory of replica {id}");
        Self::new(cluster, source, None, saved).map(Some)
    }

    /// Reads a file that `triumvir backup save` has written.
    ///
    /// # Errors
    ///
    /// See [`RecoveryError`].
    pub fn of_file(path: &Path) -> Result<Self, RecoveryError> {
        let file = std::fs::read(path).map_err(|source| RecoveryError::Io {
            path: path.into(),
            source,
        })?;
        Self::of_backup(file, &path.display().to_string())
    }

    /// Reads the content of such a file. `name` says where it comes from.
    ///
    /// # Errors
    ///
    /// See [`RecoveryError`].
    pub fn of_backup(file: Vec<u8>, name: &str) -> Result<Self, RecoveryError> {
        let backup = file::decode(&file.into())?;
        let (cluster, at) = (backup.cluster.clone(), backup.at_millis);
        let source = format!("the backup {name}");
        Self::new(cluster, source, Some(at), SavedState::of_backup(backup)?)
    }

    /// A cluster of which nothing is left but the participants.
    #[must_use]
    pub fn nothing(cluster: String) -> Self {
        Self {
            cluster,
            source: "nothing".to_owned(),
            saved_millis: None,
            saved: SavedState::default(),
            decisions: Decisions::new(Rules::of_this_process()),
        }
    }

    fn new(
        cluster: String,
        source: String,
        saved_millis: Option<u64>,
        mut saved: SavedState,
    ) -> Result<Self, RecoveryError> {
        let rules = Rules::of_this_process();
        let mut decisions = match saved.snapshot.take() {
            Some((_, state)) => decode_decisions(state, rules)?,
            None => Decisions::new(rules),
        };
        shelf::attach(&mut decisions, &saved.shelf);
        for entry in std::mem::take(&mut saved.entries) {
            for record in decode_records(entry.data)? {
                decisions.apply(entry.index, record);
            }
        }
        let level = decisions.feature_level();
        if level > feature_level_max() {
            return Err(RecoveryError::Newer(level));
        }
        Ok(Self {
            cluster,
            source,
            saved_millis,
            saved,
            decisions,
        })
    }

    /// Where its log ends. Of several states of one cluster, the one with the highest position is the newest.
    #[must_use]
    pub fn position(&self) -> Position {
        self.saved.position
    }

    /// The id of the cluster, if it had one.
    #[must_use]
    pub fn cluster_id(&self) -> Option<String> {
        self.decisions.cluster().map(|id| id.to_string())
    }

    /// The replicas, voters and learners, with their addresses.
    #[must_use]
    pub fn members(&self) -> BTreeMap<u64, String> {
        let members = &self.saved.members;
        let members = members.voters.iter().chain(&members.learners);
        members
            .map(|(replica, member)| (*replica, member.address.clone()))
            .collect()
    }

    /// The highest replica id that was ever used.
    #[must_use]
    pub fn highest_replica(&self) -> u64 {
        self.saved.used.last().copied().unwrap_or_default()
    }

    /// The participants.
    #[must_use]
    pub fn participants(&self) -> Vec<KnownParticipant> {
        let known = self.decisions.participants().values();
        let current = known.filter(|known| known.is_current());
        current
            .map(|known| KnownParticipant {
                name: known.name.to_string(),
                kind: known.kind.name.to_string(),
                address: known.address.to_string(),
            })
            .collect()
    }

    /// When the newest known transaction began, in milliseconds since the Unix epoch.
    #[must_use]
    pub fn newest_millis(&self) -> Option<u64> {
        let (open, ended) = (self.decisions.open(), self.decisions.ended());
        let newest = open.last_key_value().map(|(txn, _)| *txn);
        let newest = newest.max(ended.newest());
        newest.map(TxnId::millis)
    }

    /// How many transactions were committing, and how many outcomes are known.
    #[must_use]
    pub fn transactions(&self) -> (usize, usize) {
        (self.decisions.open().len(), self.decisions.ended().len())
    }

    /// How many sagas have not ended.
    #[must_use]
    pub fn open_sagas(&self) -> usize {
        self.decisions.sagas().open()
    }

    /// Writes the data folder of the new cluster. Returns the time up to which ids belong to the lost one, in
    /// milliseconds since the Unix epoch.
    ///
    /// # Errors
    ///
    /// The folder cannot be written. It does not exist then, or is unchanged.
    pub async fn restore(self, new: &NewReplica) -> Result<u64, RecoveryError> {
        let cluster = self.cluster.clone();
        let (until, founder) = self.founder(new);
        write(founder, &cluster, &new.data).await?;
        Ok(until)
    }

    /// Like [`Self::restore`], into an open and empty database, for simulations.
    ///
    /// # Errors
    ///
    /// It cannot be written.
    #[doc(hidden)]
    pub async fn restore_on(
        self,
        database: Database,
        new: &NewReplica,
    ) -> Result<u64, RecoveryError> {
        let cluster = self.cluster.clone();
        let (until, founder) = self.founder(new);
        fill(database, founder, &cluster, &new.data).await?;
        Ok(until)
    }

    /// The first replica, and the time up to which ids belong to the lost cluster.
    fn founder(mut self, new: &NewReplica) -> (u64, Founder) {
        let now = own_millis();
        let ahead = u64::try_from(new.ids_ahead.as_millis()).unwrap_or(u64::MAX);
        let known = self.newest_millis().unwrap_or_default();
        let known = known.max(self.decisions.horizon().0.millis());
        // Participants take the cluster with the highest bound for the latest one.
        let until = now.saturating_add(ahead).max(known + 1);
        let time = Duration::from_millis(until);
        let time = Timestamp::from_unix(NoContext, time.as_secs(), time.subsec_nanos());
        // Its random part tells two restores of the same time apart.
        let bound = Horizon(TxnId::from_u128(Uuid::new_v7(time).as_u128()));
        self.decisions.restore_after_loss(bound);
        // Participants may know later ones, and must refuse only those that the new cluster lists.
        let mut revocations = self.decisions.revocations().clone();
        revocations.version = now.max(revocations.version + 1);
        self.decisions = std::mem::take(&mut self.decisions).with_revocations(revocations);
        let action = format!(
            "restore the cluster as replica {} from {} ({})",
            new.replica,
            self.source,
            self.position()
        );
        // Participants take what has a higher index for newer, also the index of an epoch.
        let index = until.saturating_mul(1000).max(self.position().index + 1);
        let audit = Record::Audit(AuditEntry::new(now, &new.by, &action));
        self.decisions.apply(index, audit);
        let founder = Founder {
            replica: new.replica,
            member: Member {
                address: new.address.clone(),
                disk: rand::random(),
            },
            term: self.saved.term.max(self.position().term) + 1,
            index,
            used: self.saved.used.into_iter().chain(1..=new.replica).collect(),
            state: encode_decisions(&self.decisions).into(),
            // All sagas are in the state now, and the order of the commits is lost.
            rows: SegmentRows::new(self.saved.shelf).copy_outcomes(&self.decisions),
        };
        (until, founder)
    }
}

/// The end of the name of a folder that a restore has not completed.
pub const PARTIAL: &str = ".partial";

/// Writes into another folder, and renames what it has written when that is complete.
async fn write(founder: Founder, cluster: &str, data: &Path) -> Result<(), RecoveryError> {
    // A folder that is there may be a mounted volume, into which nothing can be renamed from outside.
    let is_there = data.exists();
    let partial = match is_there {
        true => data.join(PARTIAL),
        false => {
            let mut beside = data.components().as_path().as_os_str().to_owned();
            beside.push(PARTIAL);
            PathBuf::from(beside)
        }
    };
    if partial.exists() {
        std::fs::remove_dir_all(&partial).map_err(failed(&partial))?;
    }
    let database = Database::open(&partial, &Options::default())?;
    fill(database, founder, cluster, &partial).await?;
    if !is_there {
        return std::fs::rename(&partial, data).map_err(failed(data));
    }
    for file in std::fs::read_dir(&partial).map_err(failed(&partial))? {
        let file = file.map_err(failed(&partial))?;
        let to = data.join(file.file_name());
        std::fs::rename(file.path(), &to).map_err(failed(&to))?;
    }
    std::fs::remove_dir(&partial).map_err(failed(&partial))
}

/// Writes the state of the new cluster into the empty database in `folder`.
async fn fill(
    database: Database,
    founder: Founder,
    cluster: &str,
    folder: &Path,
) -> Result<(), RecoveryError> {
    let process = Process::Replica {
        id: founder.replica,
    };
    Identity::claim(&database, cluster, &process, founder.member.disk)?;
    let writer = Writer::start(&database, Limits::default());
    let written = founder.write(&database, &writer).await;
    drop(database);
    let closed = spawn_blocking(move || writer.shutdown()).await;
    written.map_err(failed(folder))?;
    closed.map_err(io::Error::other).map_err(failed(folder))
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> RecoveryError {
    let path = path.to_owned();
    move |source| RecoveryError::Io { path, source }
}

/// The name of the cluster that a backup file belongs to, and its id if it had one.
///
/// # Errors
///
/// See [`RecoveryError`].
#[doc(hidden)]
pub fn cluster_of_backup(file: &Bytes) -> Result<(String, Option<String>), RecoveryError> {
    let backup = file::decode(file)?;
    let id = decode_decisions(backup.state, Rules::of_this_process())?.cluster();
    Ok((backup.cluster, id.map(|id| id.to_string())))
}
