//! The one build that tests, the simulator and the model checker share.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::Context as _;

use crate::process::{FEATURES, cargo_command};

/// A cargo command for this build. Other packages or features would compile dependencies again.
pub(crate) fn cargo(subcommand: &[&str]) -> Command {
    let mut command = cargo_command();
    command.args(subcommand);
    command.args(["--workspace", "--locked"]).args(FEATURES);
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

fn find(mut build: Command, name: &str) -> anyhow::Result<PathBuf> {
    build.args(["--message-format", "json-render-diagnostics"]);
    let output = build.stderr(Stdio::inherit()).output();
    let output = output.context("cannot start cargo build")?;
    anyhow::ensure!(output.status.success(), "building failed");
    String::from_utf8_lossy(&output.stdout)
        .lines()
        .filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok())
        .filter(|message| message["target"]["name"] == name)
        .filter(|message| message["profile"]["test"] == false)
        .find_map(|message| message["executable"].as_str().map(PathBuf::from))
        .with_context(|| format!("cargo has not built {name}"))
}
