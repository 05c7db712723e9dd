//! Checks the package for Python, and the examples that use it.

use std::path::Path;

use crate::process::{self, root};
use crate::tools;

/// It imports generated code.
const INVENTORY: &str = "../../docs/examples/grpc/python";

/// What is checked beside the package.
const OTHERS: [&str; 19] = [
    INVENTORY,
    "../../docs/examples/python/client",
    "../../docs/examples/python/django_tests",
    "../../docs/examples/python/fastapi",
    "../../docs/examples/sagas/python",
    "../../benches/java",
    "../../benches/python",
    "../../tests/clients/careless",
    "../../tests/clients/defaults",
    "../../tests/clients/failover",
    "../../tests/clients/languages",
    "../../tests/conftest.py",
    "../../tests/brokers/receiving",
    "../../tests/operations/install",
    "../../tests/operations/logins",
    "../../tests/operations/deploy/clusters.py",
    "../../tests/operations/kubernetes/chart",
    "../../tests/operations/kubernetes/pods",
    "../../tests/released/application.py",
];

pub(crate) fn check() -> anyhow::Result<()> {
    let programs = tools::python()?;
    let package = root().join("clients/python");
    let lints: [&[&str]; 2] = [&["check"], &["format", "--check"]];
    for lint in lints {
        let mut ruff = process::command(programs.join("ruff"));
        ruff.args(lint).args(["--config", "pyproject.toml", "."]);
        process::run(ruff.args(OTHERS).current_dir(&package))?;
    }
    process::run(process::command(programs.join("mypy")).current_dir(&package))?;
    let mut layers = process::command(programs.join("lint-imports"));
    layers.arg("--no-cache").env("PYTHONPATH", "client/src");
    process::run(layers.current_dir(&package))?;
    check_inventory(&programs, &package.join(INVENTORY))
}

/// Checks its types against the generated messages. The exceptions are for what protoc leaves without types.
fn check_inventory(programs: &Path, source: &Path) -> anyhow::Result<()> {
    let out = root().join("target/inventory-python");
    let path = format!("{}:{}", programs.display(), std::env::var("PATH")?);
    let mut sh = process::command("sh");
    process::run(sh.arg(source.join("build.sh")).arg(&out).env("PATH", path))?;
    let mut mypy = process::command(programs.join("mypy"));
    mypy.args([
        "--strict",
        "--follow-imports=silent",
        "--allow-any-generics",
    ]);
    mypy.arg("--untyped-calls-exclude=participant_pb2_grpc");
    process::run(mypy.arg("python/inventory.py").current_dir(out))
}
