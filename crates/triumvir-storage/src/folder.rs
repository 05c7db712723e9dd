//! Creates data directories, and checks that an open one is still in its place.

use std::fs::{DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use crate::error::StorageError;

/// The data directory of a running process.
#[derive(Debug)]
pub(crate) struct OpenDirectory {
    _lock: File,
    /// The path of each open file, with its device and inode.
    files: Vec<(PathBuf, (u64, u64))>,
}

impl OpenDirectory {
    pub(crate) fn new(lock: File, paths: &[&Path]) -> io::Result<Self> {
        let file = |path: &&Path| Ok((std::path::absolute(path)?, inode(path)?));
        let files = paths.iter().map(file).collect::<io::Result<_>>()?;
        Ok(Self { _lock: lock, files })
    }

    /// Fails if the next start would not find the open files. Writes to a deleted file still succeed, and so does fsync.
    pub(crate) fn check(&self) -> Result<(), StorageError> {
        let is_gone = |(path, opened): &&(PathBuf, _)| match inode(path) {
            Ok(found) => found != *opened,
            // Other errors, such as a permission that was withdrawn, lose no data.
            Err(error) => matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory),
        };
        self.files.iter().find(is_gone).map_or(Ok(()), |(path, _)| {
            let why = format!("{} was deleted, moved or replaced", path.display());
            Err(StorageError::Corrupted(why))
        })
    }
}

fn inode(path: &Path) -> io::Result<(u64, u64)> {
    path.metadata().map(|file| (file.dev(), file.ino()))
}

/// Creates the data folder `folder` if it is missing, and the missing folders above it. Only the owner can open a
/// new data folder. A new folder is on disk only when the folder around it is.
pub(crate) fn create(folder: &Path) -> io::Result<()> {
    create_with(folder, 0o700)
}

fn create_with(folder: &Path, mode: u32) -> io::Result<()> {
    if folder.is_dir() {
        return Ok(());
    }
    let parent = match folder.parent() {
        Some(parent) if parent != Path::new("") => parent,
        _ => Path::new("."),
    };
    create_with(parent, 0o777)?;
    match DirBuilder::new().mode(mode).create(folder) {
        // Another process may have created it just now.
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists || !folder.is_dir() => {
            return Err(error);
        }
        _ => {}
    }
    File::open(parent)?.sync_all()
}

#[cfg(test)]
mod tests {
    use std::fs::{Permissions, metadata, set_permissions};
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn only_the_owner_can_open_a_new_folder_and_an_existing_one_is_left_alone() {
        let root = tempfile::tempdir().unwrap();
        let (around, folder) = (root.path().join("a"), root.path().join("a/b"));
        let mode = |path: &Path| metadata(path).unwrap().permissions().mode() & 0o777;
        create(&folder).unwrap();
        assert_eq!(mode(&folder), 0o700);
        assert_ne!(mode(&around), 0o700);
        set_permissions(&folder, Permissions::from_mode(0o750)).unwrap();
        create(&folder).unwrap();
        assert_eq!(mode(&folder), 0o750);
        std::fs::write(root.path().join("file"), "").unwrap();
        assert!(create(&root.path().join("file")).is_err());
    }
}
