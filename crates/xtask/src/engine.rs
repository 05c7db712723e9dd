//! A container engine for the tests: the machine's own, or one from Debian that runs only as long as they do.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};

use crate::process::root;
use crate::tools;

const DAEMON: &str = "/usr/sbin/dockerd";
const START_MAX: Duration = Duration::from_secs(120);

/// An engine that answers, and has Compose.
pub(crate) struct Engine {
    /// The daemon and its directory, unless the engine is the machine's own.
    own: Option<(Child, PathBuf)>,
}

impl Engine {
    /// Finds or starts an engine. The error says why there is none.
    pub(crate) fn start() -> anyhow::Result<Self> {
        let mut engine = Self { own: None };
        if engine.check(&["docker", "info"]).is_err() {
            engine.start_own()?;
        }
        let plugin = engine.check(&["docker", "compose", "version"]);
        let compose = plugin.or_else(|_| engine.check(&["docker-compose", "version"]));
        compose.or_else(|_| tools::install(&["docker-compose"]))?;
        Ok(engine)
    }

    /// Lets the programs that `command` starts use this engine.
    pub(crate) fn serve<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        let own = self.own.as_ref();
        command.envs(own.map(|(_, directory)| ("DOCKER_HOST", host(directory))))
    }

    fn start_own(&mut self) -> anyhow::Result<()> {
        if !Path::new(DAEMON).exists() {
            tools::install(&["docker.io"])?;
            // Where services run, the package has started one.
            if self.check(&["docker", "info"]).is_ok() {
                return Ok(());
            }
        }
        // Not in target/, because the path of a socket must be short.
        let directory =
            std::env::temp_dir().join(format!("triumvir-engine-{}", std::process::id()));
        fs::create_dir(&directory)?;
        let log = root().join("target/engine.log");
        let mut daemon = Command::new(DAEMON);
        for flag in ["data-root", "exec-root", "pidfile"] {
            daemon.arg(format!("--{flag}")).arg(directory.join(flag));
        }
        daemon.args(["--host", &host(&directory)]);
        let daemon = daemon.stderr(File::create(&log)?).spawn();
        self.own = Some((daemon.context("cannot start dockerd")?, directory));
        let began = Instant::now();
        while self.check(&["docker", "info"]).is_err() {
            let ended = self.own.as_mut().map(|(daemon, _)| daemon.try_wait());
            ensure!(
                matches!(ended, Some(Ok(None))) && began.elapsed() < START_MAX,
                "no engine runs, and dockerd does not start: see {}",
                log.display()
            );
            std::thread::sleep(Duration::from_millis(500));
        }
        Ok(())
    }

    fn check(&self, line: &[&str]) -> anyhow::Result<()> {
        let output = self
            .serve(Command::new(line[0]).args(&line[1..]))
            .output()?;
        ensure!(output.status.success(), "{line:?} fails");
        Ok(())
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        if let Some((mut daemon, directory)) = self.own.take() {
            // SIGTERM, so that it removes its containers' mounts. It may have ended already.
            let _ = Command::new("sh")
                .args(["-c", &format!("kill {}", daemon.id())])
                .output();
            let _ = daemon.wait();
            let _ = fs::remove_dir_all(directory);
        }
    }
}

fn host(directory: &Path) -> String {
    format!("unix://{}/socket", directory.display())
}
