//! Runs the same shop in each pattern (benches/patterns), breaks it, and counts what went wrong.

use std::process::Command;

use crate::process::{self, RELEASE, TRIUMVIR, cargo_command, root};
use crate::tools;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Arguments of the program that compares, such as `--patterns triumvir two_phase_commit`. `-- --help` lists them.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    rest: Vec<String>,
}

pub(super) fn run(args: &Args) -> anyhow::Result<()> {
    tools::prepare()?;
    let (package, binary) = TRIUMVIR;
    let mut build = cargo_command();
    build.args(["build", "--release", "--locked", "--package", package]);
    process::run(build.args(RELEASE))?;
    let folder = root().join("target/patterns");
    std::fs::create_dir_all(&folder)?;
    let mut compare = Command::new(root().join("target/python/bin/python"));
    compare.current_dir(root().join("benches/patterns"));
    compare
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .arg("compare.py");
    compare
        .arg("--triumvir")
        .arg(root().join("target/release").join(binary));
    compare.arg("--results").arg(folder.join("results.json"));
    compare.arg("--page").arg(folder.join("patterns.html"));
    process::run(compare.args(&args.rest))
}
