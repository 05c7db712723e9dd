//! The backup that is already in the file into which `triumvir backup save` writes.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::{fs, io};

use bytes::Bytes;
use triumvir_replica::BackupFileError;
use triumvir_replica::recovery::{RecoveryError, cluster_of_backup};

/// Only its owner may read a backup, because sagas have users' data.
pub(super) const MODE: u32 = 0o600;

/// What a new backup would replace.
pub(super) enum Earlier {
    /// Nothing from which a cluster could be restored.
    Nothing,
    /// A backup of the same cluster.
    Own(Bytes),
    /// A backup of an early release, which has no id. Its cluster may have been upgraded, or lost.
    WithoutId(Bytes),
    /// What may be the last backup of a lost cluster. The new one belongs into the file `instead`.
    Foreign { why: String, instead: PathBuf },
}

impl Earlier {
    /// Compares `file` with the `new` backup.
    pub(super) fn of(file: &Path, new: &Bytes) -> Self {
        if crate::file::is_stdout(file) || !file.is_file() {
            return Self::Nothing;
        }
        let (name, id) = cluster_of_backup(new).unwrap_or_default();
        let foreign = |why| Self::Foreign {
            why,
            instead: beside(file, id.as_deref().unwrap_or("new")),
        };
        let old = match fs::read(file) {
            Ok(old) => Bytes::from(old),
            Err(error) => return foreign(format!("it cannot be read: {error}")),
        };
        match cluster_of_backup(&old) {
            Ok((old_name, old_id)) if old_name == name && old_id == id => Self::Own(old),
            Ok((old_name, None)) if old_name == name => Self::WithoutId(old),
            Ok(_) => foreign("it is the backup of another cluster".to_owned()),
            Err(RecoveryError::File(BackupFileError::Other | BackupFileError::Damaged)) => {
                Self::Nothing
            }
            Err(error) => foreign(error.to_string()),
        }
    }

    /// Keeps the replaced backup as `FILE.1`, and those before it up to `FILE.COUNT`. Another cluster's backup among
    /// them stays where it is.
    pub(super) fn keep(self, file: &Path, count: u16) -> io::Result<()> {
        let Self::Own(mut moving) = self else {
            return Ok(());
        };
        for place in (1..=count).map(|number| beside(file, number)) {
            match Self::of(&place, &moving) {
                Self::Foreign { .. } | Self::WithoutId(_) => {}
                Self::Nothing => return crate::file::write(&place, &moving, MODE),
                Self::Own(older) => {
                    crate::file::write(&place, &moving, MODE)?;
                    moving = older;
                }
            }
        }
        Ok(())
    }
}

pub(super) fn beside(file: &Path, suffix: impl Display) -> PathBuf {
    let mut name = file.as_os_str().to_owned();
    name.push(format!(".{suffix}"));
    name.into()
}
