//! Upgrades a cluster from an earlier revision to this one, under load.

use std::ffi::OsString;

use anyhow::Context as _;

use crate::earlier;
use crate::process::{git, run};
use crate::test::Suite;

/// The latest revision that counts as released. A rolling upgrade works from it, and from no earlier one.
const LAST_RELEASE: &str = "c0bf932b";

/// The process tests read the paths of the earlier binary and its sources from these variables.
const EARLIER: &str = "TRIUMVIR_EARLIER_BIN";
const SOURCE: &str = "TRIUMVIR_EARLIER_SOURCE";

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The earlier revision: a commit, a tag or a branch of this repository.
    #[arg(long, value_name = "REVISION", default_value = LAST_RELEASE)]
    from: String,
}

pub(crate) fn run_upgrade(args: &Args) -> anyhow::Result<()> {
    from(&args.from)
}

/// The variables that name the last release's program and its sources.
pub(crate) fn last_release() -> anyhow::Result<[(&'static str, OsString); 2]> {
    variables(LAST_RELEASE)
}

fn variables(revision: &str) -> anyhow::Result<[(&'static str, OsString); 2]> {
    let features = ["--features=triumvir-cli/failpoints,triumvir-cli/nats"];
    let program = earlier::build(revision, "debug", &features)?;
    let source = earlier::extract(revision)?;
    Ok([(EARLIER, program.into()), (SOURCE, source.into())])
}

pub(crate) fn from(revision: &str) -> anyhow::Result<()> {
    git(&["merge-base", "--is-ancestor", LAST_RELEASE, revision])
        .with_context(|| format!("a rolling upgrade needs {LAST_RELEASE} or a later revision"))?;
    let suite = Suite::on_disk()?;
    let variables = variables(revision)?;
    run(suite.of("test(/^released::upgrade::/)").envs(variables))
}
