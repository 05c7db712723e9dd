//! Runs the model checker on the protocol core, with all rules and with each rule broken.

use crate::test::Suite;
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
    process::run(process::command(build::program("triumvir-model", &[])?).args(args))
}

/// Visits every state of the short runs, however slow the machine is.
pub(crate) fn short() -> anyhow::Result<()> {
    checker(&["short", "--seconds", "7200"])
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    if let Some(name) = &args.explore {
        return checker(&["explore", name]);
    }
    let mut tests = Suite::on_disk()?.of("package(triumvir-model)");
    process::run(tests.args(["--profile", "long"]))?;
    checker(&["short"])?;
    if args.long {
        checker(&["long"])?;
    }
    Ok(())
}
