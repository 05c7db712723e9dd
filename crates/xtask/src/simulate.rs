//! Simulates whole clusters, each in one process and under one seed.

use std::ffi::OsStr;

use crate::{build, process};

const SIMULATOR: &str = "triumvir-simulation";

#[derive(clap::Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Args {
    /// What to simulate. `--help` lists the flags.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    flags: Vec<String>,
}

fn simulate(flags: &[impl AsRef<OsStr>]) -> anyhow::Result<()> {
    let simulator = build::program(SIMULATOR, &[build::OPTIMISED])?;
    process::run(process::command(simulator).args(flags))
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    simulate(&args.flags)
}

/// The first of the fixed seeds, with the build that the gate has anyway.
pub(crate) fn first_seeds() -> anyhow::Result<()> {
    let mut simulator = process::command(build::program(SIMULATOR, &[])?);
    process::run(simulator.args(["--start=1", "--seeds=6", "--seconds=1"]))
}

/// The same code always gives the same result with these.
pub(crate) fn fixed_seeds() -> anyhow::Result<()> {
    simulate(&["--start=1", "--seeds=100", "--seconds=1"])
}

pub(crate) fn new_seeds() -> anyhow::Result<()> {
    simulate(&["--seeds=1000", "--seconds=1"])
}
