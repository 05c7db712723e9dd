//! Checks the program before it is packed, and commits with it after it is installed.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::Value;

use super::{Contents, VERSION, leaks};
use crate::process;

/// Checks the version. With `contents`, also checks that the program may be shipped, and that it has those.
pub(super) fn check(program: &Path, contents: Option<&Contents>) -> anyhow::Result<()> {
    let name = program.display();
    let program = &fs::canonicalize(program).with_context(|| name.to_string())?;
    let said = process::output(Command::new(program).arg("--version"))?;
    ensure!(
        said.trim() == format!("triumvir {VERSION}"),
        "{name} is not triumvir {VERSION}, but {}",
        said.lines().next().unwrap_or("silent")
    );
    let Some(contents) = contents else {
        return Ok(());
    };
    let headers = process::output(
        Command::new("readelf")
            .arg("--program-headers")
            .arg(program),
    )?;
    ensure!(
        !headers.contains("INTERP"),
        "{name} needs shared libraries: build it with `cargo xtask dist`"
    );
    let other_build = || format!("{name} is not what `cargo xtask dist` builds from this checkout");
    leaks::check(program).with_context(other_build)?;
    let text = fs::read(program)?;
    contents
        .check(&String::from_utf8_lossy(&text))
        .with_context(other_build)
}

/// Lets an installed program run a cluster and commit orders. The demo fails unless the stores then agree with them.
pub(super) fn commit(program: &mut Command) -> anyhow::Result<()> {
    program.args(["demo", "--no-kill", "--rows=20", "--dir=.", "--output=json"]);
    let report: Value = serde_json::from_str(&process::output(program)?)?;
    ensure!(
        report["outcomes"]["committed"] == 20,
        "not all orders are committed: {report}"
    );
    Ok(())
}
