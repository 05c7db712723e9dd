//! Programs that were written for a release, one for each package. They are never changed, and run with today's packages.
//! `ReleasedProgramTest` in `clients/java/crash-tests` runs the one for Java.
//!
//! Each places order 1 in a transaction over two databases. Then a saga places order 2, and that of order 3 is undone.

#[path = "634e3262/order.rs"]
mod order;

use anyhow::ensure;
use tokio::process::Command;
use triumvir_tests::{PARTICIPANTS, Setup, Shop, path, python};
use triumvir_transport::Role;

async fn open_shop() -> anyhow::Result<Shop> {
    Shop::open_with(Setup::new().hosted(&PARTICIPANTS)).await
}

async fn check(mut shop: Shop, ends: &str) -> anyhow::Result<()> {
    ensure!(ends == "done\nundone\n", "{ends}");
    shop.wait_nothing_prepared().await?;
    let orders = ["select attempt from orders order by 1"];
    let orders = shop.server.psql("orders", &orders).await?;
    let books = shop.server.psql("stock", &["select n from stock"]).await?;
    ensure!([&orders, &books] == ["1\n2", "998"], "{orders}; {books}");
    Ok(())
}

async fn run(program: &mut Command) -> anyhow::Result<()> {
    let shop = open_shop().await?;
    let (cluster, server) = (&shop.system.cluster, shop.server.address());
    let replicas = cluster.replicas().map(|slot| slot.https_address());
    let replicas: Vec<_> = replicas.map(|address| address.to_string()).collect();
    program
        .env("TRIUMVIR_REPLICAS", replicas.join(","))
        .env("TRIUMVIR_CREDENTIALS", cluster.issue(Role::Client, "shop")?)
        .env_remove("REPLICAS")
        .env("PGHOST", server.ip().to_string())
        .env("PGPORT", server.port().to_string())
        .env("PGUSER", "app");
    let ran = program.kill_on_drop(true).output().await?;
    ensure!(ran.status.success(), "{ran:?}");
    check(shop, &String::from_utf8(ran.stdout)?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn python_of_a_release_runs() -> anyhow::Result<()> {
    let line = python("tests/released/634e3262/order.py")?;
    let mut program = Command::new(&line[0]);
    program.env("PYTHONPATH", path("clients/python/src"));
    run(program.arg("-B").arg(&line[1])).await
}

#[tokio::test(flavor = "multi_thread")]
async fn go_of_a_release_runs() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let program = directory.path().join("order");
    let mut build = Command::new("go");
    build
        .current_dir(path("clients/go"))
        .args(["build", "-race", "-o"])
        .arg(&program)
        .arg("../../tests/released/634e3262/order.go");
    let built = build.output().await?;
    ensure!(built.status.success(), "{built:?}");
    run(&mut Command::new(program)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn node_of_a_release_runs() -> anyhow::Result<()> {
    run(Command::new("node").arg(path("tests/released/634e3262/order.mjs"))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn rust_of_a_release_runs() -> anyhow::Result<()> {
    let shop = open_shop().await?;
    let cluster = &shop.system.cluster;
    let replicas = cluster.addresses();
    let replicas = replicas.iter().map(ToString::to_string).collect();
    let execute = async |database: &str, statements: &[&str]| {
        let as_app = [&["set role app"], statements].concat();
        shop.server.psql(database, &as_app).await?;
        Ok(())
    };
    let certificate = cluster.issue(Role::Client, "shop")?;
    let ends = order::run(replicas, &certificate, &execute).await?;
    check(shop, &ends).await
}
