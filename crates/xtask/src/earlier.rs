//! Provides the sources and the program `triumvir` of an earlier revision of this repository.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::ensure;

use crate::process::{self, cargo_command, root, run};

/// Builds `revision`, a commit, a tag or a branch, with these options of `cargo build`. `profile` is the folder in
/// which cargo puts the program. Returns its path.
pub(crate) fn build(revision: &str, profile: &str, options: &[&str]) -> anyhow::Result<PathBuf> {
    let folder = root().join("target/earlier");
    let source = folder.join("source");
    let remove = || {
        let mut git = Command::new("git");
        git.current_dir(root())
            .args(["worktree", "remove", "--force"]);
        git.arg(&source).output()
    };
    // An interrupted build may have left it.
    remove()?;
    let mut git = Command::new("git");
    git.current_dir(root())
        .args(["worktree", "add", "--force", "--detach"]);
    let added = run(git.arg(&source).arg(revision));
    let built = added.and_then(|()| {
        let mut build = cargo_command();
        build
            .current_dir(&source)
            .args(["build", "--locked", "--package", "triumvir-cli"]);
        run(build.args(options).arg("--target-dir").arg(&folder))
    });
    remove()?;
    built?;
    let program = folder.join(profile).join("triumvir");
    ensure!(program.exists(), "{} was not built", program.display());
    Ok(program)
}

/// Extracts a revision, unless that is done. Returns its root.
pub(crate) fn extract(revision: &str) -> anyhow::Result<PathBuf> {
    let commit = process::git(&["rev-parse", "--verify", &format!("{revision}^{{commit}}")])?;
    let directory = root().join("target/earlier");
    let source = directory.join(commit.trim());
    if !source.exists() {
        // An interrupted extraction must not count.
        fs::create_dir_all(&directory)?;
        let partial = tempfile::tempdir_in(directory)?;
        let archive = partial.path().join("source.tar");
        let mut git = process::command("git");
        git.args(["archive", "--prefix=source/", commit.trim(), "-o"]);
        run(git.arg(&archive))?;
        let mut tar = process::command("tar");
        run(tar.arg("-xf").arg(archive).current_dir(&partial))?;
        fs::rename(partial.path().join("source"), &source)?;
    }
    Ok(source)
}
