//! Checks that the compiler does not make: dependencies between crates, file sizes, documentation,
//! and failpoints in releases.

mod commands;
mod dependencies;
mod documents;
mod failpoints;
mod features;
mod layers;
mod sources;

use std::path::Path;

use anyhow::{Context as _, ensure};

pub(crate) use self::documents::links;
use crate::process::{project_files, root};

/// Problems, one line each.
#[derive(Default)]
struct Findings(Vec<String>);

impl Findings {
    fn add(&mut self, place: impl std::fmt::Display, what: impl std::fmt::Display) {
        self.0.push(format!("{place}: {what}"));
    }
}

pub(crate) fn run() -> anyhow::Result<()> {
    let mut findings = Findings::default();
    let files = project_files()?;
    dependencies::check(&mut findings)?;
    failpoints::check(&mut findings)?;
    features::check(&mut findings)?;
    layers::check(&files, &mut findings)?;
    sources::check(&files, &mut findings)?;
    documents::check(&files, &mut findings)?;
    commands::check(&files, &mut findings)?;
    for finding in &findings.0 {
        eprintln!("tidy: {finding}");
    }
    ensure!(
        findings.0.is_empty(),
        "tidy found {} problems",
        findings.0.len()
    );
    Ok(())
}

fn read(path: &Path) -> anyhow::Result<String> {
    std::fs::read_to_string(root().join(path)).with_context(|| path.display().to_string())
}
