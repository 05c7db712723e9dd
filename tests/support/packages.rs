//! Gives the tests of a client package their database servers and the program.

use std::ffi::OsStr;
use std::path::Path;

use anyhow::{Context as _, ensure};
use tokio::process::Command;
use triumvir_testkit::{Mariadb, Postgres};

use crate::{PARTICIPANTS, Setup, binary, path, python};

/// A package's tests have pools for each of many libraries.
const CONNECTIONS_MAX: &str = "400";

/// Three replicas that host the adapters of the shop's databases. Unlike [`Setup::hosted`], this sets no timer.
#[must_use]
pub fn shipped_defaults() -> Setup {
    let mut setup = Setup::production();
    setup.config.hosted.extend(PARTICIPANTS.map(str::to_owned));
    setup
}

/// The test runner of a package in `clients/`.
pub fn tests_of(package: &str, runner: impl AsRef<OsStr>) -> anyhow::Result<Command> {
    let program = binary();
    let programs = program.parent().map(Path::as_os_str);
    let mut search = programs.context("a program has a directory")?.to_owned();
    search.push(":");
    search.push(std::env::var_os("PATH").unwrap_or_default());

    let mut tests = Command::new(runner);
    // The program refuses variables of its own name that it does not know.
    tests.env("PATH", search).env_remove("TRIUMVIR_BIN");
    for server in ["MYSQL_TCP_PORT", "PGHOST", "PGPORT"] {
        tests.env_remove(server);
    }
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
        .env("TRIUMVIR_SAGAS_CHECK_DATABASES", "true")
        .env("TRIUMVIR_TIMERS_FENCE", "1h")
        .env("TRIUMVIR_TIMERS_WORK", "1h")
        .env("TRIUMVIR_RAFT_ELECTION_TIMEOUT_MIN", "2s")
        .env("TRIUMVIR_RAFT_ELECTION_TIMEOUT_MAX", "3s");
    tests.current_dir(path("clients").join(package).canonicalize()?);
    Ok(tests)
}

/// pytest with these arguments, in the package for Python.
pub fn pytest(args: &[&str]) -> anyhow::Result<Command> {
    let package = path("clients/python").canonicalize()?;
    let line = python("target/python/bin/pytest")?;
    let mut tests = tests_of("python", &line[0])?;
    tests
        .arg(&line[1])
        .args([
            "-p",
            "triumvir.testing.fixtures",
            "-p",
            "no:cacheprovider",
            "--tb=short",
        ])
        .args(args);
    tests
        .env("PYTHONPATH", package.join("client/src"))
        .env("REQUIRE_LIBRARIES", "1")
        .env("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1");
    Ok(tests)
}

/// Runs `tests` with a PostgreSQL server that has the databases of the shop.
pub async fn with_postgres(tests: Command) -> anyhow::Result<()> {
    let server = Postgres::start(&[("max_connections", CONNECTIONS_MAX)]).await?;
    let databases = PARTICIPANTS.map(|name| format!("create database {name} owner app"));
    let statements = [
        "create role app login createdb",
        "create role narrow login; grant narrow to app",
        &databases[0],
        &databases[1],
    ];
    server.psql("postgres", &statements).await?;
    // As from PostgreSQL 15 on.
    let only_app =
        "revoke create on schema public from public; grant create on schema public to app";
    server.psql("orders", &[only_app]).await?;
    as_app(tests, &server).await
}

/// Runs `tests` as the role `app` of `server`.
pub async fn as_app(mut tests: Command, server: &Postgres) -> anyhow::Result<()> {
    tests
        .env("PGHOST", server.address().ip().to_string())
        .env("PGPORT", server.address().port().to_string())
        .env("PGUSER", "app");
    pass(&mut tests).await.map(drop)
}

/// Runs `tests` with a MariaDB or MySQL server that has the databases of the shop.
pub async fn with_mysql(tests: Command) -> anyhow::Result<()> {
    with_mysql_options(tests, &[&format!("--max-connections={CONNECTIONS_MAX}")]).await
}

/// Like [`with_mysql`], with a binary log as in production.
pub async fn with_binary_log(tests: Command) -> anyhow::Result<()> {
    with_mysql_options(tests, &["--log-bin", "--server-id=1", "--sync-binlog=1"]).await
}

/// Like [`with_mysql`], with these options for the server.
pub async fn with_mysql_options(mut tests: Command, options: &[&str]) -> anyhow::Result<()> {
    let server = Mariadb::start(options).await?;
    let users =
        "create user app, shop, narrow; grant usage /*!80000 , xa_recover_admin */ on *.* to app";
    server.sql(users).await?;
    for name in PARTICIPANTS {
        let database = format!(
            "create database {name}; grant all on {name}.* to app with grant option; grant select, insert, update on {name}.* to shop"
        );
        server.sql(&database).await?;
    }
    tests.env("MYSQL_TCP_PORT", server.address().port().to_string());
    pass(&mut tests).await.map(drop)
}

/// Runs a command that must succeed. Returns all that it has printed.
pub async fn pass(command: &mut Command) -> anyhow::Result<String> {
    let output = command.kill_on_drop(true).output().await;
    let program = command.as_std().get_program().display();
    let output = output.with_context(|| format!("cannot start {program}"))?;
    let report = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{report}");
    Ok(report.into_owned())
}

/// Runs `tests` with a Galera cluster of one node.
pub async fn with_galera(tests: Command) -> anyhow::Result<()> {
    let one_node = [
        "--wsrep-on=on",
        "--wsrep-provider=/usr/lib/galera/libgalera_smm.so",
        "--wsrep-provider-options=gmcast.listen_addr=tcp://127.0.0.1:0;gcache.size=1M",
        "--wsrep-cluster-address=gcomm://",
        "--binlog-format=row",
    ];
    with_mysql_options(tests, &one_node).await
}
