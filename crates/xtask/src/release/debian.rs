//! The Debian package. Its trial installs it into a minimal Debian in a directory, so its scripts change only that.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};

use super::{Job, VERSION, files, program};
use crate::process::{self, root};
use crate::tools;

/// The files of the package besides the program, its licences and the units for systemd: the source, and its place.
const FILES: [(&str, &str); 6] = [
    (
        "crates/triumvir-cli/src/command/setup/install/template.toml",
        "etc/triumvir/server.toml",
    ),
    ("deploy/server.toml", "usr/share/doc/triumvir/server.toml"),
    ("deploy/participant.toml", "etc/triumvir/participant.toml"),
    ("CHANGELOG.md", "usr/share/doc/triumvir/CHANGELOG.md"),
    ("docs/run/alerts.md", "usr/share/doc/triumvir/alerts.md"),
    (
        "deploy/debian/copyright",
        "usr/share/doc/triumvir/copyright",
    ),
];

/// The release of Debian for the trial.
const SUITE: &str = "bookworm";

/// With these options of `unshare`, the mounts and processes of a command end with it.
pub(super) const NAMESPACES: [&str; 4] = ["--mount", "--pid", "--kill-child", "--mount-proc"];

pub(super) fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

fn system() -> PathBuf {
    root().join(format!("target/debian-{SUITE}.tar"))
}

/// Downloads the minimal Debian, unless it is there.
pub(super) fn prepare() -> anyhow::Result<()> {
    if !tools::is_root()? {
        return Ok(());
    }
    process::run(isolated(Path::new("/")).arg("true"))
        .context("the trial needs its own namespaces")?;
    if !system().exists() {
        tools::require(&[("mmdebstrap", "mmdebstrap")])?;
        let partial = system().with_extension("partial.tar");
        let mut make = Command::new("mmdebstrap");
        make.args([
            "--quiet",
            "--mode=unshare",
            "--variant=essential",
            "--include=adduser",
            SUITE,
        ]);
        process::run(make.arg(&partial))?;
        fs::rename(partial, system())?;
    }
    Ok(())
}

pub(super) fn run(job: &Job<'_>) -> anyhow::Result<()> {
    pack(job)?;
    match tools::is_root()? {
        true => install(job),
        false => Ok(()),
    }
}

fn pack(job: &Job<'_>) -> anyhow::Result<()> {
    let tree = job.scratch.join("package");
    files::copy(job.program, &tree.join("usr/bin/triumvir"))?;
    for (source, place) in FILES {
        files::copy(source, &tree.join(place))?;
    }
    job.contents
        .write_licenses(&tree.join("usr/share/doc/triumvir"))?;
    files::copy_sources("deploy/systemd", &tree.join("lib/systemd/system"))?;
    // For the certificates.
    fs::create_dir_all(tree.join("etc/triumvir/tls"))?;
    for file in ["conffiles", "postinst", "prerm", "postrm"] {
        files::copy(
            format!("deploy/debian/{file}"),
            &tree.join("DEBIAN").join(file),
        )?;
    }
    let fields = files::read("deploy/debian/control")?.replace("VERSION", VERSION);
    fs::write(
        tree.join("DEBIAN/control"),
        fields.replace("ARCHITECTURE", architecture()),
    )?;
    files::make_public(&tree)?;
    let mut build = Command::new("dpkg-deb");
    process::run(
        build
            .args(["--root-owner-group", "--build"])
            .arg(&tree)
            .arg(job.packed),
    )
}

/// Installs the package, commits as its user, and purges it.
fn install(job: &Job<'_>) -> anyhow::Result<()> {
    let debian = job.scratch.join("debian");
    fs::create_dir(&debian)?;
    process::run(
        Command::new("tar")
            .arg("-xf")
            .arg(system())
            .arg("-C")
            .arg(&debian),
    )?;
    fs::copy(job.packed, debian.join("package.deb"))?;
    process::run(isolated(&debian).args(["dpkg", "--install", "/package.deb"]))?;
    let triumvir = || {
        let mut command = isolated(&debian);
        command.args([
            "setpriv",
            "--reuid=triumvir",
            "--regid=triumvir",
            "--clear-groups",
            "triumvir",
        ]);
        command
    };
    process::output(triumvir().args([
        "server",
        "--dump-config",
        "--config",
        "/etc/triumvir/server.toml",
    ]))?;
    program::commit(&mut triumvir())?;
    process::run(isolated(&debian).args(["dpkg", "--purge", "triumvir"]))?;
    for left in ["usr/bin/triumvir", "etc/triumvir"] {
        ensure!(!debian.join(left).exists(), "purging has left /{left}");
    }
    Ok(())
}

/// Runs a command with `directory` as its root.
fn isolated(directory: &Path) -> Command {
    let mut unshare = Command::new("unshare");
    unshare
        .env_clear()
        .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    unshare.args(NAMESPACES).args(["--wd=/tmp", "--root"]);
    unshare.arg(directory);
    unshare
}
