//! Copies, packs and unpacks the files of a release.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context as _;

use crate::process::{self, project_files, root};

/// The programs that all parts need, and their Debian packages.
pub(super) const TOOLS: [(&str, &str); 4] = [
    ("gzip", "gzip"),
    ("readelf", "binutils"),
    ("unzip", "unzip"),
    ("zip", "zip"),
];

fn make_parent(file: &Path) -> anyhow::Result<()> {
    Ok(fs::create_dir_all(
        file.parent().context("a file has a directory")?,
    )?)
}

/// Writes a file, and creates its directory.
pub(super) fn write(file: &Path, content: impl AsRef<[u8]>) -> anyhow::Result<()> {
    make_parent(file)?;
    fs::write(file, content).with_context(|| file.display().to_string())
}

/// Copies a file, and creates its new directory. A relative `source` is one of the project.
pub(super) fn copy(source: impl AsRef<Path>, copy: &Path) -> anyhow::Result<()> {
    let source = root().join(source);
    make_parent(copy)?;
    fs::copy(&source, copy).with_context(|| source.display().to_string())?;
    Ok(())
}

/// Copies a directory of the project, without the files that git ignores.
pub(super) fn copy_sources(directory: &str, to: &Path) -> anyhow::Result<()> {
    for file in project_files()? {
        if let Ok(inside) = file.strip_prefix(directory) {
            copy(&file, &to.join(inside))?;
        }
    }
    Ok(())
}

pub(super) fn read(file: impl AsRef<Path>) -> anyhow::Result<String> {
    let file = root().join(file);
    let bytes = fs::read(&file).with_context(|| file.display().to_string())?;
    Ok(String::from_utf8_lossy(&bytes)
        .trim_start_matches('\u{feff}')
        .to_owned())
}

pub(super) fn make_executable(file: &Path) -> anyhow::Result<()> {
    Ok(fs::set_permissions(file, Permissions::from_mode(0o755))?)
}

/// Gives all files in `directory` the usual permissions, whatever the umask is.
pub(super) fn make_public(directory: &Path) -> anyhow::Result<()> {
    process::run(
        Command::new("chmod")
            .args(["-R", "a+rX,go-w,g-s"])
            .arg(directory),
    )
}

/// Removes a file or a directory if it exists.
pub(super) fn remove(path: &Path) -> anyhow::Result<()> {
    match path.metadata() {
        Ok(found) if found.is_dir() => Ok(fs::remove_dir_all(path)?),
        Ok(_) => Ok(fs::remove_file(path)?),
        Err(_) => Ok(()),
    }
}

/// The regular files in `directory` and below it, sorted.
pub(super) fn below(directory: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).with_context(|| directory.display().to_string())? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            files.extend(below(&entry.path())?);
        } else if entry.file_type()?.is_file() {
            files.push(entry.path());
        }
    }
    files.sort();
    Ok(files)
}

/// Packs `directory` under its own name.
pub(super) fn tar(directory: &Path, archive: &Path) -> anyhow::Result<()> {
    make_public(directory)?;
    let mut tar = Command::new("tar");
    tar.args([
        "--sort=name",
        "--owner=0",
        "--group=0",
        "--numeric-owner",
        "-czf",
    ]);
    tar.arg(archive).current_dir(directory.join(".."));
    process::run(tar.arg(directory.file_name().context("a directory has a name")?))
}

/// Unpacks `file` into `directory`. Returns false if its name is not that of an archive.
pub(super) fn unpack(file: &Path, directory: &Path) -> anyhow::Result<bool> {
    let (program, before, after): (_, &[_], &[_]) =
        match file.extension().and_then(|end| end.to_str()) {
            Some("gz" | "tgz" | "tar") => ("tar", &["-xf"], &["-C"]),
            Some("zip" | "jar" | "whl") => ("unzip", &["-q"], &["-d"]),
            Some("deb") => ("dpkg-deb", &["--raw-extract"], &[]),
            _ => return Ok(false),
        };
    fs::create_dir_all(directory)?;
    process::output(
        Command::new(program)
            .args(before)
            .arg(file)
            .args(after)
            .arg(directory),
    )?;
    Ok(true)
}
