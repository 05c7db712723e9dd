//! Programs in the repository.

use std::path::{Path, PathBuf};

use anyhow::ensure;

/// A path in the repository.
#[must_use]
pub fn path(inside: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("..")
        .join(inside)
}

/// The command line that runs a Python program of the repository.
pub fn python(program: &str) -> anyhow::Result<Vec<PathBuf>> {
    let python = path("target/python/bin/python");
    ensure!(
        python.exists(),
        "{} is missing: run the tests with `cargo xtask test --all`, which installs it",
        python.display()
    );
    Ok(vec![python, path(program)])
}
