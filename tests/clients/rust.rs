//! Runs the tests of the crate in `clients/rust`, which has a workspace of its own.

use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use tokio::process::Command;
use triumvir_testkit::Postgres;
use triumvir_tests::packages::{
    pass, tests_of, with_binary_log, with_galera, with_mysql, with_mysql_options, with_postgres,
};
use triumvir_tests::{Setup, System, path};

fn cargo(subcommand: &str, arguments: &[&str]) -> anyhow::Result<Command> {
    let mut cargo = tests_of("rust", "cargo")?;
    // Some build scripts run again if these differ.
    for (name, _) in std::env::vars() {
        if name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(name);
        }
    }
    cargo
        .args([
            subcommand,
            "--locked",
            "--workspace",
            "--all-features",
            "--target-dir=target",
        ])
        .args(arguments);
    if subcommand == "test" && std::env::var_os("WITHHOLD_OFFERS").is_some() {
        cargo.arg("--skip=votes_are_carried");
    }
    Ok(cargo)
}

/// Builds all programs of that workspace, and returns one of them.
pub(super) async fn program(name: &str) -> anyhow::Result<PathBuf> {
    pass(&mut cargo("build", &["--bins", "--examples"])?).await?;
    Ok(path("clients/rust/target/debug")
        .join(name)
        .canonicalize()?)
}

/// Proves: docs/use/contract.md holds with each driver, and so does the rest of docs/use/rust.md.
#[tokio::test(flavor = "multi_thread")]
async fn the_crate_with_postgres() -> anyhow::Result<()> {
    let mut tests = cargo(
        "test",
        &["--", "--skip=mysql", "--skip=standby::", "--test-threads=4"],
    )?;
    // `#[sqlx::test]` keeps the list of its databases there.
    tests.env("DATABASE_URL", "postgres:///orders");
    with_postgres(tests).await
}

/// Proves: a local step is not reported while the synchronous standby server may lack it.
#[tokio::test(flavor = "multi_thread")]
async fn local_steps_with_a_standby_server() -> anyhow::Result<()> {
    let only = |name| cargo("test", &["--test=servers", "--", name]);
    with_postgres(only("standby::postgres")?).await?;
    with_mysql_options(only("standby::mysql")?, &["--log-bin=binlog"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn local_steps_on_galera() -> anyhow::Result<()> {
    with_galera(cargo(
        "test",
        &[
            "--test=servers",
            "--",
            "mysql::a_local_step",
            "--skip=standby::",
        ],
    )?)
    .await
}

/// Proves: MariaDB with a binary log gets no `XA COMMIT … ONE PHASE`, and local steps stay all or nothing there.
#[tokio::test(flavor = "multi_thread")]
async fn the_crate_with_a_binary_log() -> anyhow::Result<()> {
    let chosen = [
        "mysql::a_local_step",
        "mysql::local_work",
        "binary_log",
        "--skip=standby::",
    ];
    with_binary_log(cargo(
        "test",
        &[&["--test=servers", "--"], &chosen[..]].concat(),
    )?)
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_crate_with_mysql() -> anyhow::Result<()> {
    with_mysql(cargo(
        "test",
        &[
            "--test=servers",
            "--",
            "mysql",
            "--skip=standby::",
            "--test-threads=4",
        ],
    )?)
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_program_of_the_readme_commits_in_both_databases() -> anyhow::Result<()> {
    let source = std::fs::read_to_string(path("clients/rust/examples/order.rs"))?;
    let (_, code) = source.split_once("\n\n").context("no comment")?;
    let readme = std::fs::read_to_string(path("README.md"))?;
    ensure!(readme.contains(code), "the README has another program");
    let mut order = Command::new(program("examples/order").await?);
    let (server, mut setup) = (Postgres::start(&[]).await?, Setup::clear_text());
    for name in ["orders", "stock"] {
        let line = readme
            .lines()
            .find(|line| line.starts_with(&format!("createdb {name}")));
        let table = line
            .and_then(|line| line.split('"').nth(1))
            .context("no table")?;
        server
            .psql("postgres", &[&format!("create database {name}")])
            .await?;
        server.psql(name, &[table]).await?;
        setup = setup.database(name, server.url(name));
    }
    let system = System::start_with(setup.hosted(&["orders", "stock"])).await?;
    let user = server.psql("orders", &["select user"]).await?;
    order
        .env(
            "TRIUMVIR_REPLICAS",
            system.cluster.addresses()[0].to_string(),
        )
        .env("PGHOST", server.address().ip().to_string())
        .env("PGPORT", server.address().port().to_string())
        .env("PGUSER", user.trim());
    assert_eq!(pass(&mut order).await?, "order 7 is placed\n");
    let orders = server
        .psql(
            "orders",
            &["begin", "lock placed_orders", "table placed_orders"],
        )
        .await?;
    let stock = server
        .psql("stock", &["select * from items for update"])
        .await?;
    ensure!(
        orders.contains("7|book") && stock.contains("book|9"),
        "{orders} {stock}"
    );
    Ok(())
}
