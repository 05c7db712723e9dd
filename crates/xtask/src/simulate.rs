//! Simulates whole clusters, each in one process and under one seed.

use std::ffi::OsStr;
use std::path::Path;

use crate::{build, process};

#[derive(clap::Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Args {
    /// What to simulate. `--help` lists the flags.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    flags: Vec<String>,
}

fn simulate(flags: &[impl AsRef<OsStr>]) -> anyhow::Result<()> {
    process::run(process::command(build::program("triumvir-simulation")?).args(flags))
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    simulate(&args.flags)
}

/// The same code always gives the same result with these.
pub(crate) fn first_seeds(simulator: &Path) -> anyhow::Result<()> {
    process::run(process::command(simulator).args(["--start=1", "--seeds=10", "--seconds=1"]))
}

pub(crate) fn other_fixed_seeds() -> anyhow::Result<()> {
    simulate(&["--start=11", "--seeds=90", "--seconds=1"])
}

pub(crate) fn new_seeds() -> anyhow::Result<()> {
    simulate(&["--seeds=2000", "--seconds=1"])
}
