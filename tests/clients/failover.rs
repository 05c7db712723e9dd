//! The matrix of docs/internals/durability.md: every package and the outbox work while a primary is cut off from its
//! synchronous standby. The waits for the standby end in some way, and the standby is promoted.
//!
//! Each package has a program in `failover`, whose argument names its driver and its kind of saga. The saga's first local
//! step inserts its key into the table `effects`, and the second one refuses if the input is `false`. For each line
//! `transaction NAME`, `once NAME`, `single NAME` or `one-phase NAME`, the program inserts the name, and prints what it was
//! told. The last two write only to `orders`, and the last uses a client that commits in one phase.

mod audit;
pub(super) mod scenario;
pub(super) mod servers;

use std::path::PathBuf;

use anyhow::Context as _;
use tempfile::TempDir;
use triumvir_testkit::is_mysql;
use triumvir_tests::{path, python};

use self::scenario::Journal::{InDatabase, InDirectory};
use self::servers::{Pair, Waits};
use super::defaults::{JAVA_MAIN, build_java};
use super::languages::build_go;

/// A kind of saga, and the command line of its program.
pub(super) type Program = (&'static str, Vec<PathBuf>);

pub(super) async fn programs(directory: &TempDir) -> anyhow::Result<Vec<Program>> {
    let python = python("tests/clients/failover/app.py")?;
    let go = vec![build_go("../../failover/app.go", directory).await?];
    let node = vec!["node".into(), path("tests/clients/failover/app.mjs")];
    let java = [
        ("failover/App.java", JAVA_MAIN),
        ("failover/pom.xml", "pom.xml"),
    ];
    Ok(vec![
        ("java", build_java(&java, directory).await?),
        ("python", python.clone()),
        ("asyncio", python),
        ("node", node),
        ("go", go.clone()),
        ("pgx", go),
    ])
}

/// Proves: what was confirmed is there, and nothing was delivered or compensated for work that is not.
#[tokio::test(flavor = "multi_thread")]
async fn postgres() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let programs = programs(&directory).await?;
    for case @ (waits, journal) in [
        (Waits::Cancelled, InDatabase),
        (Waits::TimedOut, InDatabase),
        (Waits::Killed, InDatabase),
        (Waits::Cancelled, InDirectory),
    ] {
        let ran = scenario::run(Pair::postgres().await?, journal, waits, &programs).await;
        ran.with_context(|| format!("{case:?}"))?;
    }
    Ok(())
}

/// Proves the same. At the default wait point, `AFTER_COMMIT`, a row is visible while its commit waits.
#[tokio::test(flavor = "multi_thread")]
async fn mariadb() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let mut programs = programs(&directory).await?;
    programs.retain(|(kind, _)| *kind != "pgx");
    let in_mysql = [
        ("AFTER_SYNC", Waits::ShutDown, InDatabase),
        ("AFTER_COMMIT", Waits::TimedOut, InDatabase),
    ];
    let in_mariadb = [
        ("AFTER_SYNC", Waits::Hidden, InDatabase),
        ("AFTER_COMMIT", Waits::Cancelled, InDatabase),
        ("AFTER_COMMIT", Waits::TimedOut, InDatabase),
        ("AFTER_SYNC", Waits::Cancelled, InDatabase),
        ("AFTER_SYNC", Waits::Killed, InDatabase),
        ("AFTER_COMMIT", Waits::Cancelled, InDirectory),
    ];
    for case @ &(point, waits, journal) in if is_mysql() {
        &in_mysql[..]
    } else {
        &in_mariadb
    } {
        let ran = scenario::run(Pair::mariadb(Some(point)).await?, journal, waits, &programs).await;
        ran.with_context(|| format!("{case:?}"))?;
    }
    Ok(())
}
