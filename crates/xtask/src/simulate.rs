//! Simulates whole clusters, each in one process and under one seed.

use std::process::Command;

use crate::process::{self, cargo_command, root};

/// How many seeds CI simulates, and for how long each.
const SEEDS: [&str; 2] = ["--seeds=2000", "--seconds=1"];

#[derive(clap::Args, Default)]
#[command(disable_help_flag = true)]
pub(crate) struct Args {
    /// What to simulate. `--help` lists the flags.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    flags: Vec<String>,
}

/// Builds with optimisation and with the feature `mutants`, in a separate target folder.
fn simulation() -> Command {
    let mut command = cargo_command();
    command.args(["run", "--profile", "simulation", "--locked"]);
    command.args(["--package", "triumvir-simulation", "--features", "mutants"]);
    command
        .arg("--target-dir")
        .arg(root().join("target/mutants"))
        .arg("--");
    command
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    process::run(simulation().args(&args.flags))
}

/// From a new seed each time.
pub(crate) fn check() -> anyhow::Result<()> {
    process::run(simulation().args(SEEDS))
}
