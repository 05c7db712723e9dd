//! All tests, built with failpoints and every adapter, and the commands that run some of them.

use std::path::PathBuf;
use std::process::Command;

use crate::process::{self, run};
use crate::scratch::Scratch;
use crate::steps::Steps;
use crate::{build, java, servers, tools};

/// The process tests read the path of the binary from this variable.
pub(crate) const BINARY: &str = "TRIUMVIR_BIN";

/// The tests of MariaDB use the MySQL server in the directory that this variable names.
pub(super) const MYSQL: &str = "TRIUMVIR_TEST_MYSQL";

/// The built tests.
pub(crate) struct Suite {
    nextest: PathBuf,
    pub(crate) binary: PathBuf,
    filter: Option<String>,
    scratch: Scratch,
}

/// How many tests run at once. Process tests wait most of their time.
pub(super) fn threads() -> String {
    (3 * std::thread::available_parallelism().map_or(1, usize::from)).to_string()
}

impl Suite {
    /// Installs the missing tools, and builds.
    pub(crate) fn prepare(filter: Option<String>) -> anyhow::Result<Self> {
        tools::prepare()?;
        Ok(Self {
            nextest: tools::cargo_tool("cargo-nextest")?,
            binary: build::all()?,
            filter,
            scratch: Scratch::default(),
        })
    }

    /// The same, for tests whose temporary files may be in memory.
    pub(crate) fn in_memory() -> anyhow::Result<Self> {
        let mut suite = Self::prepare(None)?;
        suite.scratch = Scratch::in_memory()?;
        Ok(suite)
    }

    /// Runs the tests in `set`.
    pub(crate) fn of(&self, set: &str) -> Command {
        let mut tests = process::command(&self.nextest);
        tests.args(build::cargo(&["nextest", "run"]).get_args());
        tests.args(["--test-threads", &threads(), "--filterset", set]);
        if let Some(filter) = &self.filter {
            tests.args(["--ignore-default-filter", filter]);
        }
        tests.env(BINARY, &self.binary);
        self.scratch.serve(&mut tests);
        tests
    }

    /// Builds, checks and tests the packages for Java.
    pub(crate) fn java(&self) -> Command {
        let mut maven = java::verify(&self.binary);
        self.scratch.serve(&mut maven);
        maven
    }

    /// Runs tests of MariaDB with MySQL in its place.
    pub(crate) fn with_mysql(&self, set: &str, steps: &mut Steps) {
        match servers::mysql() {
            Ok(mysql) => steps.run("MySQL", || run(self.of(set).env(MYSQL, mysql))),
            Err(error) => steps.not_run("MySQL", &format!("{error:#}")),
        }
    }
}
