//! Simulates whole clusters, each in one process and under one seed.

use std::ffi::OsStr;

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
pub(crate) fn fixed_seeds() -> anyhow::Result<()> {
    simulate(&["--start=1", "--seeds=100", "--seconds=1"])
}

pub(crate) fn new_seeds() -> anyhow::Result<()> {
    simulate(&["--seeds=1000", "--seconds=1"])
}
