//! Runs the comparison of patterns for two systems (benches/patterns) for a short time, and checks its audit.

use std::path::Path;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use tokio::process::Command;

/// Runs the comparison with one piece of the rare item. So it is sold out after a few orders, also on a slow machine.
const COMPARE: &str = "import asyncio, compare
compare.load.FEW = 1
asyncio.run(compare.main())";

/// Runs Python in the folder of the comparison. Returns its stderr.
async fn python(args: &[&str]) -> anyhow::Result<String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let python = root.join("target/python/bin/python");
    ensure!(
        python.exists(),
        "{} is missing: `cargo xtask test --all` installs it",
        python.display()
    );
    let mut command = Command::new(python);
    command
        .args(args)
        .current_dir(root.join("benches/patterns"));
    command
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .kill_on_drop(true);
    let output = command.output().await?;
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(output.status.success(), "{args:?}: {stderr}");
    Ok(stderr)
}

/// Proves: the audit counts lost, doubled, half done and withdrawn orders in a history that was made by hand.
#[tokio::test]
async fn the_audit_counts_what_went_wrong() -> anyhow::Result<()> {
    let report = python(&["-m", "unittest", "lab.audit_test"]).await?;
    ensure!(report.contains("Ran 2 tests"), "{report}");
    Ok(())
}

/// Kills every process of a pattern while customers place orders, and checks that each order is complete or not
/// there at all.
async fn loses_nothing(pattern: &str) -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let results = folder.path().join("results.json");
    let results = results.to_str().context("the path is no text")?;
    let program = triumvir_tests::binary();
    let program = program.to_str().context("the path is no text")?;
    let mut args = vec!["-c", COMPARE, "--patterns", pattern, "--triumvir", program];
    args.extend([
        "--passes",
        "0",
        "--rounds",
        "1",
        "--shop-kills",
        "2",
        "--clients",
        "8",
    ]);
    args.extend(["--results", results]);
    python(&args).await?;
    let results: Value = serde_json::from_slice(&std::fs::read(results)?)?;
    let result = &results[pattern];
    for wrong in ["lost", "doubled", "half", "withdrawn"] {
        ensure!(result[wrong] == 0, "{result}");
    }
    for happened in ["complete", "refused", "kills"] {
        ensure!(result[happened].as_u64() > Some(0), "{result}");
    }
    Ok(())
}

#[tokio::test]
async fn one_shared_database_loses_nothing() -> anyhow::Result<()> {
    loses_nothing("shared_database").await
}

#[tokio::test]
async fn two_phase_commit_loses_nothing() -> anyhow::Result<()> {
    loses_nothing("two_phase_commit").await
}

#[tokio::test]
async fn triumvir_loses_nothing() -> anyhow::Result<()> {
    loses_nothing("triumvir").await
}

#[tokio::test]
async fn soak_a_saga_of_triumvir_loses_nothing() -> anyhow::Result<()> {
    loses_nothing("triumvir_saga").await
}

#[tokio::test]
async fn soak_the_outbox_of_triumvir_loses_nothing() -> anyhow::Result<()> {
    loses_nothing("triumvir_outbox").await
}
