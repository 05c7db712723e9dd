//! Runs the lines of the README, and of the pages that it leads to, as they stand. Each test here starts one of
//! clients/python/tests/readme.py, so that they run in parallel.

use tokio::process::Command;
use triumvir_testkit::Postgres;
use triumvir_tests::packages::{as_app, pass, pytest};

fn command(test: &str) -> anyhow::Result<Command> {
    let mut command = pytest(&[&format!("tests/readme.py::{test}")])?;
    command.env("PURCHASE", env!("CARGO_BIN_EXE_purchase"));
    Ok(command)
}

async fn without_database(test: &str) -> anyhow::Result<()> {
    pass(&mut command(test)?).await.map(drop)
}

async fn with_postgres(test: &str, settings: &[(&str, &str)]) -> anyhow::Result<()> {
    let server = Postgres::start(settings).await?;
    let role = "create role app login createdb";
    server.psql("postgres", &[role]).await?;
    as_app(command(test)?, &server).await
}

/// Proves: three replicas form a cluster, the Rust program commits at two participants, and chaos kills the leader.
#[tokio::test]
async fn deploy_connect_and_kill() -> anyhow::Result<()> {
    without_database("test_the_three_uses_of_the_readme").await
}

/// Proves: the first program and the first saga work on the README's databases.
#[tokio::test]
async fn own_databases() -> anyhow::Result<()> {
    with_postgres("test_the_orders_of_the_readme_are_in_both_databases", &[]).await
}

/// Proves: the tutorial ends as it says.
#[tokio::test]
async fn follow_the_tutorial() -> anyhow::Result<()> {
    with_postgres("test_the_tutorial_ends_as_it_says", &[]).await
}

/// Proves: a row of an outbox reaches a webhook, from a server that allows no prepared transactions.
#[tokio::test]
async fn outbox_to_a_webhook() -> anyhow::Result<()> {
    let settings = [("max_prepared_transactions", "0")];
    with_postgres("test_a_row_of_the_outbox_reaches_a_webhook", &settings).await
}

/// Proves: an order is stored only if the service accepts its payment.
#[tokio::test]
async fn service() -> anyhow::Result<()> {
    without_database("test_a_service_refuses_the_sixth_payment").await
}

/// Proves: this file starts every test of readme.py, which nothing else collects.
#[test]
fn none_is_left_out() {
    let lines = include_str!("../../clients/python/tests/readme.py").lines();
    for (name, _) in lines.filter_map(|line| line.strip_prefix("def test_")?.split_once('(')) {
        let quoted = format!("\"test_{name}\"");
        assert!(include_str!("readme.rs").contains(&quoted), "{quoted}");
    }
}
