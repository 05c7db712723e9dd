//! Makes a plain `cargo test` say what it leaves out.

use std::collections::BTreeSet;
use std::io::Write as _;

use serde_json::Value;

use crate::process;

/// The packages that are not among the workspace's `default-members`, and why.
const LEFT_OUT: [(&str, &str); 4] = [
    ("triumvir-benches", "has the benchmarks"),
    (
        "triumvir-kafka",
        "needs a C++ compiler and the headers of OpenSSL",
    ),
    ("triumvir-simulation", "needs a build with failpoints"),
    ("triumvir-tests", "needs databases and brokers"),
];

#[test]
fn cargo_test_names_each_package_that_it_leaves_out() {
    let mut cargo = process::cargo_command();
    cargo.args(["metadata", "--no-deps", "--format-version=1"]);
    let workspace: Value = serde_json::from_str(&process::output(&mut cargo).unwrap()).unwrap();
    let defaults = workspace["workspace_default_members"].as_array().unwrap();
    let packages = workspace["packages"].as_array().unwrap().iter();
    let others = packages.filter(|package| !defaults.contains(&package["id"]));
    let others: BTreeSet<_> = others.filter_map(|it| it["name"].as_str()).collect();
    assert_eq!(others, LEFT_OUT.map(|(name, _)| name).into());

    if std::env::var_os(super::suite::BINARY).is_none() {
        let lines = LEFT_OUT.map(|(name, why)| format!("  {name}, which {why}\n"));
        let notice = format!(
            "\n`cargo test` leaves out the model's broken rules, the commands of optional adapters, and these packages:\n\
             {}`cargo xtask lanes` lists the lanes that run them.\n\n",
            lines.concat()
        );
        // The harness would capture what `eprintln!` prints.
        std::io::stderr().write_all(notice.as_bytes()).unwrap();
    }
}
