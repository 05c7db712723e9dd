//! Packs a release: an archive for every Linux distribution, a Debian package, and the packages for Python, Go and Node.js.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};

use crate::dist::Build;
use crate::process::{self, project_files, root};
use crate::{site, tools};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The cargo profile of the program. `release` and `dev` are built faster and run slower.
    #[arg(long, default_value = "dist")]
    profile: String,
}

/// The archive has these directories whole. It also has the program, the site, and each file to which the manual links.
const ARCHIVE: [&str; 2] = ["docs", "deploy"];

/// The files of the Debian package besides the units for systemd: the source, and the directory to install it in.
const PACKAGE: [(&str, &str); 5] = [
    ("deploy/server.toml", "etc/triumvir"),
    ("deploy/participant.toml", "etc/triumvir"),
    ("CHANGELOG.md", "usr/share/doc/triumvir"),
    ("docs/run/alerts.md", "usr/share/doc/triumvir"),
    ("LICENSE", "usr/share/doc/triumvir"),
];

/// Builds the files and prints their paths.
pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let version = env!("CARGO_PKG_VERSION");
    let changes = fs::read_to_string(root().join("CHANGELOG.md"))?;
    ensure!(
        changes.contains(&format!("\n## {version} ")),
        "CHANGELOG.md has no section about {version}"
    );
    let build = Build::of(&args.profile)?;
    let program = build.run()?;
    let packed = fs::read(&program)?;
    let folder = root().join("target/packages");
    if folder.exists() {
        fs::remove_dir_all(&folder)?;
    }
    println!("{}", archive(&folder, &program, version)?.display());
    println!("{}", package(&folder, &program, version)?.display());
    let wheel = wheel(&folder, &build)?;
    try_wheel(&wheel, &packed)?;
    println!("{}", wheel.display());
    crate::node::build()?;
    ["go", "node"]
        .iter()
        .try_for_each(|client| pack_client(client, &folder, &program))
}

/// Runs the script of a package in `clients/`. It packs the package, installs it outside the checkout, and commits there.
fn pack_client(client: &str, folder: &Path, program: &Path) -> anyhow::Result<()> {
    let programs = program.parent().context("a program has a directory")?;
    let mut pack = process::command(root().join("clients").join(client).join("release.sh"));
    process::run(
        pack.arg(folder)
            .env("PATH", process::before_path(programs.into())?),
    )
}

/// Packs the client for Python, and the program. Cargo finds that it has built the program already.
fn wheel(folder: &Path, program: &Build) -> anyhow::Result<PathBuf> {
    let mut build = process::command(tools::python()?.join("maturin"));
    build
        .args(["build", "--strip", "false", "--out"])
        .arg(folder);
    program.configure(&mut build);
    process::run(build.current_dir(root().join("clients/python")))?;
    let files = fs::read_dir(folder)?.collect::<Result<Vec<_>, _>>()?;
    let mut files = files.into_iter().map(|file| file.path());
    let wheel = files.find(|path| path.extension().is_some_and(|end| end == "whl"));
    wheel.context("maturin has built no wheel")
}

/// Installs the package into a new environment, and commits there with its fixture for pytest and its own program.
fn try_wheel(wheel: &Path, program: &[u8]) -> anyhow::Result<()> {
    let environment = root().join("target/wheel");
    let mut create = Command::new(tools::python()?.join("python"));
    process::run(create.args(["-m", "venv", "--clear"]).arg(&environment))?;
    let programs = environment.join("bin");
    let mut install = Command::new(programs.join("pip"));
    process::run(install.args(["install", "--quiet", "pytest"]).arg(wheel))?;
    ensure!(
        fs::read(programs.join("triumvir"))? == program,
        "the wheel has another build of the program than the archive"
    );
    let test = "test_installed.py";
    let source = root().join("clients/python/tests/installed.py");
    fs::copy(source, environment.join(test))?;
    let mut pytest = Command::new(programs.join("pytest"));
    pytest.env_clear().env("PATH", "/usr/bin:/bin");
    pytest.args(["--quiet", "--durations=1", test]);
    process::run(pytest.current_dir(environment))
}

/// Packs the archive with an empty file as its program. Checks the links of the site that comes out of it.
pub(crate) fn check_archive() -> anyhow::Result<()> {
    let (packed, unpacked) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let program = tempfile::NamedTempFile::new()?;
    let archive = archive(packed.path(), program.path(), env!("CARGO_PKG_VERSION"))?;
    let mut tar = Command::new("tar");
    tar.args(["--strip-components=1", "-xzf"]).arg(archive);
    process::run(tar.arg("-C").arg(unpacked.path()))?;
    site::dead_links::check(&unpacked.path().join("manual"))
}

fn archive(folder: &Path, program: &Path, version: &str) -> anyhow::Result<PathBuf> {
    let name = format!("triumvir-{version}-{}-linux", std::env::consts::ARCH);
    let content = folder.join(&name);
    fs::create_dir_all(&content)?;
    fs::copy(program, content.join("triumvir"))?;
    let mut files = project_files()?;
    files.retain(|path| ARCHIVE.iter().any(|directory| path.starts_with(directory)));
    for path in files.into_iter().chain(site::manual()?) {
        let copy = content.join(&path);
        fs::create_dir_all(copy.parent().context("a file has a directory")?)?;
        fs::copy(root().join(path), copy)?;
    }
    let mut copy = Command::new("cp");
    process::run(
        copy.arg("-R")
            .arg(site::build()?)
            .arg(content.join("manual")),
    )?;
    let archive = folder.join(format!("{name}.tar.gz"));
    let mut tar = Command::new("tar");
    tar.args(["--owner=0", "--group=0", "-czf"]).arg(&archive);
    process::run(tar.arg("-C").arg(folder).arg(&name))?;
    Ok(archive)
}

fn package(folder: &Path, program: &Path, version: &str) -> anyhow::Result<PathBuf> {
    let architecture = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    let tree = folder.join("package");
    let (binaries, control) = (tree.join("usr/bin"), tree.join("DEBIAN"));
    fs::create_dir_all(&binaries)?;
    fs::create_dir_all(&control)?;
    // For the certificates.
    fs::create_dir_all(tree.join("etc/triumvir/tls"))?;
    fs::copy(program, binaries.join("triumvir"))?;
    let mut files = PACKAGE
        .map(|(source, place)| (root().join(source), place))
        .to_vec();
    for unit in fs::read_dir(root().join("deploy/systemd"))? {
        files.push((unit?.path(), "lib/systemd/system"));
    }
    for (source, place) in files {
        let place = tree.join(place);
        fs::create_dir_all(&place)?;
        fs::copy(
            &source,
            place.join(source.file_name().context("no file name")?),
        )?;
    }
    for file in ["conffiles", "postinst", "prerm", "postrm"] {
        fs::copy(root().join("deploy/debian").join(file), control.join(file))?;
    }
    let fields = fs::read_to_string(root().join("deploy/debian/control"))?;
    let fields = fields
        .replace("VERSION", version)
        .replace("ARCHITECTURE", architecture);
    fs::write(control.join("control"), fields)?;
    let package = folder.join(format!("triumvir_{version}_{architecture}.deb"));
    let mut build = Command::new("dpkg-deb");
    build
        .args(["--root-owner-group", "--build"])
        .arg(&tree)
        .arg(&package);
    process::run(&mut build)
        .context("dpkg-deb builds the package (Debian: apt-get install dpkg)")?;
    Ok(package)
}
