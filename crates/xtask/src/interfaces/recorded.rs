//! The listings of the last release's interfaces. A comparison with them builds nothing of that release.
//!
//! Python's listing is in `tests/released/interfaces.txt`, with those of gRPC, HTTP, the commands and the metrics.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, ensure};

use super::crates::{self, Listing};
use super::items::{Items, breaks};
use super::{classes, directory, empty, packages};
use crate::process::{self, root, run};
use crate::steps::Steps;
use crate::tools;

const STABLE_CRATES: &str = "rust.txt";
const INTERNAL_CRATES: &str = "rust-internal.txt";
const JAVA: &str = "java.txt";
/// In apidiff's own format.
const GO: &str = "go.apidiff";
/// The package's declarations for TypeScript.
const NODE: &str = "node.tar.gz";

pub(crate) fn add_recorded(steps: &mut Steps) {
    steps.run("tools", tools::prepare_gate);
    steps.run("recorded interface: Rust", || {
        let released = Listing {
            stable: read(STABLE_CRATES)?,
            internal: read(INTERNAL_CRATES)?,
        };
        released.compare(&crates::of_install()?)
    });
    steps.run("recorded interface: Go", || packages::compare_go(&file(GO)));
    steps.run("recorded interface: Node.js", || {
        let package = directory().join("recorded-node");
        empty(&package)?;
        run(process::command("tar")
            .arg("-xzf")
            .arg(file(NODE))
            .current_dir(&package))?;
        packages::compare_node(&package)
    });
    steps.run("recorded interface: Java", || {
        let found = breaks(&read(JAVA)?, &classes::items()?);
        ensure!(found.is_empty(), "{}", found.join("\n"));
        Ok(())
    });
}

/// Replaces the listings by those of this checkout.
pub(super) fn record() -> anyhow::Result<()> {
    fs::create_dir_all(file(""))?;
    let listing = Listing::of(&crates::of_install()?)?;
    write(STABLE_CRATES, &listing.stable)?;
    write(INTERNAL_CRATES, &listing.internal)?;
    write(JAVA, &classes::items()?)?;
    packages::list_go(&root(), &file(GO))?;
    let package = packages::declare_node(&root())?;
    let mut tar = process::command("tar");
    tar.args([
        "--sort=name",
        "--mtime=@0",
        "--owner=0",
        "--group=0",
        "-czf",
    ]);
    run(tar.arg(file(NODE)).arg(".").current_dir(package))
}

fn file(name: &str) -> PathBuf {
    root().join("tests/released/api").join(name)
}

/// A line has an item's path, and its shape behind a tab.
fn write(name: &str, items: &Items) -> anyhow::Result<()> {
    let lines = items
        .iter()
        .map(|(path, shape)| format!("{path}\t{shape}").trim_end().to_owned() + "\n");
    Ok(fs::write(file(name), lines.collect::<String>())?)
}

fn read(name: &str) -> anyhow::Result<Items> {
    let text = fs::read_to_string(file(name)).with_context(|| file(name).display().to_string())?;
    ensure!(!text.is_empty(), "the listing {name} is empty");
    let items = text
        .lines()
        .map(|line| line.split_once('\t').unwrap_or((line, "")));
    Ok(items
        .map(|(path, shape)| (path.to_owned(), shape.to_owned()))
        .collect())
}
