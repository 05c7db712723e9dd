//! Upgrades a cluster from an earlier revision to this one, under load.

use crate::earlier;
use crate::process::run;
use crate::test::Suite;

/// The latest revision that counts as released.
pub(crate) const LAST_RELEASE: &str = "634e3262";

/// The process test reads the path of the earlier binary from this variable.
const EARLIER: &str = "TRIUMVIR_EARLIER_BIN";

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The earlier revision: a commit, a tag or a branch of this repository.
    #[arg(long, value_name = "REVISION", default_value = LAST_RELEASE)]
    from: String,
}

pub(crate) fn run_upgrade(args: &Args) -> anyhow::Result<()> {
    from(&args.from, &Suite::prepare(None)?)
}

pub(crate) fn from(revision: &str, suite: &Suite) -> anyhow::Result<()> {
    // An earlier revision may lack the other features of the tests.
    let features = ["--features", "triumvir-cli/failpoints"];
    let earlier = earlier::build(revision, "debug", &features)?;
    run(suite
        .of("test(/^released::upgrade::/)")
        .env(EARLIER, earlier))
}
