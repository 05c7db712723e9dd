//! Builds and checks the package for Node.js, and the programs that use it.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Context as _;

use crate::process::{self, root};

const PACKAGE: &str = "clients/node";

/// Installs the drivers and tools unless they are there, and compiles.
pub(crate) fn build() -> anyhow::Result<()> {
    // Several steps of one run need the build.
    static IS_BUILT: AtomicBool = AtomicBool::new(false);
    if IS_BUILT.load(Ordering::Relaxed) {
        return Ok(());
    }
    let package = root().join(PACKAGE);
    let wanted = fs::read(package.join("package-lock.json"))?;
    let installed = package.join("node_modules/.installed");
    if !fs::read(&installed).is_ok_and(|installed| installed == wanted) {
        npm(&[
            "ci",
            "--engine-strict",
            "--ignore-scripts",
            "--no-audit",
            "--no-fund",
        ])
        .context("this needs npm, and Node.js 26 or later")?;
        fs::write(installed, wanted)?;
    }
    npm(&["run", "--silent", "build"])?;
    IS_BUILT.store(true, Ordering::Relaxed);
    Ok(())
}

pub(crate) fn check() -> anyhow::Result<()> {
    build()?;
    npm(&["run", "--silent", "lint"])
}

fn npm(args: &[&str]) -> anyhow::Result<()> {
    process::run(
        process::command("npm")
            .args(args)
            .current_dir(root().join(PACKAGE)),
    )
}
