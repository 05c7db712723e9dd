//! Runs the tests of the package for Python, with a PostgreSQL server.

use std::path::Path;

use anyhow::{Context as _, ensure};
use tokio::process::Command;
use triumvir_testkit::Postgres;
use triumvir_tests::{PARTICIPANTS, binary, path, python};

/// Proves: what the package promises in `crates/triumvir-python`. Its tests start clusters themselves, as those of an
/// application do.
#[tokio::test(flavor = "multi_thread")]
async fn the_package_for_python_passes_its_tests() -> anyhow::Result<()> {
    let server = Postgres::start(&[]).await?;
    let databases = PARTICIPANTS.map(|name| format!("create database {name} owner app"));
    let statements = ["create role app login", &databases[0], &databases[1]];
    server.psql("postgres", &statements).await?;
    let package = path("crates/triumvir-python").canonicalize()?;
    let program = binary();
    let programs = program.parent().map(Path::as_os_str);
    let mut search = programs.context("a program has a folder")?.to_owned();
    search.push(":");
    search.push(std::env::var_os("PATH").unwrap_or_default());

    let line = python("target/python/bin/pytest")?;
    let mut tests = Command::new(&line[0]);
    tests
        .arg(&line[1])
        .args(["-p", "triumvir.testing.fixtures", "-p", "no:cacheprovider"]);
    tests
        .env("PYTHONPATH", package.join("src"))
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .env("PATH", search)
        .env("PGHOST", server.address().ip().to_string())
        .env("PGPORT", server.address().port().to_string())
        .env("PGUSER", "app");
    for wait in [
        "VOTE_TIMEOUT",
        "AWAY_AFTER",
        "APPLIED_WAIT",
        "UNCLAIMED_WAIT",
    ] {
        tests.env(format!("TRIUMVIR_{wait}"), "20s");
    }
    // As in `Setup::new`: no timer aborts a transaction, and the leader stays.
    tests
        .env("TRIUMVIR_TIMERS_FENCE", "1h")
        .env("TRIUMVIR_TIMERS_WORK", "1h")
        .env("TRIUMVIR_RAFT_ELECTION_TIMEOUT_MIN", "2s")
        .env("TRIUMVIR_RAFT_ELECTION_TIMEOUT_MAX", "3s");
    let output = tests
        .current_dir(package)
        .kill_on_drop(true)
        .output()
        .await?;
    let report = String::from_utf8_lossy(&output.stdout);
    ensure!(output.status.success(), "{report}");
    Ok(())
}
