//! Checks that a release build contains no failpoints, and no switches that break rules of the protocol.

use anyhow::ensure;

use super::Findings;
use crate::process::{RELEASE, cargo_command};

/// The features for tests, and what each adds to the output of `cargo tree`.
const FOR_TESTS: [(&str, &str); 2] = [("failpoints", "\nfail "), ("mutants", "mutants")];

pub(super) fn check(findings: &mut Findings) -> anyhow::Result<()> {
    let released = tree(&RELEASE)?;
    for (feature, sign) in FOR_TESTS {
        if released.contains(sign) {
            let what = format!("has {feature} without the feature `{feature}`");
            findings.add("triumvir-cli", what);
        }
        ensure!(
            tree(&["--features", feature])?.contains(sign),
            "{sign:?} is missing even with the feature `{feature}`: this check is out of date"
        );
    }
    Ok(())
}

/// The names and features of all crates in the program.
fn tree(features: &[&str]) -> anyhow::Result<String> {
    let mut tree = cargo_command();
    tree.args(["tree", "--package", "triumvir-cli", "--edges", "normal"]);
    tree.args(["--prefix", "none", "--format", "{lib} {f}", "--locked"]);
    let output = tree.args(features).output()?;
    ensure!(output.status.success(), "{tree:?} failed");
    Ok(String::from_utf8(output.stdout)?)
}
