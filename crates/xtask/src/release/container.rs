//! The container image as an archive. Buildah builds it from deploy/Dockerfile and runs it, without a container engine.

use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::Value;

use super::debian::NAMESPACES;
use super::{Job, VERSION, files};
use crate::process::{self, root};
use crate::{image, tools};

const START_MAX: Duration = Duration::from_secs(60);

pub(super) fn prepare() -> anyhow::Result<()> {
    if !Path::new(image::PUBLIC_AUTHORITIES).exists() {
        tools::install(&["ca-certificates"])?;
    }
    let storage = tempfile::tempdir()?;
    process::output(buildah(storage.path(), "from")?.arg("scratch")).map(drop)
}

/// A command of Buildah, with its images in `storage`.
fn buildah(storage: &Path, command: &str) -> anyhow::Result<Command> {
    // Buildah does not start without netavark, although it makes no network here.
    let programs = tools::conda(&["buildah=1", "netavark"])?;
    let mut buildah = Command::new(programs.join("buildah"));
    buildah.env(
        "CONTAINERS_HELPER_BINARY_DIR",
        programs.join("../lib/podman"),
    );
    buildah.env("BUILDAH_ISOLATION", "chroot");
    buildah.arg("--root").arg(storage.join("images"));
    buildah.arg("--runroot").arg(storage.join("run"));
    buildah.args(["--storage-driver=vfs", command]);
    if matches!(command, "build" | "from" | "push") {
        buildah.args(["--quiet", "--signature-policy"]);
        buildah.arg(programs.join("../etc/containers/policy.json"));
    }
    Ok(buildah)
}

pub(super) fn run(job: &Job<'_>) -> anyhow::Result<()> {
    let content = job.scratch.join("context/root");
    image::fill(&content, job.program)?;
    job.contents.write_licenses(&content.join("licenses"))?;
    files::make_public(&content)?;
    let (name, storage) = (format!("triumvir:{VERSION}"), job.scratch.join("built"));
    let mut build = buildah(&storage, "build")?;
    build.args(["--format=docker", "--pull=never", "--tag", &name, "--file"]);
    process::run(
        build
            .arg(root().join("deploy/Dockerfile"))
            .arg(job.scratch.join("context")),
    )?;
    let archive = job.scratch.join("image.tar");
    let mut save = buildah(&storage, "push")?;
    let file = format!("docker-archive:{}:{name}", archive.display());
    process::run(save.args([name, file]))?;
    process::run(Command::new("gzip").arg("--no-name").arg(&archive))?;
    files::copy(archive.with_extension("tar.gz"), job.packed)?;
    match tools::is_root()? {
        true => start(job),
        false => Ok(()),
    }
}

/// Loads the archive into a new storage. A replica and a participant run in containers, and a third one commits.
fn start(job: &Job<'_>) -> anyhow::Result<()> {
    let storage = job.scratch.join("loaded");
    let free = [
        TcpListener::bind("127.0.0.1:0")?,
        TcpListener::bind("127.0.0.1:0")?,
    ];
    let (grpc, http) = (free[0].local_addr()?, free[1].local_addr()?);
    let mut replica = container(
        job,
        &storage,
        &format!("server --replica 1 --initial-cluster 1={grpc} --http-listen {http}"),
    )?;
    let mut participant = container(
        job,
        &storage,
        &format!("participant kv --name stock --replicas {grpc}"),
    )?;
    let mut commit = container(
        job,
        &storage,
        &format!("commit --replicas {grpc} --at stock put:book=1"),
    )?;
    drop(free);
    let mut running = Running(Vec::new());
    running.0.push(replica.spawn()?);
    running.0.push(participant.spawn()?);
    let began = Instant::now();
    // A commit fails until the participant has connected.
    while !commit.status()?.success() {
        for process in &mut running.0 {
            ensure!(process.try_wait()?.is_none(), "a container has ended");
        }
        ensure!(
            began.elapsed() < START_MAX,
            "nothing was committed in {START_MAX:?}"
        );
    }
    Ok(())
}

/// Makes a container. The command runs the image's own entry point there, as the image's own user.
fn container(job: &Job<'_>, storage: &Path, arguments: &str) -> anyhow::Result<Command> {
    let source = format!("docker-archive:{}", job.packed.display());
    // By default, Buildah asks for higher limits than a machine may allow.
    let limits = ["--ulimit=nofile=4096:4096", "--ulimit=nproc=4096:4096"];
    let name = process::output(buildah(storage, "from")?.args(limits).arg(source))?;
    let shown = process::output(buildah(storage, "inspect")?.arg(name.trim()))?;
    let config = &serde_json::from_str::<Value>(&shown)?["Docker"]["config"];
    let has_user = config["User"].as_str().is_some_and(|user| !user.is_empty());
    ensure!(has_user, "the image runs as root");
    let entry = config["Entrypoint"][0]
        .as_str()
        .context("the image has no entry point")?;
    let run = buildah(storage, "run")?;
    let mut unshare = Command::new("unshare");
    unshare
        .args(NAMESPACES)
        .arg(run.get_program())
        .args(run.get_args());
    unshare.envs(
        run.get_envs()
            .filter_map(|(name, value)| Some((name, value?))),
    );
    unshare
        .args([name.trim(), "--", entry])
        .args(arguments.split(' '));
    unshare.stdin(Stdio::null());
    Ok(unshare)
}

/// These processes are killed when this is dropped.
struct Running(Vec<Child>);

impl Drop for Running {
    fn drop(&mut self) {
        for process in &mut self.0 {
            let _ = process.kill().and_then(|()| process.wait());
        }
    }
}
