//! Programs that were written for a release, one for each package. They are never changed, and run with today's packages.
//! `ReleasedProgramTest` in `clients/java/crash-tests` runs the one for Java.
//!
//! Each places order 1 in a transaction over two databases. Then a saga places order 2, and that of order 3 is undone.
//! Those of ebf3a2f2 signal their sagas through the outbox, and have a loop, a timer and a branch. They use registered
//! databases, `once` and local steps where their package has these.

#[path = "634e3262/order.rs"]
mod order_634e3262;
#[path = "ebf3a2f2/order.rs"]
mod order_ebf3a2f2;

use anyhow::ensure;
use tokio::process::Command;
use triumvir_tests::{FIRST, PARTICIPANTS, Setup, Shop, System, binary, path, python};
use triumvir_transport::Role;

use super::dumps::outbox_sql;

/// The lane `upgrade` runs these tests with the server of an earlier release, too. There, each hosted participant needs a
/// port and a certificate of its own.
fn setup() -> Setup {
    Setup::new().binary(binary())
}

async fn open_shop() -> anyhow::Result<Shop> {
    Shop::open_with(setup().hosted(&PARTICIPANTS)).await
}

/// The same shop with an outbox in `orders`. The program of 634e3262 cannot serve it.
async fn open_shop_with_outbox() -> anyhow::Result<Shop> {
    let server = Shop::server(&[]).await?;
    let table = outbox_sql("table", "postgres").await?;
    server.psql("orders", &["set role app", &table]).await?;
    let setup = setup()
        .databases(Shop::urls(&server))
        .hosted(&PARTICIPANTS)
        .replicas_with(&["--outbox", "orders=saga.order"]);
    let mut system = System::of(setup.cluster()?)?;
    system.cluster.issue(Role::Client, "orders-outbox")?;
    system.restart_missing().await?;
    let level = system.wait_status(&FIRST).await?.feature_level_max;
    system.wait_level(level).await?;
    for name in PARTICIPANTS {
        system.cluster.wait_holder(name).await?;
    }
    Ok(Shop { system, server })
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

async fn run(program: &mut Command, release: &str) -> anyhow::Result<()> {
    let shop = match release {
        "634e3262" => open_shop().await?,
        _ => open_shop_with_outbox().await?,
    };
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

async fn run_python(release: &str) -> anyhow::Result<()> {
    let line = python(&format!("tests/released/{release}/order.py"))?;
    let mut program = Command::new(&line[0]);
    program.env("PYTHONPATH", path("clients/python/src"));
    run(program.arg("-B").arg(&line[1]), release).await
}

async fn run_go(release: &str) -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let program = directory.path().join("order");
    let mut build = Command::new("go");
    build
        .current_dir(path("clients/go"))
        .args(["build", "-race", "-o"])
        .arg(&program)
        .arg(format!("../../tests/released/{release}/order.go"));
    let built = build.output().await?;
    ensure!(built.status.success(), "{built:?}");
    run(&mut Command::new(program), release).await
}

async fn run_node(release: &str) -> anyhow::Result<()> {
    let program = path(&format!("tests/released/{release}/order.mjs"));
    run(Command::new("node").arg(program), release).await
}

#[tokio::test(flavor = "multi_thread")]
async fn python_of_a_release_runs() -> anyhow::Result<()> {
    run_python("634e3262").await
}

#[tokio::test(flavor = "multi_thread")]
async fn python_of_ebf3a2f2_runs() -> anyhow::Result<()> {
    run_python("ebf3a2f2").await
}

#[tokio::test(flavor = "multi_thread")]
async fn go_of_a_release_runs() -> anyhow::Result<()> {
    run_go("634e3262").await
}

#[tokio::test(flavor = "multi_thread")]
async fn go_of_ebf3a2f2_runs() -> anyhow::Result<()> {
    run_go("ebf3a2f2").await
}

#[tokio::test(flavor = "multi_thread")]
async fn node_of_a_release_runs() -> anyhow::Result<()> {
    run_node("634e3262").await
}

#[tokio::test(flavor = "multi_thread")]
async fn node_of_ebf3a2f2_runs() -> anyhow::Result<()> {
    run_node("ebf3a2f2").await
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
    let ends = order_634e3262::run(replicas, &certificate, &execute).await?;
    check(shop, &ends).await
}

#[tokio::test(flavor = "multi_thread")]
async fn rust_of_ebf3a2f2_runs() -> anyhow::Result<()> {
    let shop = open_shop_with_outbox().await?;
    let cluster = &shop.system.cluster;
    let replicas = cluster.addresses();
    let replicas = replicas.iter().map(ToString::to_string).collect();
    let certificate = cluster.issue(Role::Client, "shop")?;
    let server = format!("postgres://app@{}", shop.server.address());
    let ends = order_ebf3a2f2::run(replicas, &certificate, &server).await?;
    check(shop, &ends).await
}
