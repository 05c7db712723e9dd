//! The wheel, with the client for Python and the program. Maturin would compile the program again, so it only writes the
//! metadata, and `wheel` packs the files.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};

use super::{Job, VERSION, files};
use crate::process::{self, root};
use crate::tools;

/// The tools from PyPI, also for the chart and the bill of materials, besides those whose versions the tests set.
const TOOLS: [&str; 4] = [
    "PyYAML==6.0.3",
    "wheel==0.48.0",
    "twine==7.0.0",
    "cyclonedx-python-lib[json-validation]==11.12.0",
];

/// The line of the tests' requirements for a package.
fn pinned(name: &str) -> anyhow::Result<String> {
    let all = files::read(tools::REQUIREMENTS)?;
    let line = all
        .lines()
        .find(|line| line.starts_with(&format!("{name}==")));
    Ok(line
        .with_context(|| format!("{} lacks {name}", tools::REQUIREMENTS))?
        .to_owned())
}

/// Installs the tools. Returns the directory of their programs.
pub(super) fn python() -> anyhow::Result<PathBuf> {
    let maturin = pinned("maturin")?;
    tools::python_in("python-release", &[&TOOLS[..], &[&maturin]].concat())
}

/// The program is static, so it needs no version of the C library.
pub(super) fn tag() -> String {
    format!("py3-none-manylinux_2_17_{}", std::env::consts::ARCH)
}

pub(super) fn run(job: &Job<'_>) -> anyhow::Result<()> {
    pack(job)?;
    let environment = install(job)?;
    ensure!(
        fs::read(environment.join("bin/triumvir"))? == fs::read(job.program)?,
        "the wheel has installed another program"
    );
    commit(&environment)
}

fn pack(job: &Job<'_>) -> anyhow::Result<()> {
    let tree = job.scratch.join("wheel");
    files::copy_sources("clients/python/client/src", &tree)?;
    files::copy(
        job.program,
        &tree.join(format!("triumvir-{VERSION}.data/scripts/triumvir")),
    )?;
    let mut maturin = process::command(python()?.join("maturin"));
    maturin
        .args(["pep517", "write-dist-info", "--metadata-directory"])
        .arg(&tree);
    process::run(maturin.current_dir(root().join("clients/python")))?;

    let info = tree.join(format!("triumvir-{VERSION}.dist-info"));
    job.contents.write_licenses(&info.join("licenses"))?;
    let mut licenses = String::new();
    for file in files::below(&info.join("licenses"))? {
        licenses += &format!(
            "\nLicense-File: {}",
            file.file_name().unwrap_or_default().display()
        );
    }
    let metadata = files::read(info.join("METADATA"))?;
    let (fields, readme) = metadata
        .split_once("\n\n")
        .context("METADATA has no description")?;
    fs::write(
        info.join("METADATA"),
        format!("{fields}{licenses}\n\n{readme}"),
    )?;
    let format = format!(
        "Wheel-Version: 1.0\nGenerator: xtask\nRoot-Is-Purelib: false\nTag: {}\n",
        tag()
    );
    fs::write(info.join("WHEEL"), format)?;
    files::make_public(&tree)?;
    let mut wheel = Command::new(python()?.join("wheel"));
    wheel.arg("pack").arg(&tree).arg("--dest-dir");
    process::run(wheel.arg(job.packed.parent().context("a file has a directory")?))
}

/// Checks the wheel's metadata, and installs it into a new environment. Returns the directory of that.
pub(super) fn install(job: &Job<'_>) -> anyhow::Result<PathBuf> {
    let mut twine = Command::new(python()?.join("twine"));
    process::run(twine.args(["check", "--strict"]).arg(job.packed))?;
    let environment = job.scratch.join("environment");
    process::run(
        Command::new(python()?.join("python"))
            .args(["-m", "venv"])
            .arg(&environment),
    )?;
    let programs = environment.join("bin");
    let mut pip = Command::new(programs.join("pip"));
    pip.args([
        "install",
        "--quiet",
        "--disable-pip-version-check",
        &pinned("pytest")?,
    ]);
    process::run(pip.arg(job.packed))?;
    Ok(environment)
}

/// Commits in the environment, with the package's fixture for pytest and the program that is installed there.
pub(super) fn commit(environment: &Path) -> anyhow::Result<()> {
    let test = "test_installed.py";
    files::copy("clients/python/tests/installed.py", &environment.join(test))?;
    let mut pytest = Command::new(environment.join("bin/pytest"));
    pytest.env_clear().env("PATH", "/usr/bin:/bin");
    process::run(pytest.args(["--quiet", test]).current_dir(environment))
}
