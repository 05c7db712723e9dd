//! All tests, built with failpoints and every adapter, and the commands that run some of them.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context as _;
use serde_json::Value;

use crate::scratch::Scratch;
use crate::{build, java, process, tools};

/// The process tests read the path of the binary from this variable.
pub(super) const BINARY: &str = "TRIUMVIR_BIN";

const NEXTEST: &str = "cargo-nextest";

/// The built tests. Each constructor installs the missing tools, and builds.
pub(crate) struct Suite {
    nextest: PathBuf,
    pub(crate) binary: PathBuf,
    scratch: Scratch,
}

/// How many tests run at once. Process tests wait most of their time.
pub(super) fn threads() -> String {
    (3 * std::thread::available_parallelism().map_or(1, usize::from)).to_string()
}

impl Suite {
    /// The tests write to a disk, as a real cluster does.
    pub(crate) fn on_disk() -> anyhow::Result<Self> {
        tools::prepare()?;
        Self::build(Scratch::on_disk()?)
    }

    /// The temporary files of the tests may be in memory.
    pub(crate) fn in_memory() -> anyhow::Result<Self> {
        tools::prepare()?;
        Self::build(Scratch::in_memory()?)
    }

    /// The same, with only the tools that the gate needs.
    pub(crate) fn of_gate() -> anyhow::Result<Self> {
        tools::prepare_gate()?;
        Self::build(Scratch::in_memory()?)
    }

    fn build(scratch: Scratch) -> anyhow::Result<Self> {
        Ok(Self {
            nextest: tools::cargo_tool(NEXTEST)?,
            binary: build::all()?,
            scratch,
        })
    }

    /// Runs the tests in `set`.
    pub(crate) fn of(&self, set: &str) -> Command {
        let mut tests = nextest(&self.nextest, "run", set);
        tests.args(["--test-threads", &threads()]);
        self.serve(tests)
    }

    /// Builds, checks and tests the packages for Java, with these options of Maven.
    pub(crate) fn java(&self, options: &[String]) -> Command {
        let mut maven = java::verify();
        maven.args(options);
        self.serve(maven)
    }

    fn serve(&self, mut tests: Command) -> Command {
        tests.env(BINARY, &self.binary);
        self.scratch.serve(&mut tests);
        tests
    }
}

/// The binary and the name of each test in `set`.
pub(crate) fn names_of(set: &str) -> anyhow::Result<Vec<(String, String)>> {
    tools::prepare_build()?;
    build::all()?;
    let mut list = nextest(&tools::cargo_tool(NEXTEST)?, "list", set);
    list.args([
        "--message-format=json",
        "--run-ignored=all",
        "--cargo-quiet",
    ]);
    let listed: Value = serde_json::from_str(&process::output(&mut list)?)?;
    let binaries = listed["rust-suites"].as_object();
    let mut names = Vec::new();
    for (binary, suite) in binaries.context("nextest lists no binaries")? {
        let tests = suite["testcases"].as_object();
        let tests = tests.context("nextest lists no tests")?.iter();
        let chosen = tests.filter(|(_, test)| test["filter-match"]["status"] != "mismatch");
        names.extend(chosen.map(|(name, _)| (binary.clone(), name.clone())));
    }
    Ok(names)
}

fn nextest(program: &Path, subcommand: &str, set: &str) -> Command {
    let mut command = process::command(program);
    command.args(build::cargo(&["nextest", subcommand]).get_args());
    command.args(["--filterset", set]);
    command
}
