//! Runs the tests, after installing the tools that they need. `.config/nextest.toml` says which ones are long.

use std::path::PathBuf;
use std::process::Command;

use crate::engine::Engine;
use crate::process::{self, run};
use crate::scratch::Scratch;
use crate::servers::{self, Servers};
use crate::steps::Steps;
use crate::{build, chaos_mutants, java, model, simulate, tools};

/// The process tests read the path of the binary from this variable.
const BINARY: &str = "TRIUMVIR_BIN";

/// The tests of MariaDB use the MySQL server in the directory that this variable names.
const MYSQL: &str = "TRIUMVIR_TEST_MYSQL";

/// The tests of PostgreSQL use the server in the directory that this variable names.
const POSTGRES: &str = "TRIUMVIR_TEST_POSTGRES";

/// The test of the manifests uses the programs in the directory that this variable names.
const KUBERNETES: &str = "TRIUMVIR_TEST_KUBERNETES";

// Sets of tests, in the syntax of nextest.
const CONTAINERS: &str = "test(/^containers::/)";
const OF_KUBERNETES: &str = "test(/^kubernetes::/)";
/// Those that need neither an engine nor an API server.
const USUAL: &str = "not test(/^(containers|kubernetes)::/)";
const OF_POSTGRES: &str = "test(/^(postgres::|(chaos|conformance|languages|python)::.*postgres)/)";
const OF_MARIADB: &str =
    "test(/^((copies::)?mariadb::|(chaos|conformance|languages|python)::.*mysql)/)";
/// What MySQL repeats of them for every commit.
const FEW_OF_MARIADB: &str = "test(/^(mariadb::commit::|(conformance::|python::careless).*mysql)/)";
const DJANGO: &str = "test(frameworks::the_example_of_each_framework_works)";
const TOO_OLD: &str = "test(only_old_versions)";

#[derive(clap::Args, Default)]
pub(crate) struct Args {
    /// Run only the tests whose name contains this text, long ones too. Those with containers: `containers`. The
    /// one with an API server: `kubernetes::`. Those of the Java packages: `clients/java`
    filter: Option<String>,
    /// Run the rest, which takes hours: every broken rule, new seeds, long chaos, other versions of servers, containers
    #[arg(long, conflicts_with_all = ["filter", "servers"])]
    long: bool,
    /// Run only the tests of databases, against the oldest or the newest servers that the documents name
    #[arg(long, value_enum)]
    servers: Option<Servers>,
}

/// The built tests.
pub(crate) struct Tests {
    nextest: PathBuf,
    binary: PathBuf,
    filter: Option<String>,
    scratch: Option<Scratch>,
}

impl Tests {
    /// Installs the missing tools, and builds.
    pub(crate) fn prepare(filter: Option<String>) -> anyhow::Result<Self> {
        tools::prepare()?;
        Ok(Self {
            nextest: tools::cargo_tool("cargo-nextest")?,
            binary: build::all()?,
            filter,
            scratch: None,
        })
    }

    /// Runs the tests in `set`.
    pub(crate) fn of(&self, set: &str) -> Command {
        let mut tests = process::command(&self.nextest);
        tests.args(build::cargo(&["nextest", "run"]).get_args());
        // Process tests wait most of their time.
        let threads = 3 * std::thread::available_parallelism().map_or(1, usize::from);
        tests.args(["--test-threads", &threads.to_string(), "--filterset", set]);
        if let Some(filter) = &self.filter {
            tests.args(["--ignore-default-filter", filter]);
        }
        tests.env(BINARY, &self.binary);
        if let Some(scratch) = &self.scratch {
            scratch.serve(&mut tests);
        }
        tests
    }

    fn short(&self, steps: &mut Steps) {
        let model = model::begin_short();
        steps.run("tests", || run(&mut self.of("all()")));
        self.with_mysql(FEW_OF_MARIADB, steps);
        steps.run("Java", || run(&mut self.java()));
        let documentation = || run(&mut build::cargo(&["test", "--doc", "--quiet"]));
        steps.run("examples in documentation", documentation);
        steps.run("simulator, fixed seeds", simulate::fixed_seeds);
        steps.run("the rest of the model", || model::end(model?));
    }

    fn java(&self) -> Command {
        let mut maven = java::verify(&self.binary);
        if let Some(scratch) = &self.scratch {
            scratch.serve(&mut maven);
        }
        maven
    }

    fn with_all_of_java(&self, steps: &mut Steps) {
        steps.run("Java, long", || {
            run(self.java().arg("-Plong").env(MYSQL, servers::mysql()?))
        });
    }

