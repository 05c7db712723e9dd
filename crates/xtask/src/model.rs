//! Runs the model checker on the protocol core, with all rules and with each rule broken.

use std::io::Write as _;
use std::process::{Child, Stdio};

use anyhow::ensure;

use crate::test::Tests;
use crate::{build, process};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Add the long runs, which take up to ten minutes each.
    #[arg(long)]
    long: bool,
    /// Explore the executions of a run in a browser instead.
    #[arg(long, value_name = "RUN", num_args = 0..=1, default_missing_value = "fence rounds")]
    explore: Option<String>,
}

fn checker(args: &[&str]) -> anyhow::Result<()> {
    process::run(process::command(build::program("triumvir-model")?).args(args))
}

/// Begins the short runs in the background. They get only the CPU time that nobody else wants.
pub(crate) fn begin_short() -> anyhow::Result<Child> {
    let mut nice = process::command("nice");
    nice.args(["-n", "19"])
        .arg(build::program("triumvir-model")?);
    // So they need more time than usual.
    nice.args(["short", "--seconds", "7200"]);
    Ok(nice.stdout(Stdio::piped()).spawn()?)
}

/// Waits for these runs, and prints their results.
pub(crate) fn end(runs: Child) -> anyhow::Result<()> {
    let output = runs.wait_with_output()?;
    std::io::stdout().write_all(&output.stdout)?;
    ensure!(output.status.success(), "the model: {}", output.status);
    Ok(())
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    if let Some(name) = &args.explore {
        return checker(&["explore", name]);
    }
    let mut tests = Tests::prepare(None)?.of("package(triumvir-model)");
    process::run(tests.arg("--ignore-default-filter"))?;
    checker(&["short"])?;
    if args.long {
        checker(&["long"])?;
    }
    Ok(())
}
