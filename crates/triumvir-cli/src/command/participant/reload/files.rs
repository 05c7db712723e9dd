//! The files from which a process reloads its participants.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

/// The URL for the value of a setting: itself, or the content of the file after `file:`.
///
/// # Errors
///
/// See [`url_in`].
pub(crate) fn url_of(setting: &str) -> Result<String, String> {
    file_of(setting).map_or_else(|| Ok(setting.to_owned()), url_in)
}

pub(crate) fn file_of(setting: &str) -> Option<&Path> {
    setting.strip_prefix("file:").map(Path::new)
}

/// The URL in a file.
///
/// # Errors
///
/// It cannot be read, or is empty. The text lacks the path: that may be a URL in the wrong place.
pub(crate) fn url_in(file: &Path) -> Result<String, String> {
    // A pipe can be read only once.
    static PIPES: Mutex<BTreeMap<PathBuf, String>> = Mutex::new(BTreeMap::new());
    let mut pipes = PIPES.lock();
    if let Some(url) = pipes.get(file) {
        return Ok(url.clone());
    }
    let is_pipe = file.metadata().is_ok_and(|file| !file.is_file());
    let text = crate::settings::read_text(file);
    let text = text.map_err(|error| format!("the file with the URL cannot be read: {error}"))?;
    let url = text.trim();
    if url.is_empty() {
        return Err("the file with the URL is empty".to_owned());
    }
    if is_pipe {
        pipes.insert(file.to_owned(), url.to_owned());
    }
    Ok(url.to_owned())
}

/// What some files contain. Their times would not show that a symbolic link leads elsewhere.
#[derive(Clone, PartialEq, Eq, Default)]
pub(super) struct Contents(Vec<Option<Vec<u8>>>);

impl Contents {
    pub(super) fn of(files: &[PathBuf]) -> Self {
        let read = |file: &PathBuf| file.is_file().then(|| std::fs::read(file).ok()).flatten();
        Self(files.iter().map(read).collect())
    }
}
