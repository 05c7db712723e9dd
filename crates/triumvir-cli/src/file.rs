//! Writes the file that a command is given: a regular one, a pipe, or `-` for stdout.

use std::fs::{self, File, OpenOptions};
use std::io::{self, IsTerminal as _, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;

/// Whether `path` is `-` or another name of stdout, such as `/dev/stdout`. Then stdout must get nothing else.
pub(crate) fn is_stdout(path: &Path) -> bool {
    let id = |file: io::Result<fs::Metadata>| file.ok().map(|file| (file.dev(), file.ino()));
    let own = id(stdout().and_then(|file| file.metadata()));
    path == Path::new("-") || own.is_some() && own == id(fs::metadata(path))
}

/// Writes binary `content`. A regular file gets the permissions `mode`, and is replaced when the new one is on disk.
///
/// # Errors
///
/// Not all of it was written, also if the reader has closed the pipe.
pub(crate) fn write(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    if is_stdout(path) {
        return fill(&stdout()?, content);
    }
    if fs::metadata(path).is_ok_and(|file| !file.is_file()) {
        return fill(&OpenOptions::new().write(true).open(path)?, content);
    }
    // A symbolic link stays one.
    let path = fs::canonicalize(path).or_else(|_| std::path::absolute(path))?;
    let mut partial = path.as_os_str().to_owned();
    partial.push(".partial");
    let mut how = OpenOptions::new();
    how.write(true).create(true).truncate(true).mode(mode);
    let file = how.open(&partial)?;
    if let Err(error) = fill(&file, content).and_then(|()| fs::rename(&partial, &path)) {
        let _ = fs::remove_file(&partial);
        return Err(error);
    }
    File::open(path.parent().unwrap_or(&path))?.sync_all()
}

fn fill(mut file: &File, content: &[u8]) -> io::Result<()> {
    if file.is_terminal() {
        return Err(io::Error::other("it is a terminal"));
    }
    file.write_all(content)?;
    match file.metadata()?.is_file() {
        true => file.sync_all(),
        false => Ok(()),
    }
}

fn stdout() -> io::Result<File> {
    Ok(io::stdout().as_fd().try_clone_to_owned()?.into())
}
