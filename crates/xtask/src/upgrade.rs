//! Upgrades a cluster from an earlier revision to this one, under load.

use crate::earlier;
use crate::process::run;
use crate::test::Tests;

/// The process test reads the path of the earlier binary from this variable.
const EARLIER: &str = "TRIUMVIR_EARLIER_BIN";

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The earlier revision: a commit, a tag or a branch of this repository.
    #[arg(long, value_name = "REVISION", default_value = "3045b71")]
    from: String,
}

pub(crate) fn run_upgrade(args: &Args) -> anyhow::Result<()> {
    // An earlier revision may lack the other features of the tests.
    let features = ["--features", "triumvir-cli/failpoints"];
    let earlier = earlier::build(&args.from, "debug", &features)?;
    let mut tests = Tests::prepare(None)?.of("test(/^upgrade::/)");
    run(tests.env(EARLIER, earlier))
}
