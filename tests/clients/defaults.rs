//! Runs the main job of each package with the shipped defaults: no timer is changed, in the replicas or in the client.
//!
//! Each package has a small application in `defaults`. For each line `NUMBER ITEM` of its input, it places an order in
//! two databases. It answers with the line `order placed`, or with `order failed: ` and the error.

pub(super) mod application;
mod orders;
mod scenario;

use std::fs;
use std::path::PathBuf;

use tempfile::TempDir;
use tokio::process::Command;
use triumvir_tests::packages::pass;
use triumvir_tests::path;

use self::application::Application;
use super::languages::build_go;

/// A JVM that runs for seconds gains nothing from its optimizing compiler.
const QUICK_START: &str = "-XX:TieredStopAtLevel=1";
/// The main class of the example for Spring Boot.
pub(super) const JAVA_MAIN: &str = "src/main/java/shop/Shop.java";

#[tokio::test(flavor = "multi_thread")]
async fn rust() -> anyhow::Result<()> {
    scenario::run(Application::task).await
}

#[tokio::test(flavor = "multi_thread")]
async fn python() -> anyhow::Result<()> {
    let line = triumvir_tests::python("tests/clients/defaults/orders.py")?;
    scenario::run(|shop| Application::process(shop, &line)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn go() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let line = [build_go("../../defaults/orders.go", &directory).await?];
    scenario::run(|shop| Application::process(shop, &line)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn node() -> anyhow::Result<()> {
    let line = ["node".into(), path("tests/clients/defaults/orders.mjs")];
    scenario::run(|shop| Application::process(shop, &line)).await
}

/// The application is the manual's example for Spring Boot, with its settings and another main class.
#[tokio::test(flavor = "multi_thread")]
async fn java() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let line = build_java(&[("defaults/Shop.java", JAVA_MAIN)], &directory).await?;
    scenario::run(|shop| Application::process(shop, &line)).await
}

/// Builds that example, with files of `tests/clients` in the place of its own. Returns its command line.
pub(super) async fn build_java(
    files: &[(&str, &str)],
    directory: &TempDir,
) -> anyhow::Result<Vec<PathBuf>> {
    let example = directory.path().join("spring-boot");
    let sources = [
        "clients/java",
        "docs/examples/java/spring-boot",
        "tests/clients/defaults/pom.xml",
    ];
    pass(
        Command::new("cp")
            .arg("-a")
            .args(sources.map(path))
            .arg(directory.path()),
    )
    .await?;
    for (file, place) in files {
        fs::copy(path("tests/clients").join(file), example.join(place))?;
    }
    let mut maven = Command::new("mvn");
    maven.args(["--batch-mode", "--quiet", "package"]).args([
        "-Dquick",
        "-DskipTests",
        "-Dmaven.test.skip",
    ]);
    pass(
        maven
            .env("JAVA_TOOL_OPTIONS", QUICK_START)
            .current_dir(directory),
    )
    .await?;

    Ok(vec![
        "java".into(),
        QUICK_START.into(),
        "-jar".into(),
        example.join("target/shop-1.jar"),
    ])
}
