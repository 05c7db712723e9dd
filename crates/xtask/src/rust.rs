//! Checks the crate in `clients/rust`, and the examples in its workspace.

use anyhow::Context as _;

use crate::process::{self, root};

pub(crate) fn check() -> anyhow::Result<()> {
    let lints = "clippy --locked --workspace --all-features --all-targets -- --deny=warnings";
    for line in ["fmt --package=triumvir --package=shop --check", lints] {
        let mut cargo = process::cargo_command();
        cargo
            .args(line.split(' '))
            .current_dir(root().join("clients/rust"));
        process::run(&mut cargo).context("the lints of clients/rust")?;
    }
    Ok(())
}
