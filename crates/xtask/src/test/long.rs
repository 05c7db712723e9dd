//! The tests that take hours.

use std::path::PathBuf;

use super::suite::MYSQL;
use super::{Suite, sets};
use crate::engine::Engine;
use crate::process::{self, run};
use crate::servers::{self, Servers};
use crate::steps::Steps;
use crate::{build, chaos_mutants, interfaces, simulate, upgrade};

/// The tests of PostgreSQL use the server in the directory that this variable names.
const POSTGRES: &str = "TRIUMVIR_TEST_POSTGRES";

/// The tests of the manifests and the chart use the programs in the directory that this variable names.
const KUBERNETES: &str = "TRIUMVIR_TEST_KUBERNETES";

/// If this variable is set, the suites of the databases give each adapter a process and a data directory of its own.
const DIRECTORY: &str = "TRIUMVIR_TEST_DIRECTORY";

pub(super) fn add(suite: &Suite, steps: &mut Steps) {
    steps.run("the build of `cargo install`", build::check_install);
    slow(suite, steps);
    steps.run("broken rules and soak", || {
        run(suite.of(sets::USUAL).args(["--profile", "long"]))
    });
    steps.run("databases, adapters with a data directory", || {
        run(suite.of(sets::DATABASE_SUITES).env(DIRECTORY, "1"))
    });
    steps.run("upgrade from the last release", || {
        upgrade::from(upgrade::LAST_RELEASE, suite)
    });
    interfaces::add_all(upgrade::LAST_RELEASE, steps);
    containers(suite, steps);
    kubernetes(suite, steps);
    java(suite, steps);
    steps.run("simulator, new seeds", simulate::new_seeds);
    steps.run("chaos with broken rules", chaos_mutants::check_usual);
    suite.with_mysql(sets::MARIADB, steps);
    with_servers(suite, Servers::Oldest, steps);
    with_servers(suite, Servers::Newest, steps);
}

pub(super) fn slow(suite: &Suite, steps: &mut Steps) {
    steps.run("slow tests", || run(&mut suite.of(&sets::slow())));
}

pub(super) fn java(suite: &Suite, steps: &mut Steps) {
    steps.run("Java, long", || {
        run(suite.java().arg("-Plong").env(MYSQL, servers::mysql()?))
    });
}

pub(super) fn containers(suite: &Suite, steps: &mut Steps) {
    let mut tests = suite.of(sets::CONTAINERS);
    tests.args(["--profile", "long"]);
    match Engine::start() {
        Ok(engine) => steps.run("containers", || run(engine.serve(&mut tests))),
        Err(error) => steps.not_run("containers", &format!("{error:#}")),
    }
}

pub(super) fn kubernetes(suite: &Suite, steps: &mut Steps) {
    let mut tests = suite.of(sets::KUBERNETES);
    tests.args(["--profile", "long"]);
    match servers::kubernetes() {
        Ok(programs) => steps.run("Kubernetes", || {
            run(tests.env(KUBERNETES, programs).envs(servers::for_chart()?))
        }),
        Err(error) => steps.not_run("Kubernetes", &format!("{error:#}")),
    }
}

/// Runs the tests of databases against other versions of the servers.
pub(super) fn with_servers(suite: &Suite, servers: Servers, steps: &mut Steps) {
    let mut step = |name: &str, set: &str, variable, programs: anyhow::Result<PathBuf>| {
        steps.run(&format!("{name} ({servers:?})"), || {
            // A filter may name the tests of only one kind of database.
            run(suite
                .of(set)
                .arg("--no-tests=warn")
                .env(variable, programs?))
        });
    };
    let postgres = match servers {
        Servers::Oldest => format!("{} - {}", sets::POSTGRES, sets::DJANGO),
        Servers::Newest => sets::POSTGRES.to_owned(),
    };
    step("PostgreSQL", &postgres, POSTGRES, servers.postgres());
    step("MySQL", sets::MARIADB, MYSQL, servers.mysql());
    let path = servers.mariadb().and_then(process::before_path);
    step("MariaDB", sets::MARIADB, "PATH", path);
    if servers == Servers::Oldest {
        let [postgres, mysql] =
            [sets::POSTGRES, sets::MARIADB].map(|of| format!("{of} & {}", sets::TOO_OLD));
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
