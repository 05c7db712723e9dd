//! A lane is a named part of the tests. `tests/lanes.toml` lists them, and this module runs and remembers them.

mod coverage;
mod inputs;
mod memory;
mod runner;
mod table;
mod tasks;

use std::io::{self, ErrorKind, Write as _};

use anyhow::ensure;

use self::inputs::Files;
use self::memory::Memory;
pub(crate) use self::runner::Runner;
pub(crate) use self::table::{Lane, Table, Tier};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Build the tests, and check that each of them is in a lane
    #[arg(long)]
    check: bool,
    /// Fail unless every lane has passed with the files that are there now, or cannot run on this machine
    #[arg(long, conflicts_with = "check")]
    passed: bool,
}

/// Prints each lane with its state.
pub(crate) fn show(args: &Args) -> anyhow::Result<()> {
    let table = Table::read()?;
    if args.check {
        return coverage::check(&table);
    }
    let (files, memory) = (Files::read(&table)?, Memory::of_user());
    let width = table.lanes.iter().map(|lane| lane.name.len()).max();
    let width = width.unwrap_or_default();
    let mut text = format!("{:width$}  TIER  STATE\n", "LANE");
    let mut open = 0;
    for lane in &table.lanes {
        let state = memory.state(&lane.name, &files.inputs_of(lane));
        text += &format!("{:width$}  {}  {state}\n", lane.name, lane.tier.name());
        open += usize::from(state.is_open());
    }
    if open > 0 {
        text += &format!(
            "\n{open} of {} lanes are still to pass. `cargo xtask test --long` runs them, and `--lane NAME` runs one.\n",
            table.lanes.len()
        );
    }
    // A reader such as `head` may have gone.
    match io::stdout().write_all(text.as_bytes()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => {}
        written => written?,
    }
    ensure!(!args.passed || open == 0, "not every lane has passed");
    Ok(())
}
