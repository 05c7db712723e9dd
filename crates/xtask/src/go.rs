//! Builds and checks the package for Go, and the programs that use it. Their builds have `-race`, so they share one cache.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, ensure};

use crate::process::{self, root};
use crate::tools;

/// The programs outside the module.
const OTHERS: [&str; 13] = [
    "../../benches/go/commits.go",
    "../../benches/go/onephase.go",
    "../../benches/go/order.go",
    "../../docs/examples/go/client/main.go",
    "../../docs/examples/go/driver/main.go",
    "../../docs/examples/sagas/go/fanout/main.go",
    "../../docs/examples/sagas/go/heartbeat/main.go",
    "../../docs/examples/sagas/go/polling/main.go",
    "../../docs/examples/sagas/go/transfer/main.go",
    "../../tests/clients/defaults/orders.go",
    "../../tests/clients/failover/app.go",
    "../../tests/clients/languages/go/main.go",
    "../../tests/clients/languages/go/parts/main.go",
];

/// A module of its own, which compiles only together with generated code.
const INVENTORY: &str = "../../docs/examples/grpc/go";

/// Downloads and compiles the drivers and gRPC, so that no test has to.
pub(crate) fn build() -> anyhow::Result<()> {
    let mut go = in_module("go");
    go.args([
        "list",
        "-race",
        "-test",
        "-deps",
        "-export",
        "-f={{\"\"}}",
        "work",
    ]);
    process::run(&mut go).context("this needs the version of Go that clients/go/go.work names")?;
    build_inventory().map(drop)
}

/// Returns the directory with the module and its generated code.
fn build_inventory() -> anyhow::Result<PathBuf> {
    tools::require(&[tools::PROTOC])?;
    let out = root().join("target/inventory-go");
    let script = format!("{INVENTORY}/build.sh");
    process::run(in_module("sh").arg(script).arg(&out))?;
    Ok(out.join("go"))
}

/// Downloads `MODULE@VERSION`, unless Go has it. Returns its directory.
pub(crate) fn download(module: &str) -> anyhow::Result<PathBuf> {
    let mut go = process::command("go");
    let output = go.args(["mod", "download", "-json", module]).output();
    let output = output.context("cannot start go")?;
    ensure!(output.status.success(), "{go:?}: {output:?}");
    let answer: serde_json::Value = serde_json::from_slice(&output.stdout)?;
    let directory = answer["Dir"].as_str().context("go names no directory")?;
    Ok(directory.into())
}

pub(crate) fn check() -> anyhow::Result<()> {
    let mut gofmt = in_module("gofmt");
    let format = gofmt.args(["-d", ".", INVENTORY]).args(OTHERS).output();
    let format = format.context("cannot start gofmt")?;
    let report = String::from_utf8([format.stdout, format.stderr].concat())?;
    ensure!(report.is_empty(), "gofmt: {report}");
    let mut all = ["work"].into_iter().chain(OTHERS);
    all.try_for_each(|code| process::run(in_module("go").args(["vet", "-race", code])))?;
    let mut go = process::command("go");
    process::run(go.arg("vet").current_dir(build_inventory()?))
}

fn in_module(program: &str) -> Command {
    let mut command = process::command(program);
    command.current_dir(root().join("clients/go"));
    command
}
