//! Runs the model checker on the protocol core, with all rules and with each rule broken.

use std::process::{Child, Stdio};
use std::time::Duration;

use anyhow::ensure;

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

/// Waits for these runs, and prints their results. On a busy machine they would never end, so if they
/// starve, those that have not passed run again, with the usual priority.
pub(crate) fn end(mut runs: Child) -> anyhow::Result<()> {
    while runs.try_wait()?.is_none() {
        let before = cpu_ticks(&runs);
        std::thread::sleep(Duration::from_secs(2));
        // A tick is 10 ms, so this is a quarter of a core.
        if cpu_ticks(&runs) < before + 50 {
            break;
        }
    }
    runs.kill()?;
    let output = runs.wait_with_output()?;
    let report = String::from_utf8_lossy(&output.stdout);
    print!("{report}");
    if output.status.code().is_some() {
        ensure!(output.status.success(), "the model: {}", output.status);
        return Ok(());
    }
    let mut args = vec!["short", "--seconds", "7200"];
    args.extend(passed(&report).flat_map(|name| ["--skip", name]));
    checker(&args)
}

/// The CPU time that a process has spent in user mode.
fn cpu_ticks(process: &Child) -> u64 {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", process.id())).unwrap_or_default();
    let ticks = stat.split(' ').nth(13).and_then(|ticks| ticks.parse().ok());
    ticks.unwrap_or_default()
}

/// The names of the runs that have visited all states without a fault.
fn passed(report: &str) -> impl Iterator<Item = &str> {
    let lines = report.lines().filter_map(|line| line.split_once(": "));
    lines.filter_map(|(name, found)| found.contains(", all visited; ").then_some(name))
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    if let Some(name) = &args.explore {
        return checker(&["explore", name]);
    }
    let mut tests = Suite::prepare(None)?.of("package(triumvir-model)");
    process::run(tests.arg("--ignore-default-filter"))?;
    checker(&["short"])?;
    if args.long {
        checker(&["long"])?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_runs_without_a_fault_are_skipped() {
        let report = "a, b: 1 states (2 generated), depth 3, all visited; 0 s\n\
                      c: 1 states (2 generated), depth 3, not all visited; 0 s\n\
                      d: 1 states (2 generated), depth 3, all visited, not reached: x; 0 s\n";
        assert_eq!(super::passed(report).collect::<Vec<_>>(), ["a, b"]);
    }
}
