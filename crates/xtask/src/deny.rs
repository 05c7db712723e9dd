//! Runs cargo-deny.

use crate::{process, tools};

pub(crate) fn run() -> anyhow::Result<()> {
    let mut deny = process::command(tools::cargo_tool("cargo-deny")?);
    // Advisories are not checked here, since that needs network access.
    deny.args(["--all-features", "--locked", "check"]);
    process::run(deny.args(["bans", "licenses", "sources"]))
}