    fn with_mysql(&self, set: &str, steps: &mut Steps) {
        match servers::mysql() {
            Ok(mysql) => steps.run("MySQL", || run(self.of(set).env(MYSQL, mysql))),
            Err(error) => steps.not_run("MySQL", &format!("{error:#}")),
        }
    }

    fn long(&self, steps: &mut Steps) {
        let mut others = self.of(USUAL);
        steps.run("broken rules and soak", || {
            run(others.args(["--profile", "long"]))
        });
        self.with_containers(steps);
        self.with_kubernetes(steps);
        self.with_all_of_java(steps);
        steps.run("simulator, new seeds", simulate::new_seeds);
        steps.run("chaos with broken rules", chaos_mutants::check_usual);
        self.with_mysql(OF_MARIADB, steps);
        self.with(Servers::Oldest, steps);
        self.with(Servers::Newest, steps);
    }

    fn with_containers(&self, steps: &mut Steps) {
        let mut tests = self.of(CONTAINERS);
        tests.args(["--profile", "long"]);
        match Engine::start() {
            Ok(engine) => steps.run("containers", || run(engine.serve(&mut tests))),
            Err(error) => steps.not_run("containers", &format!("{error:#}")),
        }
    }

    fn with_kubernetes(&self, steps: &mut Steps) {
        let mut tests = self.of(OF_KUBERNETES);
        tests.args(["--profile", "long"]);
        match servers::kubernetes() {
            Ok(programs) => steps.run("Kubernetes", || run(tests.env(KUBERNETES, programs))),
            Err(error) => steps.not_run("Kubernetes", &format!("{error:#}")),
        }
    }

    fn named(&self, steps: &mut Steps, filter: &str) {
        match filter {
            "clients/java" => self.with_all_of_java(steps),
            _ if filter.starts_with("containers") => self.with_containers(steps),
            _ if filter.starts_with("kubernetes::") => self.with_kubernetes(steps),
            _ => steps.run(filter, || run(&mut self.of(USUAL))),
        }
    }

    /// Runs the tests of databases against other versions of the servers.
    fn with(&self, servers: Servers, steps: &mut Steps) {
        let mut step = |name: &str, set: &str, variable, programs: anyhow::Result<PathBuf>| {
            steps.run(&format!("{name} ({servers:?})"), || {
                // A filter may name the tests of only one kind of database.
                run(self.of(set).arg("--no-tests=warn").env(variable, programs?))
            });
        };
        let postgres = match servers {
            Servers::Oldest => format!("{OF_POSTGRES} - {DJANGO}"),
            Servers::Newest => OF_POSTGRES.to_owned(),
        };
        step("PostgreSQL", &postgres, POSTGRES, servers.postgres());
        step("MySQL", OF_MARIADB, MYSQL, servers.mysql());
        let path = servers.mariadb().and_then(process::before_path);
        step("MariaDB", OF_MARIADB, "PATH", path);
        if servers == Servers::Oldest {
            let [postgres, mysql] = [OF_POSTGRES, OF_MARIADB].map(|of| format!("{of} & {TOO_OLD}"));
            let [old_postgres, old_mysql] = servers::too_old();
            step(
                "a PostgreSQL that is too old",
                &postgres,
                POSTGRES,
                old_postgres,
            );
            step("a MySQL that is too old", &mysql, MYSQL, old_mysql);
            steps.not_run("Django (Oldest)", "it needs a newer PostgreSQL");
        }
    }
}

/// Gets the tools ahead of time. The step that needs one reports its error.
pub(crate) fn download() {
    let _ = tools::prepare();
    let _ = tools::cargo_tool("cargo-nextest");
    let _ = servers::mysql();
}

/// Adds the tests that `args` select to `steps`.
pub(crate) fn add(args: &Args, steps: &mut Steps) {
    let mut prepared = None;
    steps.run("tools and build", || {
        let tests = prepared.insert(Tests::prepare(args.filter.clone())?);
        // The long tests write to a disk, as a real cluster does.
        if !args.long && args.filter.is_none() {
            tests.scratch = Scratch::in_memory()?;
        } else {
            crate::jars::fetch("kafka-3")?;
        }
        Ok(())
    });
    let Some(tests) = prepared else { return };
    match (args.servers, &args.filter) {
        (Some(servers), _) => tests.with(servers, steps),
        (None, Some(filter)) => tests.named(steps, filter),
        (None, None) if args.long => tests.long(steps),
        (None, None) => tests.short(steps),
    }
}
