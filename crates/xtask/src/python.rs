//! Checks the package for Python, and the examples that use it.

use crate::process::{self, root};
use crate::tools;

/// What is checked beside the package.
const OTHERS: [&str; 18] = [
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
    "../../tests/operations/logins",
    "../../tests/operations/deploy/clusters.py",
    "../../tests/operations/kubernetes/chart",
    "../../tests/released/application.py",
    "../../tests/released/634e3262",
    "../../tests/released/ebf3a2f2",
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
    process::run(process::command(programs.join("mypy")).current_dir(&package))
}
