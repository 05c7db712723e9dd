//! The table `triumvir_commit` in PostgreSQL and in MariaDB. Each has the marker of a one-phase commit, and a tombstone.

use std::path::Path;

use anyhow::Context as _;
use triumvir_tests::System;

use super::dumps::{self, run_application};
use super::servers::Databases;
use super::{file, setup, to_record};

const RELEASES: [&str; 1] = ["c0bf932b"];

/// The dumps have this name. There is no archive, because no replica takes part.
const DUMPS: &str = "commits";

async fn run(databases: &Databases, command: &str) -> anyhow::Result<()> {
    let stopped = System::of(setup().without_encryption().cluster()?)?;
    run_application(&stopped, databases, &[command]).await
}

async fn write(dumps: &Path) -> anyhow::Result<()> {
    let databases = Databases::start().await?;
    let table = "create table outcomes (id text, outcome text)";
    databases.each([table; 2]).await?;
    run(&databases, "commit_alone").await?;
    dumps::save(&databases, dumps).await
}

/// Proves: today's package finds the outcomes that the package of a release has left, and commits beside them.
#[tokio::test(flavor = "multi_thread")]
async fn one_phase_commits_of_a_release_are_settled() -> anyhow::Result<()> {
    if let Some(first) = to_record(&format!("{DUMPS}.postgres.sql")) {
        write(&first.with_extension("").with_extension("")).await?;
    }
    for release in RELEASES {
        let databases = Databases::start().await?;
        dumps::load(&databases, &file(release, DUMPS)).await?;
        run(&databases, "settle").await.context(release)?;
        run(&databases, "commit_alone").await.context(release)?;
        databases
            .wait_both("select count(*) from outcomes", "4")
            .await?;
    }
    Ok(())
}
