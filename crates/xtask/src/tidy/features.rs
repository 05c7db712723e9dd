//! Checks that all builds give each crate the same features, so that none is compiled twice.

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::ensure;

use super::Findings;
use crate::build;
use crate::process::{cargo_command, rustc};

const MANIFEST: &str = "crates/triumvir-features/Cargo.toml";

/// These have features for the optional adapters, which the first lane does not build.
const WITH_ADAPTERS: [&str; 4] = [
    "triumvir-chaos ",
    "triumvir-cli ",
    "triumvir-demo ",
    "triumvir-tests ",
];

/// Cargo selects features separately for what runs in the program, and for what runs in the build. The first view has
/// only the former.
const VIEWS: [&[&str]; 2] = [&["--edges", "no-build,no-proc-macro"], &[]];

pub(super) fn check(findings: &mut Findings) -> anyhow::Result<()> {
    for edges in VIEWS {
        let all = crates(build::cargo(&["tree"]), edges)?;
        let mut demo = cargo_command();
        demo.args(["tree", "--locked", "--edges", "no-dev"]);
        let mut found = crates(demo, edges)?;
        // The demo's own crates have no failpoints.
        found.retain(|line| !line.starts_with("triumvir"));
        found.extend(crates(build::first_cargo(&["tree"]), edges)?);
        found.extend(crates(build::first_program_cargo(&["tree"]), edges)?);
        found.retain(|line| !WITH_ADAPTERS.iter().any(|name| line.starts_with(name)));
        for line in found.difference(&all) {
            let name = line.split_inclusive(' ').take(2).collect::<String>();
            let wanted: Vec<_> = all.iter().filter(|one| one.starts_with(&name)).collect();
            findings.add(
                MANIFEST,
                format!("one build has {line:?}, and `test --all` {wanted:?}"),
            );
        }
    }
    Ok(())
}

/// A line for each crate: its name, version and features.
fn crates(mut tree: Command, edges: &[&str]) -> anyhow::Result<BTreeSet<String>> {
    // Without a target, cargo shows a crate's dependencies for the build or for the program, whichever it meets first.
    tree.args(edges)
        .args(["--target", &rustc(&["--print", "host-tuple"])?]);
    let output = tree
        .args(["--prefix", "none", "--format", "{p} {f}"])
        .output()?;
    ensure!(output.status.success(), "{tree:?} failed");
    let lines = String::from_utf8(output.stdout)?.replace(" (*)", "");
    Ok(lines.lines().map(str::to_owned).collect())
}
