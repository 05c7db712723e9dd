//! The services in docs/examples/grpc.

use std::path::{Path, PathBuf};

use anyhow::ensure;
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use triumvir_testkit::{PortLease, Postgres, Process, ProcessGroup};
use triumvir_tests::packages::pass;
use triumvir_tests::{Setup, System, binary, path, run, wait};

use super::rust::program;
use crate::operations::conformance::{suite_in, with_path};

const SCHEMA: &str = include_str!("../../docs/examples/grpc/inventory.sql");

async fn build(language: &str, directory: &TempDir) -> anyhow::Result<PathBuf> {
    let mut build = Command::new("sh");
    build.arg(path("docs/examples/grpc").join(language).join("build.sh"));
    build.env(
        "PATH",
        with_path(&path("target/python/bin").canonicalize()?)?,
    );
    pass(build.arg(directory.path())).await?;
    Ok(directory.path().join("inventory"))
}

async fn check_conformance(inventory: &Path) -> anyhow::Result<()> {
    let (server, port, directory) = (
        Postgres::start(&[]).await?,
        PortLease::take()?,
        TempDir::new()?,
    );
    std::fs::write(directory.path().join("inventory.sql"), SCHEMA)?;
    let variables = [
        ("INVENTORY", &*inventory.to_string_lossy()),
        ("INVENTORY_ADDRESS", &port.address().to_string()),
        ("INVENTORY_URL", &server.url("postgres")),
    ];
    let file = run(&["conformance", "--example", "grpc"]).await?.stdout;
    let (results, is_kept) = suite_in(&directory, &file, &[], &variables).await?;
    let others = results.iter().filter(|result| result["result"] != "kept");
    let others: Vec<_> = others.map(|result| &result["promise"]).collect();
    ensure!(
        is_kept && others == ["reads", "by-hand", "abandoned"],
        "{results:#?}"
    );
    let keys = "select bool_and(txn like '%/conformance-%') from reservations";
    assert_eq!(server.psql("postgres", &[keys]).await?.trim(), "t");
    Ok(())
}

#[tokio::test]
async fn the_inventory_in_rust_keeps_its_promises() -> anyhow::Result<()> {
    check_conformance(&program("inventory").await?).await
}

#[tokio::test]
async fn the_inventory_in_go_keeps_its_promises() -> anyhow::Result<()> {
    let directory = TempDir::new()?;
    check_conformance(&build("go", &directory).await?).await
}

#[tokio::test]
async fn the_inventory_in_python_keeps_its_promises() -> anyhow::Result<()> {
    let directory = TempDir::new()?;
    check_conformance(&build("python", &directory).await?).await
}

/// Starts the service `name` in Rust, on the database of that name.
async fn serve(
    name: &str,
    server: &Postgres,
    replicas: &str,
) -> anyhow::Result<(Child, PortLease)> {
    let (port, prefix) = (PortLease::take()?, name.to_uppercase());
    let service = Command::new(program(name).await?)
        .env(format!("{prefix}_URL"), server.url(name))
        .env(format!("{prefix}_ADDRESS"), port.address().to_string())
        .env("TRIUMVIR_REPLICAS", replicas)
        .kill_on_drop(true)
        .spawn()?;
    wait(name, async || Ok(TcpStream::connect(port.address()).await)).await?;
    Ok((service, port))
}

async fn server_with(books: u32) -> anyhow::Result<Postgres> {
    let server = Postgres::start(&[]).await?;
    server
        .psql(
            "postgres",
            &["create database orders", "create database inventory"],
        )
        .await?;
    server
        .psql(
            "inventory",
            &[
                SCHEMA,
                &format!("insert into stock values ('book', {books})"),
            ],
        )
        .await?;
    Ok(server)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_order_is_in_both_services_or_in_neither() -> anyhow::Result<()> {
    let (mut order, server) = (Command::new(program("order").await?), server_with(3).await?);
    let (_inventory, port) = serve("inventory", &server, "").await?;
    let setup = Setup::clear_text()
        .database("orders", server.url("orders"))
        .hosted(&["orders"]);
    let system =
        System::start_with(setup.database("inventory", format!("grpc://{}", port.address())))
            .await?;
    let (_orders, port) = serve(
        "orders",
        &server,
        &system.cluster.addresses()[0].to_string(),
    )
    .await?;
    order
        .args(["book", "2"])
        .env("ORDERS_ADDRESS", port.address().to_string());
    let number = pass(&mut order).await?;
    let refusal = pass(&mut order).await.unwrap_err();
    ensure!(refusal.to_string().contains("sold out"), "{refusal}");
    wait("one order in both databases", async || {
        let sold =
            "select for_order from reservations, stock where state = 'sold' and available = 1";
        let found = [
            server
                .psql("orders", &["select number from orders"])
                .await?,
            server.psql("inventory", &[sold]).await?,
        ];
        Ok(found
            .iter()
            .all(|one| one.trim() == number.trim())
            .then_some(())
            .ok_or(found))
    })
    .await
}

/// Proves: the commands of the guide give a good verdict for the example, although it is killed, and a bad one when it loses
/// sales.
#[tokio::test(flavor = "multi_thread")]
async fn the_guide_to_chaos_judges_the_inventory() -> anyhow::Result<()> {
    let (server, port, directory) = (
        Postgres::start(&[]).await?,
        PortLease::take()?,
        TempDir::new()?,
    );
    let page = std::fs::read_to_string(path("docs/use/chaos.md"))?;
    let blocks = page
        .split("```sh\n")
        .skip(1)
        .filter_map(|rest| rest.split("```").next());
    // The first one builds the programs.
    let script = blocks.skip(1).collect::<String>();
    let script = script
        .replace("127.0.0.1:50051", &port.address().to_string())
        .replace("--for 1m", "--for 20s");
    std::fs::write(directory.path().join("inventory.sql"), SCHEMA)?;
    std::os::unix::fs::symlink(
        program("inventory").await?,
        directory.path().join("inventory"),
    )?;
    std::os::unix::fs::symlink(binary(), directory.path().join("triumvir"))?;
    let mut shell = Command::new("bash");
    shell
        .args(["-e", "-c", &script])
        .current_dir(&directory)
        .env("PATH", with_path(directory.path())?);
    shell
        .env("PGHOST", "127.0.0.1")
        .env("PGPORT", server.address().port().to_string())
        .env("PGUSER", "postgres");
    let (group, log) = (ProcessGroup::new()?, directory.path().join("log"));
    let ended = Process::spawn(&mut shell, &group, &log)?.wait().await?;
    let printed = std::fs::read_to_string(log)?;
    let verdicts = (printed.find("GOOD"), printed.find("BAD"));
    ensure!(
        ended.success() && matches!(verdicts, (Some(good), Some(bad)) if good < bad),
        "{printed}"
    );
    Ok(())
}
