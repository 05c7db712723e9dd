//! Dumps of the tables that a release has written in PostgreSQL and in MariaDB, and the application that uses them.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use tokio::process::Command;
use triumvir_tests::{System, path, python, run};

use super::TIME;
use super::servers::{DATABASES, Databases};

/// The dumps of the [`DATABASES`] that belong to an archive. Those of the journals have only the release in their names.
fn files(archive: &Path) -> [PathBuf; 2] {
    let archive = archive.to_string_lossy();
    let stem = archive.trim_end_matches(".tar.gz");
    let stem = stem.trim_end_matches(".journals");
    DATABASES.map(|name| format!("{stem}.{name}.sql").into())
}

/// Dumps all tables but `sold`, which every new server has, beside `archive`.
pub(super) async fn save(databases: &Databases, archive: &Path) -> anyhow::Result<()> {
    let [postgres, mariadb] = files(archive);
    let mut dump = Command::new(databases.postgres.program_path("pg_dump"));
    dump.args(["--inserts", "--no-owner", "--exclude-table=sold"]);
    write(dump.arg(databases.postgres.url("postgres")), &postgres).await?;
    let mut dump = Command::new(databases.mariadb.program_path("mariadb-dump")?);
    dump.args(["--no-defaults", "--user=root", "--host=127.0.0.1"])
        .arg(format!("--port={}", databases.mariadb.address().port()))
        .args(["--skip-lock-tables", "--skip-add-locks", "--hex-blob"])
        .args(["--skip-extended-insert", "--ignore-table=shop.sold", "shop"]);
    write(&mut dump, &mariadb).await
}

/// Writes the tables and rows of a dump, without the comments and settings that depend on the server's version.
async fn write(dump: &mut Command, file: &Path) -> anyhow::Result<()> {
    let dumped = dump.output().await?;
    ensure!(dumped.status.success(), "{dumped:?}");
    let noise = ["--", "/*", "\\", "SET ", "SELECT pg_catalog.set_config"];
    let dumped = String::from_utf8(dumped.stdout)?;
    let lines = dumped.split_inclusive('\n').filter(|line| *line != "\n");
    let lines = lines.filter(|line| !noise.iter().any(|start| line.starts_with(start)));
    Ok(std::fs::write(file, lines.collect::<String>())?)
}

/// Loads what [`save`] has written into new servers.
pub(super) async fn load(databases: &Databases, archive: &Path) -> anyhow::Result<()> {
    let [postgres, mariadb] = files(archive).map(std::fs::read_to_string);
    // mariadb-dump writes times in UTC.
    let mariadb = format!("set time_zone = '+00:00'; {}", mariadb?);
    databases.each([&postgres?, &mariadb]).await.map(drop)
}

/// Starts a cluster on loaded dumps. The journals of the participants in `moved` remember their PostgreSQL server, so they
/// must be refused until an operator accepts the new one. In MariaDB, they remember only the name of the database.
pub(super) async fn start(system: &mut System, moved: &[&str]) -> anyhow::Result<()> {
    system.start_missing()?;
    for name in moved {
        system
            .wait_trouble(name, "was written in another database")
            .await?;
        let accept = ["journal", "accept", name, "--because=moved", TIME];
        system.run_ok(&accept).await?;
    }
    Ok(system.cluster.wait_ready().await?)
}

/// The SQL that `triumvir outbox COMMAND` of the program under test prints for this kind of database.
async fn outbox_sql(command: &str, kind: &str) -> anyhow::Result<String> {
    let printed = run(&["outbox", command, kind]).await?.stdout;
    let printed: serde_json::Value = serde_json::from_str(&printed)?;
    Ok(printed["sql"].as_str().context("no statement")?.to_owned())
}

/// Runs that SQL in both databases.
pub(super) async fn define_outbox(databases: &Databases, command: &str) -> anyhow::Result<()> {
    let [postgres, mariadb] = DATABASES.map(|kind| outbox_sql(command, kind));
    let (postgres, mariadb) = tokio::try_join!(postgres, mariadb)?;
    databases.each([&postgres, &mariadb]).await.map(drop)
}

/// `application.py` with these arguments, and with the Python package of this checkout.
pub(super) fn application(
    system: &System,
    databases: &Databases,
    args: &[&str],
) -> anyhow::Result<Command> {
    let replicas = system.cluster.replicas().map(|slot| slot.http_address());
    let replicas: Vec<_> = replicas.map(|address| address.to_string()).collect();
    let line = python("tests/released/application.py")?;
    let mut program = Command::new(&line[0]);
    program
        .arg("-B")
        .arg(&line[1])
        .arg(replicas.join(","))
        .args(databases.urls())
        .args(args)
        .env("PYTHONPATH", path("clients/python/client/src"))
        .kill_on_drop(true);
    Ok(program)
}

/// Runs [`application`] to its end.
pub(super) async fn run_application(
    system: &System,
    databases: &Databases,
    args: &[&str],
) -> anyhow::Result<()> {
    let ran = application(system, databases, args)?.output().await?;
    ensure!(ran.status.success(), "{args:?}: {ran:?}");
    Ok(())
}
