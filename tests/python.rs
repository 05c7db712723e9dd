//! Runs the tests of the package for Python, with real database servers. They start clusters themselves, as those of an
//! application do.

use std::path::Path;

use anyhow::{Context as _, ensure};
use tokio::process::Command;
use triumvir_testkit::{Mariadb, Postgres};
use triumvir_tests::{PARTICIPANTS, binary, path, python};

const CONTRACT: &str = "tests/test_contract.py";
const ONCE: &str = "tests/test_once.py";
const CARELESS: &str = "tests/test_careless.py";
const SAGAS: [&str; 2] = ["tests/test_sagas.py", "tests/test_saga_faults.py"];
/// The variable with the number of random programs for each driver, and its value for a long run.
const MANY_PROGRAMS: (&str, &str) = ("TRIUMVIR_PROGRAMS", "400");

/// Proves: what the package promises beside the contract.
#[tokio::test(flavor = "multi_thread")]
async fn the_package_for_python_passes_its_tests() -> anyhow::Result<()> {
    let others = [CONTRACT, CARELESS, SAGAS[0], SAGAS[1]].map(|file| ["--ignore", file]);
    with_postgres(pytest(others.as_flattened())?).await
}

/// Proves: each step of a saga commits once, also if its worker is killed or paused, and the fake behaves like a cluster.
#[tokio::test(flavor = "multi_thread")]
async fn sagas_run_in_python() -> anyhow::Result<()> {
    with_postgres(pytest(&SAGAS)?).await
}

/// Proves: docs/use/contract.md holds with each driver for PostgreSQL.
#[tokio::test(flavor = "multi_thread")]
async fn the_contract_holds_with_postgres() -> anyhow::Result<()> {
    with_postgres(pytest(&[CONTRACT])?).await
}

/// Proves: docs/use/contract.md holds with each driver for MariaDB and MySQL, and `once` works.
#[tokio::test(flavor = "multi_thread")]
async fn the_contract_holds_with_mysql() -> anyhow::Result<()> {
    with_mysql(pytest(&[CONTRACT, ONCE])?).await
}

/// Proves: random careless programs, and cancellations at every `await`, commit all or nothing.
#[tokio::test(flavor = "multi_thread")]
async fn careless_programs_with_postgres() -> anyhow::Result<()> {
    with_postgres(pytest(&[CARELESS])?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn careless_programs_with_mysql() -> anyhow::Result<()> {
    with_mysql(pytest(&[CARELESS])?).await
}

/// Proves: the two services of the example for `FastAPI` pass their own tests.
#[tokio::test(flavor = "multi_thread")]
async fn two_services_share_a_transaction() -> anyhow::Result<()> {
    with_postgres(pytest(&["../../docs/examples/python/fastapi"])?).await
}

/// Proves: the recipe for Django's test databases works.
#[tokio::test(flavor = "multi_thread")]
async fn a_django_project_tests_with_a_cluster() -> anyhow::Result<()> {
    let project = "../../docs/examples/python/django_tests";
    with_postgres(pytest(&["-p", "pytest_django.plugin", project])?).await
}

/// Proves: the README's commands, its program and that of docs/use/sagas.md work as they stand.
#[tokio::test(flavor = "multi_thread")]
async fn the_snippets_of_the_readme_run() -> anyhow::Result<()> {
    let server = Postgres::start(&[]).await?;
    let role = "create role app login createdb";
    server.psql("postgres", &[role]).await?;
    as_app(pytest(&["tests/readme.py"])?, &server).await
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_careless_programs() -> anyhow::Result<()> {
    let [mut postgres, mut mysql] = [pytest(&[CARELESS])?, pytest(&[CARELESS])?];
    postgres.envs([MANY_PROGRAMS]);
    mysql.envs([MANY_PROGRAMS]);
    tokio::try_join!(with_postgres(postgres), with_mysql(mysql)).map(drop)
}

async fn with_postgres(tests: Command) -> anyhow::Result<()> {
    let server = Postgres::start(&[]).await?;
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

async fn as_app(mut tests: Command, server: &Postgres) -> anyhow::Result<()> {
    tests
        .env("PGHOST", server.address().ip().to_string())
        .env("PGPORT", server.address().port().to_string())
        .env("PGUSER", "app");
    pass(tests).await
}

async fn with_mysql(mut tests: Command) -> anyhow::Result<()> {
    let server = Mariadb::start(&[]).await?;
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
    pass(tests).await
}

async fn pass(mut tests: Command) -> anyhow::Result<()> {
    let output = tests.kill_on_drop(true).output().await?;
    let report = String::from_utf8_lossy(&output.stdout);
    ensure!(output.status.success(), "{report}");
    Ok(())
}

fn pytest(args: &[&str]) -> anyhow::Result<Command> {
    let package = path("clients/python").canonicalize()?;
    let program = binary();
    let programs = program.parent().map(Path::as_os_str);
    let mut search = programs.context("a program has a folder")?.to_owned();
    search.push(":");
    search.push(std::env::var_os("PATH").unwrap_or_default());

    let line = python("target/python/bin/pytest")?;
    let mut tests = Command::new(&line[0]);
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
        .env("PYTHONPATH", package.join("src"))
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .env("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
        .env("PATH", search)
        .env_remove("MYSQL_TCP_PORT");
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
    tests.current_dir(package);
    Ok(tests)
}
