//! Runs the tests, in three tiers: the first for a newcomer, all that a commit must pass, and the long ones.

pub(crate) mod all;
mod first;
mod long;
pub(crate) mod sets;
mod suite;

pub(crate) use self::suite::{BINARY, Suite};
use crate::process::run;
use crate::servers::Servers;
use crate::steps::Steps;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Run only the tests whose name contains this text, long ones too. Those with containers: `containers`. Those
    /// with an API server: `kubernetes::`. Those of the Java packages: `clients/java`
    filter: Option<String>,
    /// Run everything that a commit must pass: also lints, all adapters, all packages, the model and 100 seeds
    #[arg(long, conflicts_with_all = ["filter", "servers", "long"])]
    all: bool,
    /// Run the rest, which takes hours: slow tests, every broken rule, new seeds, long chaos, other versions of servers, containers
    #[arg(long, conflicts_with_all = ["filter", "servers"])]
    long: bool,
    /// Run only the slow tests, with which `--long` begins
    #[arg(long, conflicts_with_all = ["filter", "servers", "all", "long"])]
    slow: bool,
    /// Run only the tests of databases, against the oldest or the newest servers that the documents name
    #[arg(long, value_enum)]
    servers: Option<Servers>,
}

pub(crate) fn run_tests(args: &Args) -> anyhow::Result<()> {
    let mut steps = Steps::default();
    if args.all {
        all::add(&mut steps);
    } else if !args.long && !args.slow && args.servers.is_none() && args.filter.is_none() {
        first::add(&mut steps);
        steps.remark(first::WHAT_ALL_ADDS);
    } else {
        add_selected(args, &mut steps);
    }
    steps.end()
}

/// These tests write to a disk, as a real cluster does.
fn add_selected(args: &Args, steps: &mut Steps) {
    let prepare = || {
        crate::jars::fetch("kafka-3")?;
        Suite::prepare(args.filter.clone())
    };
    let Some(suite) = steps.make("tools and build", prepare) else {
        return;
    };
    match (args.servers, args.filter.as_deref()) {
        (Some(servers), _) => long::with_servers(&suite, servers, steps),
        (None, None) if args.slow => long::slow(&suite, steps),
        (None, None) => long::add(&suite, steps),
        (None, Some("clients/java")) => long::java(&suite, steps),
        (None, Some(name)) if name.contains("containers") => long::containers(&suite, steps),
        (None, Some(name)) if name.contains("kubernetes::") => long::kubernetes(&suite, steps),
        // A long test needs the time limit of its profile.
        (None, Some(name)) => steps.run(name, || {
            run(suite.of(sets::USUAL).args(["--profile", "long"]))
        }),
    }
}
