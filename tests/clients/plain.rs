//! Runs each language's plain test command as in a fresh clone, and installs the Python client without Rust.

use std::fs;
use std::os::unix::fs::symlink;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;
use tokio::process::Command;
use triumvir_tests::packages::pass;
use triumvir_tests::{binary, path, remove_variables};

/// The commands of these tests do not find these programs.
const HIDDEN: [&str; 4] = ["triumvir", "cargo", "rustc", "rustup"];

/// A temporary directory. Its `clone` has a copy of some sources, and its `bin` has links to the programs in `PATH`.
struct Machine(TempDir);

impl Machine {
    /// Copies `sources`, without the files that git ignores.
    async fn with(sources: &[&str]) -> anyhow::Result<Self> {
        let directory = tempfile::tempdir()?;
        let [clone, bin] = ["clone", "bin"].map(|name| directory.path().join(name));
        fs::create_dir(&clone)?;
        fs::create_dir(&bin)?;

        let mut git = Command::new("git");
        git.args(["ls-files", "--cached", "--others", "--exclude-standard"]);
        let files = pass(git.args(sources).current_dir(path(""))).await?;
        let mut copy = Command::new("cp");
        copy.args(["--parents", "--no-dereference"])
            .args(files.lines().filter(|file| path(file).exists()));
        pass(copy.arg(clone).current_dir(path(""))).await?;

        let search = std::env::var_os("PATH").unwrap_or_default();
        for program in std::env::split_paths(&search)
            .flat_map(fs::read_dir)
            .flatten()
        {
            let program = program?;
            let link = bin.join(program.file_name());
            if !link.is_symlink() && !HIDDEN.iter().any(|name| link.ends_with(name)) {
                symlink(program.path(), link)?;
            }
        }
        Ok(Self(directory))
    }

    /// Runs a command that must succeed. It knows of no server.
    async fn run(&self, directory: &str, line: &[&str]) -> anyhow::Result<String> {
        let root = self.0.path();
        let search = std::env::join_paths([root.join("venv/bin"), root.join("bin")])?;
        let mut command = Command::new(line[0]);
        remove_variables(&mut command);
        for name in ["MYSQL_TCP_PORT", "PGHOST", "PGPORT", "PYTHONPATH"] {
            command.env_remove(name);
        }
        command.args(&line[1..]).env("PATH", search);
        pass(command.current_dir(root.join(directory))).await
    }

    /// Creates a virtual environment that has only pytest.
    async fn install_pytest(&self) -> anyhow::Result<()> {
        let pinned = fs::read_to_string(path("tests/requirements.txt"))?;
        let pytest = pinned.lines().find(|line| line.starts_with("pytest=="));
        let pytest = pytest.context("the requirements lack pytest")?;
        self.run("", &["python3", "-m", "venv", "venv"]).await?;
        self.run("", &["pip", "install", "--no-compile", pytest])
            .await
            .map(drop)
    }
}

/// Checks that a report has `passed`, which shows that tests have run, and that it names the lane with the others.
fn check(report: &str, passed: &str, lane: &str) -> anyhow::Result<()> {
    for words in [
        passed,
        "Left out:",
        &format!("`cargo xtask test --lane {lane}`"),
    ] {
        ensure!(report.contains(words), "{words:?} is missing: {report}");
    }
    Ok(())
}

#[tokio::test]
async fn python() -> anyhow::Result<()> {
    let machine = Machine::with(&[
        "clients/answers.json",
        "clients/carried.json",
        "clients/one-phase.json",
        "clients/statements.json",
        "clients/workers.json",
        "clients/python",
        "tests/conftest.py",
    ])
    .await?;
    machine.install_pytest().await?;
    for directory in ["clone/clients/python", "clone"] {
        let report = machine.run(directory, &["pytest"]).await?;
        check(&report, "test_answers.py ...", "python")?;
        ensure!(report.contains("celery is not installed"), "{report}");
    }
    Ok(())
}

#[tokio::test]
async fn go() -> anyhow::Result<()> {
    let machine = Machine::with(&[
        "clients/answers.json",
        "clients/carried.json",
        "clients/one-phase.json",
        "clients/statements.json",
        "clients/workers.json",
        "clients/go",
    ])
    .await?;
    machine
        .run("clone/clients/go", &["go", "test", "./..."])
        .await?;
    // Without `-v`, Go hides the output of a package that passes.
    let report = machine
        .run("clone/clients/go", &["go", "test", "-v", "./..."])
        .await?;
    ensure!(!report.contains("--- SKIP"), "{report}");
    check(&report, "--- PASS: TestTheSharedAnswers/", "go")
}

#[tokio::test]
async fn node() -> anyhow::Result<()> {
    let machine = Machine::with(&[
        "clients/answers.json",
        "clients/carried.json",
        "clients/one-phase.json",
        "clients/statements.json",
        "clients/workers.json",
        "clients/node",
    ])
    .await?;
    // This spares the download. If the checkout has no dependencies either, `npm test` installs them.
    if let Ok(installed) = path("clients/node/node_modules").canonicalize() {
        symlink(
            installed,
            machine.0.path().join("clone/clients/node/node_modules"),
        )?;
    }
    let report = machine.run("clone/clients/node", &["npm", "test"]).await?;
    ensure!(report.contains("skipped 0"), "{report}");
    check(&report, "✔ the shared answers", "node")
}

/// Proves: `triumvir-client` installs from a clone, from a git URL, and from a copy of its directory, such as pip before
/// 21.3 makes. Its fixture says how to get the program, and commits once that is in `PATH`.
#[tokio::test]
async fn python_client_installs_without_rust() -> anyhow::Result<()> {
    let machine = Machine::with(&["clients/python"]).await?;
    let root = machine.0.path();
    machine.install_pytest().await?;
    let commit = "git init && git add . && git -c user.name=test -c user.email=test@localhost commit --no-gpg-sign -m test";
    machine.run("clone", &["sh", "-c", commit]).await?;
    fs::copy(
        path("clients/python/tests/installed.py"),
        root.join("installed.py"),
    )?;

    // Older versions of pip refuse a URL without a host.
    let url = format!(
        "triumvir-client @ git+file://localhost{}/clone#subdirectory=clients/python/client",
        root.display()
    );
    let copy = ["cp", "-R", "clone/clients/python/client", "copy"];
    machine.run("", &copy).await?;
    for source in ["./clients/python/client", &url, "../copy"] {
        let report = machine.run("clone", &["pip", "install", source]).await?;
        let installed = concat!("installed triumvir-client-", env!("CARGO_PKG_VERSION"));
        ensure!(report.contains(installed), "{report}");

        let without = machine
            .run("", &["pytest", "--tb=short", "installed.py"])
            .await;
        let error = without.err().context("the fixture has found a program")?;
        ensure!(error.to_string().contains("run `cargo build`"), "{error}");

        symlink(binary(), root.join("bin/triumvir"))?;
        let report = machine.run("", &["pytest", "installed.py"]).await?;
        ensure!(report.contains("2 passed"), "{report}");
        fs::remove_file(root.join("bin/triumvir"))?;
        machine
            .run("", &["pip", "uninstall", "--yes", "triumvir-client"])
            .await?;
    }
    Ok(())
}
