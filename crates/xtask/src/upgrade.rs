//! Upgrades a cluster from an earlier revision to this one, under load.

use crate::earlier;
use crate::process::{git, run};
use crate::test::{BINARY, Suite};

/// The latest revision that counts as released.
pub(crate) const LAST_RELEASE: &str = "634e3262";

/// The first release whose replicas host adapters, and run sagas.
const HOSTING: &str = "634e3262";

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
    let mut tests = "test(/^released::upgrade::/)".to_owned();
    if git(&["merge-base", "--is-ancestor", HOSTING, revision]).is_ok() {
        // Applications may be upgraded before their cluster.
        run(suite
            .of("test(/^released::programs::/)")
            .env(BINARY, &earlier))?;
    } else {
        eprintln!(
            "{revision} is older than {HOSTING}, so the tests with hosted adapters and sagas do not run"
        );
        tests += " - test(/hosted|sagas/)";
    }
    run(suite.of(&tests).env(EARLIER, earlier))
}
