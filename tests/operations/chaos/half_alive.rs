//! The faults of `triumvir chaos` that leave a database half alive.

use std::time::Duration;

use anyhow::ensure;
use serde_json::Value;
use triumvir_testkit::{Mariadb, Postgres};
use triumvir_tests::run_for;

/// Proves: the verdict is good if copies cannot log in, or cannot write their journals, in both kinds of databases.
#[tokio::test(flavor = "multi_thread")]
async fn soak_copies_cannot_log_in_or_write_in_postgres_and_mysql() -> anyhow::Result<()> {
    let (postgres, mariadb) = (Postgres::start(&[]).await?, Mariadb::start(&[]).await?);
    mariadb.sql(super::kinds::DEPOT).await?;
    let ledger = format!("ledger={}", postgres.url("postgres"));
    let depot = format!("depot={}", mariadb.url_as("root", "depot"));
    let folder = tempfile::tempdir()?;
    let folder = folder.path().join("chaos").display().to_string();
    let line = [
        &[
            "chaos", "--local", "--folder", &folder, "--for", "70s", "--rate", "50",
        ][..],
        &["--participant", &ledger, "--participant", &depot],
        &["--fault", "no-login", "--fault", "unwritable-journal"],
    ];
    let output = run_for(Duration::from_secs(500), &line.concat()).await?;
    ensure!(output.status == Some(0), "{output:?}");
    let verdict: Value = serde_json::from_str(&output.stdout)?;
    for kind in ["no login", "unwritable journal"] {
        let mut faults = verdict["faults"].as_array().into_iter().flatten();
        ensure!(faults.any(|fault| fault["kind"] == kind), "{verdict}");
    }
    Ok(())
}
