//! `cargo xtask test`: chooses the lanes or the tests to run.

mod environment;
pub(crate) mod first;
#[cfg(test)]
mod plain;
mod suite;

pub(crate) use self::environment::Environment;
pub(crate) use self::suite::{Suite, names_of};
use crate::lanes::{Lane, Runner, Table, Tier};
use crate::servers::Servers;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Run only the tests whose name contains this text, long ones too. Those of the Java packages: `clients/java`
    #[arg(conflicts_with_all = ["all", "slow", "long"])]
    filter: Option<String>,
    /// Run these lanes, even if they have passed. `cargo xtask lanes` lists them
    #[arg(long, group = "lanes", value_name = "NAME", value_delimiter = ',')]
    lane: Vec<String>,
    /// Run the gate: the lanes that every commit must pass
    #[arg(long, group = "lanes")]
    all: bool,
    /// Run the lanes of the tier `slow` that have not passed with these files
    #[arg(long, group = "lanes")]
    slow: bool,
    /// Run every lane that has not passed with these files. That can take hours, and resumes after an interruption
    #[arg(long, group = "lanes")]
    long: bool,
    /// Run the lanes with the oldest or the newest database servers that the documents name
    #[arg(long, group = "lanes", value_enum)]
    servers: Option<Servers>,
}

pub(crate) fn run_tests(args: &Args) -> anyhow::Result<()> {
    let table = Table::read()?;
    let chosen = chosen(args, &table)?;
    let mut runner = Runner::new(&table);
    match args.filter.as_deref().filter(|name| *name != JAVA) {
        Some(name) if chosen.is_empty() => runner.run_named(name)?,
        Some(name) => runner.run_named_of(name, &chosen)?,
        None if args.all => runner.gate(),
        None if args.slow => table.tier(Tier::Slow).for_each(|lane| runner.resume(lane)),
        None if args.long => table.lanes.iter().for_each(|lane| runner.resume(lane)),
        None if chosen.is_empty() => {
            runner.run(table.lane(first::LANE)?);
            runner.steps.remark(first::WHAT_IS_LEFT);
        }
        None => chosen.iter().for_each(|lane| runner.run(lane)),
    }
    match args.slow || args.long {
        true => runner.steps.end(),
        false => runner.steps.end_complete(),
    }
}

pub(crate) fn run_gate() -> anyhow::Result<()> {
    let table = Table::read()?;
    let mut runner = Runner::new(&table);
    runner.gate();
    runner.steps.end_complete()
}

/// The name that stands for all tests that Maven runs.
const JAVA: &str = "clients/java";

/// The lanes that the arguments name.
fn chosen<'a>(args: &Args, table: &'a Table) -> anyhow::Result<Vec<&'a Lane>> {
    let lanes = table.lanes.iter();
    if args.filter.as_deref() == Some(JAVA) {
        return Ok(lanes.filter(|lane| lane.has_long_java()).collect());
    }
    if let Some(servers) = args.servers {
        return Ok(lanes.filter(|lane| lane.has_servers(servers)).collect());
    }
    args.lane.iter().map(|name| table.lane(name)).collect()
}
