//! Random careless programs in Go, Node.js and Rust, with each library. Python runs the same among its own tests.

use tempfile::TempDir;
use tokio::process::Command;
use triumvir_tests::packages::{tests_of, with_mysql, with_postgres};
use triumvir_tests::{path, python};

/// How many programs each library gets.
const FEW: u32 = 18;
const MANY: u32 = 400;

/// Audits `programs` for each library of `interpreter`, with both kinds of servers.
async fn audit(package: &str, interpreter: &[&str], programs: u32) -> anyhow::Result<()> {
    let auditor = || -> anyhow::Result<Command> {
        let line = python("tests/clients/careless/run.py")?;
        let mut auditor = tests_of(package, &line[0])?;
        auditor.arg(&line[1]).env("PYTHONDONTWRITEBYTECODE", "1");
        auditor
            .arg(format!("--programs={programs}"))
            .args(interpreter);
        Ok(auditor)
    };
    with_postgres(auditor()?).await?;
    with_mysql(auditor()?).await
}

async fn go(programs: u32) -> anyhow::Result<()> {
    let directory = TempDir::new()?;
    let program = directory.path().join("interpreter");
    let mut build = Command::new("go");
    build.current_dir(path("clients/go"));
    build.args(["build", "-race", "-o"]).arg(&program);
    let built = build.arg("./tests/interpreter").output().await?;
    anyhow::ensure!(built.status.success(), "{built:?}");
    audit("go", &[&program.to_string_lossy()], programs).await
}

async fn node(programs: u32) -> anyhow::Result<()> {
    audit("node", &["node", "test/interpreter.mjs"], programs).await
}

async fn rust(programs: u32) -> anyhow::Result<()> {
    let program = crate::clients::rust::program("examples/interpreter").await?;
    audit("rust", &[&program.to_string_lossy()], programs).await
}

/// Proves: a program commits all that it means to keep, or nothing, as its caller is told. One without a mistake commits.
#[tokio::test(flavor = "multi_thread")]
async fn go_programs_commit_all_or_nothing() -> anyhow::Result<()> {
    go(FEW).await
}

#[tokio::test(flavor = "multi_thread")]
async fn node_programs_commit_all_or_nothing() -> anyhow::Result<()> {
    node(FEW).await
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_many_programs_in_go() -> anyhow::Result<()> {
    go(MANY).await
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_many_programs_in_node() -> anyhow::Result<()> {
    node(MANY).await
}

#[tokio::test(flavor = "multi_thread")]
async fn rust_programs_commit_all_or_nothing() -> anyhow::Result<()> {
    rust(FEW).await
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_many_programs_in_rust() -> anyhow::Result<()> {
    rust(MANY).await
}
