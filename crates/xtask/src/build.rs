//! The one build that lints, tests, the simulator and the model checker share.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};
use serde_json::Value;

use crate::process::{self, FEATURES, cargo_command};

/// The script says what it changes.
const WRAPPER: &str = "--config=build.rustc-workspace-wrapper='crates/xtask/rustc.sh'";

/// A cargo command for this build. Other packages or features would compile dependencies again.
pub(crate) fn cargo(subcommand: &[&str]) -> Command {
    let mut command = cargo_command();
    command.args(subcommand);
    command
        .args(["--workspace", "--locked", WRAPPER])
        .args(FEATURES);
    // librdkafka ignores cargo's profile. Its own flags, `-g -O2`, take several times as long to compile.
    command.env("GNUMAKEFLAGS", "CPPFLAGS=-fPIC\\ -I.");
    command
}

/// Builds the program `name`, and returns its path.
pub(crate) fn program(name: &str) -> anyhow::Result<PathBuf> {
    let mut command = cargo(&["build", "--profile", "test"]);
    // With an example, cargo selects the same features of dependencies as with tests.
    command.args(["--bin", name, "--example", "purchase"]);
    find(command, name)
}

/// Builds all programs and tests, and returns the path of `triumvir`.
pub(crate) fn all() -> anyhow::Result<PathBuf> {
    let mut command = cargo(&["build", "--profile", "test"]);
    command.args(["--lib", "--bins", "--tests", "--examples"]);
    find(command, "triumvir")
}

/// Builds everything, and fails if rustc or clippy warn.
pub(crate) fn lint() -> anyhow::Result<()> {
    // Without clippy, the build would pass.
    process::cargo(["clippy", "--version"])?;
    let mut command = cargo(&["build", "--profile", "test", "--all-targets"]);
    let (is_built, messages) = messages(command.args(["--message-format", "json"]))?;
    let texts = messages
        .iter()
        .filter_map(|one| one["message"]["rendered"].as_str());
    let warnings = texts.inspect(|text| eprint!("{text}")).count();
    ensure!(is_built && warnings == 0, "{warnings} warnings or errors");
    Ok(())
}

fn find(mut build: Command, name: &str) -> anyhow::Result<PathBuf> {
    let (is_built, messages) =
        messages(build.args(["--message-format", "json-render-diagnostics"]))?;
    ensure!(is_built, "building failed");
    messages
        .iter()
        .filter(|message| message["target"]["name"] == name)
        .filter(|message| message["profile"]["test"] == false)
        .find_map(|message| message["executable"].as_str().map(PathBuf::from))
        .with_context(|| format!("cargo has not built {name}"))
}

/// Runs a build. Returns whether it has succeeded, and what cargo has reported.
fn messages(build: &mut Command) -> anyhow::Result<(bool, Vec<Value>)> {
    let output = build.stderr(Stdio::inherit()).output();
    let output = output.context("cannot start cargo build")?;
    let text = String::from_utf8_lossy(&output.stdout);
    let messages = text
        .lines()
        .filter_map(|line| serde_json::from_str(line).ok());
    Ok((output.status.success(), messages.collect()))
}
