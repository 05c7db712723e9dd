//! The wheel `triumvir-client`, which has the client for Python without the program.

use std::process::Command;

use anyhow::Context as _;

use super::{Job, files, wheel};
use crate::process;

pub(super) fn run(job: &Job<'_>) -> anyhow::Result<()> {
    let tree = job.scratch.join("client");
    files::copy_sources("clients/python/client", &tree)?;
    let mut pip = Command::new(wheel::python()?.join("pip"));
    pip.args(["wheel", "--quiet", "--wheel-dir"])
        .arg(job.packed.parent().context("a file has a directory")?);
    process::run(pip.arg(tree))?;

    let environment = wheel::install(job)?;
    files::copy(job.program, &environment.join("bin/triumvir"))?;
    wheel::commit(&environment)
}
