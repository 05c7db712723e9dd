//! The packages for Node.js and Go. The script `release.sh` of each packs it, installs it, and commits with it.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, ensure};

use super::Job;
use crate::process::{self, project_files, root};

pub(super) fn prepare_npm() -> anyhow::Result<()> {
    crate::languages::NODE.require()?;
    crate::node::build()
}

pub(super) fn prepare_go() -> anyhow::Result<()> {
    crate::languages::GO.require()?;
    let is_shipped = |file: &PathBuf| {
        file.starts_with("clients/go")
            && !file.starts_with("clients/go/tests")
            && file.ends_with("go.mod")
    };
    let modules: Vec<_> = project_files()?.into_iter().filter(is_shipped).collect();
    ensure!(
        modules.len() == 1,
        "clients/go/release.sh tries one module, but there are {modules:?}"
    );
    let mut list = Command::new("go");
    list.args(["list", "-m"]).env("GOWORK", "off");
    process::run(list.current_dir(root().join("clients/go")))
        .context("this needs the version of Go that clients/go/go.mod names")
}

pub(super) fn run(client: &str, job: &Job<'_>) -> anyhow::Result<()> {
    let programs = job.program.parent().context("a program has a directory")?;
    let mut script = process::command(root().join("clients").join(client).join("release.sh"));
    script.env("PATH", process::before_path(programs.into())?);
    // The packages would prefer the program that this names.
    script.env_remove("TRIUMVIR_BIN");
    process::run(script.env("TMPDIR", job.scratch).arg(job.packed))
}
