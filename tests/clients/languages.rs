//! Runs the tests of the packages for Go and Node.js, with real database servers.

mod careless;
mod parts;
mod together;

use std::path::PathBuf;

use anyhow::ensure;
use tempfile::TempDir;
use tokio::process::Command;
use triumvir_tests::packages::{tests_of, with_binary_log, with_mysql, with_postgres};
use triumvir_tests::path;

/// Proves: docs/use/contract.md holds with each driver, and so does the rest of the package's page.
#[tokio::test(flavor = "multi_thread")]
async fn go_with_postgres() -> anyhow::Result<()> {
    with_postgres(go("work")?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn go_with_mysql() -> anyhow::Result<()> {
    with_mysql(go("./tests/...")?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_postgres() -> anyhow::Result<()> {
    with_postgres(node()?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_mysql() -> anyhow::Result<()> {
    with_mysql(node()?).await
}

/// Proves: with a binary log, MariaDB's transactions are prepared although the client may commit in one phase.
#[tokio::test(flavor = "multi_thread")]
async fn go_with_a_binary_log() -> anyhow::Result<()> {
    let mut tests = go("./tests")?;
    tests.arg("-run=TestOnePhaseWithABinaryLog");
    with_binary_log(tests).await
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_a_binary_log() -> anyhow::Result<()> {
    let mut tests = tests_of("node", "sh")?;
    tests.args(["-c", "npm run pretest && node test/one-phase-binlog.mjs"]);
    with_binary_log(tests).await
}

fn go(packages: &str) -> anyhow::Result<Command> {
    let mut tests = tests_of("go", "go")?;
    tests.args(["test", "-race", "-count=1", "-vet=off", packages]);
    Ok(tests)
}

fn node() -> anyhow::Result<Command> {
    let mut tests = tests_of("node", "npm")?;
    tests.args(["run", "test:servers"]);
    Ok(tests)
}

/// Compiles a program into `directory`. Its `source` is relative to `tests/clients/languages/go`.
pub(super) async fn build_go(source: &str, directory: &TempDir) -> anyhow::Result<PathBuf> {
    let program = directory.path().join("program");
    let mut build = Command::new("go");
    build
        .current_dir(path("clients/go"))
        .args(["build", "-race", "-o"])
        .arg(&program)
        .arg(format!("../../tests/clients/languages/go/{source}"));
    let built = build.output().await?;
    ensure!(built.status.success(), "{built:?}");
    Ok(program)
}
