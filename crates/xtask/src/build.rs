//! The build of the tests. It adds failpoints and switches for broken rules to the program, and serves lints, tests and the
//! model checker. It shares its dependencies with the demo's build.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};
use serde_json::Value;

use crate::process::{self, RELEASE, cargo_command, root};

/// The script says what it changes.
const WRAPPER: &str = "--config=build.rustc-workspace-wrapper='crates/xtask/rustc.sh'";

/// Process tests use failpoints to stop the binary at a chosen step. The simulator and the model checker break rules.
const FEATURES: &str = "triumvir-cli/failpoints,triumvir-cli/adapters,triumvir-cli/mutants,triumvir-model/mutants,\
    triumvir-cli/server-tests,triumvir-tests/all";

/// What those features mean for the crates of the first lane.
const FEATURES_OF_FIRST: &str = "triumvir-adapter/failpoints,triumvir-messages/failpoints,triumvir-outbox/failpoints,\
    triumvir-participant/mutants,\
    triumvir-replica/failpoints,triumvir-service/failpoints";

/// The simulator runs several times as fast with this option of cargo.
pub(crate) const OPTIMISED: &str = "--config=profile.test.opt-level='s'";

const PROGRAM: &str = "triumvir-cli";

/// The packages whose tests the first lane leaves out. They need the client of a broker or of MariaDB, or take long.
pub(crate) const NOT_IN_FIRST: [&str; 12] = [
    "triumvir-activemq",
    "triumvir-benches",
    PROGRAM,
    "triumvir-demo",
    "triumvir-kafka",
    "triumvir-mariadb",
    "triumvir-model",
    "triumvir-nats",
    "triumvir-rabbitmq",
    "triumvir-redis",
    "triumvir-simulation",
    "triumvir-webhook",
];

/// Exists once all tests have been built.
const BUILT: &str = "target/tests-built";

/// librdkafka ignores cargo's profile. Its own flags, `-g -O2`, take several times as long to compile.
const KAFKA_FLAGS: (&str, &str) = ("GNUMAKEFLAGS", "CPPFLAGS=-fPIC\\ -I.");

/// A cargo command for the build of the tests. Other packages or features would compile dependencies again.
pub(crate) fn cargo(subcommand: &[&str]) -> Command {
    let mut command = cargo_command();
    command.args(subcommand).envs([KAFKA_FLAGS]);
    command.args(["--workspace", "--locked", WRAPPER, "--features", FEATURES]);
    command
}

/// The same for the tests of the first lane.
pub(crate) fn first_cargo(subcommand: &[&str]) -> Command {
    without(NOT_IN_FIRST.into_iter(), subcommand)
}

/// The same for its program, which has no optional adapter.
pub(crate) fn first_program_cargo(subcommand: &[&str]) -> Command {
    let mut command = without(
        NOT_IN_FIRST.into_iter().filter(|name| *name != PROGRAM),
        subcommand,
    );
    command.arg("--features=triumvir-cli/failpoints,triumvir-cli/mutants");
    command
}

fn without<'a>(packages: impl Iterator<Item = &'a str>, subcommand: &[&str]) -> Command {
    let mut command = cargo_command();
    command.args(subcommand);
    command.args([
        "--workspace",
        "--locked",
        WRAPPER,
        "--features",
        FEATURES_OF_FIRST,
    ]);
    command.args(packages.map(|name| format!("--exclude={name}")));
    command
}

/// Builds the tests of the first lane, and returns the path of its program.
pub(crate) fn first() -> anyhow::Result<PathBuf> {
    process::run(&mut first_cargo(&["build", "--profile", "test", "--tests"]))?;
    binary(
        first_program_cargo(&["build", "--profile", "test"]),
        "triumvir",
    )
}

/// Whether all tests have been built in this checkout.
pub(crate) fn exists() -> bool {
    root().join(BUILT).exists()
}

/// Compiles the program with exactly the features that `cargo install` selects, up to the generation of code.
pub(crate) fn check_install() -> anyhow::Result<()> {
    crate::tools::prepare_build()?;
    let mut command = cargo_command();
    command.args(["check", "--locked", "--package", PROGRAM]);
    without_warnings(command.args(RELEASE).args(without_c_libraries()?))
}

/// cargo's options for a build that links nothing, and so need not compile the C libraries of Kafka's client.
pub(crate) fn without_c_libraries() -> anyhow::Result<[String; 3]> {
    let host = process::rustc(&["--print", "host-tuple"])?;
    let option = |links| format!("--config=target.{host}.{links}.rustc-link-lib=[]");
    Ok(["rdkafka", "z", "zstd"].map(option))
}

/// Builds the program `name` with these options of cargo, and returns its path.
pub(crate) fn program(name: &str, options: &[&str]) -> anyhow::Result<PathBuf> {
    let mut command = cargo(&["build", "--profile", "test"]);
    command.args(options);
    binary(command, name)
}

fn binary(mut command: Command, name: &str) -> anyhow::Result<PathBuf> {
    // With an example, cargo selects the same features of dependencies as with tests.
    command.args(["--bin", name, "--example", "purchase"]);
    find(command, name)
}

/// Builds all programs and tests, and returns the path of `triumvir`.
pub(crate) fn all() -> anyhow::Result<PathBuf> {
    let mut command = cargo(&["build", "--profile", "test"]);
    command.args(["--lib", "--bins", "--tests", "--examples"]);
    let program = find(command, "triumvir")?;
    std::fs::write(root().join(BUILT), "")?;
    Ok(program)
}

pub(crate) fn check_format() -> anyhow::Result<()> {
    process::cargo(["fmt", "--all", "--check"])
}

/// Builds everything, and fails if rustc or clippy warn.
pub(crate) fn lint() -> anyhow::Result<()> {
    // Without clippy, the build would pass.
    process::cargo(["clippy", "--version"])?;
    without_warnings(&mut cargo(&["build", "--profile", "test", "--all-targets"]))
}

fn without_warnings(build: &mut Command) -> anyhow::Result<()> {
    let (is_built, messages) = messages(build.args(["--message-format", "json"]))?;
    let texts = messages
        .iter()
        .filter_map(|one| one["message"]["rendered"].as_str());
    let warnings = texts.inspect(|text| eprint!("{text}")).count();
    ensure!(is_built && warnings == 0, "{warnings} warnings or errors");
    Ok(())
}

fn find(mut build: Command, name: &str) -> anyhow::Result<PathBuf> {
    let (is_built, messages) =
        messages(build.args(["--message-format", "json-render-diagnostics"]))?;
    ensure!(is_built, "building failed");
    messages
        .iter()
        .filter(|message| message["target"]["name"] == name)
        .filter(|message| message["profile"]["test"] == false)
        .find_map(|message| message["executable"].as_str().map(PathBuf::from))
        .with_context(|| format!("cargo has not built {name}"))
}

/// Runs a build. Returns whether it has succeeded, and what cargo has reported.
fn messages(build: &mut Command) -> anyhow::Result<(bool, Vec<Value>)> {
    let output = build.stderr(Stdio::inherit()).output();
    let output = output.context("cannot start cargo build")?;
    let text = String::from_utf8_lossy(&output.stdout);
    let messages = text
        .lines()
        .filter_map(|line| serde_json::from_str(line).ok());
    Ok((output.status.success(), messages.collect()))
}
