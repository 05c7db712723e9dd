//! What a step of a lane gets in place of the usual servers, or beside them.

use std::ffi::OsString;
use std::process::Command;

use anyhow::ensure;
use serde::Deserialize;

use crate::engine::Engine;
use crate::servers::{self, Servers};
use crate::steps::Steps;
use crate::{process, tools};

/// The tests of PostgreSQL use the server in the directory that this variable names.
const POSTGRES: &str = "TRIUMVIR_TEST_POSTGRES";

/// The tests of MariaDB use the MySQL server in the directory that this variable names.
const MYSQL: &str = "TRIUMVIR_TEST_MYSQL";

/// The tests of the manifests and the chart use the programs in the directory that this variable names.
const KUBERNETES: &str = "TRIUMVIR_TEST_KUBERNETES";

/// If this variable is set, the suites of the databases give each adapter a process and a data directory of its own.
const DIRECTORY: &str = "TRIUMVIR_TEST_DIRECTORY";

/// If this variable is set, the replicas of a test build offer no carried votes, so the adapters take every step.
const WITHHOLD_OFFERS: &str = "WITHHOLD_OFFERS";

#[derive(Deserialize, Clone, Copy, PartialEq, Default, Debug)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Environment {
    #[default]
    Usual,
    DataDirectories,
    NoCarriedVotes,
    Containers,
    Kubernetes,
    Kubelet,
    Mysql,
    PostgresVersion(Servers),
    MariadbVersion(Servers),
    MysqlVersion(Servers),
    TooOldPostgres,
    TooOldMysql,
}

/// An environment that is ready for tests.
#[derive(Default)]
pub(crate) struct Provided {
    variables: Vec<(&'static str, OsString)>,
    engine: Option<Engine>,
}

impl Environment {
    /// Runs `tests` as a step, or notes why this machine cannot.
    pub(crate) fn add(
        self,
        name: &str,
        steps: &mut Steps,
        tests: impl FnOnce(&Provided) -> anyhow::Result<()>,
    ) {
        let name = match self {
            Self::Usual => name.to_owned(),
            other => format!("{name} with {other:?}"),
        };
        match self.provide() {
            Ok(provided) => steps.run(&name, || tests(&provided)),
            Err(error) => steps.not_run(&name, &format!("{error:#}")),
        }
    }

    pub(crate) fn version(self) -> Option<Servers> {
        match self {
            Self::PostgresVersion(it) | Self::MariadbVersion(it) | Self::MysqlVersion(it) => {
                Some(it)
            }
            _ => None,
        }
    }

    fn provide(self) -> anyhow::Result<Provided> {
        let mut provided = Provided::default();
        let (name, value) = match self {
            Self::Usual => return Ok(provided),
            Self::Containers => {
                provided.engine = Some(Engine::start()?);
                return Ok(provided);
            }
            Self::Kubernetes => {
                ensure!(tools::is_root()?, "its network namespaces need root");
                provided.variables.extend(servers::for_chart()?);
                provided.variables.extend(crate::upgrade::last_release()?);
                (KUBERNETES, servers::kubernetes()?)
            }
            Self::Kubelet => {
                ensure!(tools::is_root()?, "its network namespace needs root");
                ensure!(std::env::consts::ARCH == "x86_64", "its guest needs x86-64");
                provided.variables.extend(servers::for_kubelet()?);
                (KUBERNETES, servers::kubernetes()?)
            }
            Self::DataDirectories => (DIRECTORY, "1".into()),
            Self::NoCarriedVotes => (WITHHOLD_OFFERS, "1".into()),
            Self::Mysql => (MYSQL, servers::mysql()?),
            Self::PostgresVersion(version) => (POSTGRES, version.postgres()?),
            Self::MariadbVersion(version) => ("PATH", process::before_path(version.mariadb()?)?),
            Self::MysqlVersion(version) => (MYSQL, version.mysql()?),
            Self::TooOldPostgres => (POSTGRES, servers::too_old_postgres()?),
            Self::TooOldMysql => (MYSQL, servers::too_old_mysql()?),
        };
        provided.variables.push((name, value.into()));
        Ok(provided)
    }
}

impl Provided {
    pub(crate) fn serve<'a>(&self, tests: &'a mut Command) -> &'a mut Command {
        if let Some(engine) = &self.engine {
            engine.serve(tests);
        }
        tests.envs(self.variables.iter().cloned())
    }
}
