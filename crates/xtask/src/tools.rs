//! Installs the tools that the tests need in addition to Rust: the servers of databases and message brokers,
//! promtool, a browser, and the libraries of the examples. If a tool cannot be installed, the
//! error names it.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, bail, ensure};

use crate::jars;
use crate::languages::{GO, JAVA, Language, MAVEN, NODE, PYTHON};
use crate::process::{self, root};

/// The Python packages and their versions.
pub(crate) const REQUIREMENTS: &str = "tests/requirements.txt";

/// What the build of Kafka's client needs, and the Debian packages that contain it.
const FOR_BUILD: [(&str, &str); 4] = [
    ("make", "make"),
    ("g++", "g++"),
    ("pkg-config", "pkg-config"),
    ("/usr/include/openssl/ssl.h", "libssl-dev"),
];

/// The same for the gate. The packages of MariaDB contain no service of the machine.
const FOR_GATE: [(&str, &str); 6] = [
    ("mariadb-install-db", "mariadb-server-core"),
    ("mariadb", "mariadb-client-core"),
    ("mariadb-dump", "mariadb-client"),
    ("nats-server", "nats-server"),
    ("/usr/lib/rabbitmq/bin/rabbitmq-server", "rabbitmq-server"),
    PROTOC,
];

/// The gRPC service among the examples for Go is generated with it.
pub(crate) const PROTOC: (&str, &str) = ("protoc", "protobuf-compiler");

/// The same for the other lanes.
const FOR_OTHERS: [(&str, &str); 10] = [
    ("/bin/ip", "iproute2"),
    ("chromium", "chromium"),
    ("redis-server", "redis-server"),
    ("promtool", "prometheus"),
    ("/usr/sbin/pgbouncer", "pgbouncer"),
    ("/usr/sbin/pgpool", "pgpool2"),
    ("/usr/lib/galera/libgalera_smm.so", "galera-4"),
    ("/usr/share/java/postgresql.jar", "libpostgresql-jdbc-java"),
    ("/usr/share/java/spring3-jdbc.jar", "libspring-jdbc-java"),
    (
        "/usr/share/gocode/src/github.com/lib/pq",
        "golang-github-lib-pq-dev",
    ),
];

/// The Debian packages with the PostgreSQL driver for Node.js.
const NODE_PACKAGES: [&str; 2] = ["node-pg", "node-split2"];

/// The Python packages that the first lane needs. All have wheels.
const FIRST_REQUIREMENTS: [&str; 3] = ["psycopg[", "PyMySQL=", "pytest="];

/// Installs what the first lane lacks.
pub(crate) fn prepare_first() -> anyhow::Result<()> {
    postgres()?;
    let all = std::fs::read_to_string(root().join(REQUIREMENTS))?;
    let is_needed = |line: &&str| FIRST_REQUIREMENTS.iter().any(|name| line.starts_with(name));
    python_with(&all.lines().filter(is_needed).collect::<Vec<_>>()).map(drop)
}

/// Installs what the build of all tests lacks.
pub(crate) fn prepare_build() -> anyhow::Result<()> {
    require(&FOR_BUILD)
}

/// Installs what the gate lacks, and compiles the packages for Go and Node.js.
pub(crate) fn prepare_gate() -> anyhow::Result<()> {
    [GO, NODE, JAVA, MAVEN]
        .iter()
        .try_for_each(Language::require)?;
    prepare_build()?;
    postgres()?;
    require(&FOR_GATE)?;
    python()?;
    crate::go::build()?;
    crate::node::build()
}

/// Installs what any test lacks.
pub(crate) fn prepare() -> anyhow::Result<()> {
    prepare_gate()?;
    require(&FOR_OTHERS)?;
    node()?;
    // The package with MariaDB's plugins would install a service.
    extract("mariadb", "usr/lib/mysql/plugin", &["mariadb-server"])?;
    conda(&["valkey-server"])?;
    helm()?;
    jars::fetch_all()
}

/// Installs Helm, unless it is there. Returns the program's path.
pub(crate) fn helm() -> anyhow::Result<PathBuf> {
    Ok(conda(&["kubernetes-helm"])?.join("helm"))
}

/// Finds a subcommand of cargo, such as `cargo-nextest`, or installs it in target/. Returns its path.
pub(crate) fn cargo_tool(name: &str) -> anyhow::Result<PathBuf> {
    if Command::new(name).arg("--version").output().is_ok() {
        return Ok(name.into());
    }
    let tools = root().join("target/tools");
    let built = tools.join("bin").join(name);
    if !built.exists() {
        match conda(&[name]) {
            Ok(programs) => return Ok(programs.join(name)),
            Err(error) => eprintln!("{error:#}\nbuilding {name} instead, once"),
        }
        let mut install = process::cargo_command();
        install.args(["install", name, "--locked", "--debug", "--root"]);
        process::run(install.arg(tools)).with_context(|| format!("install {name}"))?;
    }
    Ok(built)
}

/// Installs packages of conda-forge in target/, unless they are there. Returns the directory with their programs.
pub(crate) fn conda(packages: &[&str]) -> anyhow::Result<PathBuf> {
    let folder = root()
        .join("target/conda")
        .join(packages[0].replace('=', "-"));
    // Only a complete installation has this file.
    let complete = folder.join("complete");
    if !complete.exists() {
        let mut install = Command::new("micromamba");
        install.args(["create", "--yes", "--quiet", "--override-channels"]);
        install.args(["--channel", "conda-forge"]).args(packages);
        process::run(install.arg("--prefix").arg(&folder))
            .context("this needs micromamba and conda-forge")?;
        std::fs::write(complete, "")?;
    }
    Ok(folder.join("bin"))
}

fn postgres() -> anyhow::Result<()> {
    if !has_postgres() {
        install(&["postgresql"])?;
    }
    ensure!(
        has_postgres(),
        "postgresql is installed, but its server was not found"
    );
    Ok(())
}

/// Whether PostgreSQL is installed where the tests look for it.
pub(crate) fn has_postgres() -> bool {
    let debian = std::fs::read_dir("/usr/lib/postgresql")
        .into_iter()
        .flatten();
    let debian = debian.flatten().map(|version| version.path().join("bin"));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let path: Vec<PathBuf> = std::env::split_paths(&path).collect();
    let mut folders = debian.chain(path);
    folders.any(|folder| folder.join("initdb").exists() && folder.join("postgres").exists())
}

/// Installs all required Python packages. Returns the directory of their programs.
pub(crate) fn python() -> anyhow::Result<PathBuf> {
    // mysqlclient has no wheel for Linux.
    let runs = |program, arg| {
        Command::new(program)
            .arg(arg)
            .output()
            .is_ok_and(|ran| ran.status.success())
    };
    if !(runs("pkg-config", "libmariadb") || runs("pkg-config", "mysqlclient"))
        || !runs("python3-config", "--includes")
    {
        install(&["libmariadb-dev", "pkg-config", "python3-dev"])?;
    }
    let all = std::fs::read_to_string(root().join(REQUIREMENTS))?;
    python_with(&all.lines().collect::<Vec<_>>())
}

/// Installs packages in a virtual environment in target/, unless they are there. Returns the directory of its programs.
fn python_with(wanted: &[&str]) -> anyhow::Result<PathBuf> {
    python_in("python", wanted)
}

/// The same for the environment `name`.
pub(crate) fn python_in(name: &str, wanted: &[&str]) -> anyhow::Result<PathBuf> {
    let folder = root().join("target").join(name);
    let programs = folder.join("bin");
    let list = folder.join("requirements.txt");
    let installed = std::fs::read_to_string(&list).unwrap_or_default();
    if wanted
        .iter()
        .all(|one| installed.lines().any(|line| line == *one))
    {
        return Ok(programs);
    }
    PYTHON.require()?;
    if !make_environment(&folder) {
        install(&["python3-venv"])?;
        ensure!(make_environment(&folder), "python3 -m venv fails");
    }
    let mut pip = Command::new(programs.join("python"));
    pip.args([
        "-m",
        "pip",
        "install",
        "--quiet",
        "--disable-pip-version-check",
    ]);
    process::run(pip.args(wanted))?;
    std::fs::write(list, wanted.join("\n"))?;
    Ok(programs)
}

fn make_environment(folder: &Path) -> bool {
    let mut venv = Command::new("python3");
    venv.args(["-m", "venv"]).arg(folder);
    matches!(venv.status(), Ok(status) if status.success())
}

/// Extracts the packages for Node.js into target/. Debian's packages cannot be installed beside a Node.js from
/// another source.
fn node() -> anyhow::Result<()> {
    extract("node", "usr/share/nodejs/pg", &NODE_PACKAGES)
}

/// Extracts Debian packages into the directory `name` in target/, unless that has the path `inside`.
fn extract(name: &str, inside: &str, names: &[&str]) -> anyhow::Result<()> {
    let folder = root().join("target").join(name);
    if folder.join(inside).exists() {
        return Ok(());
    }
    std::fs::create_dir_all(&folder)?;
    let packages = names.join(" ");
    let advice = format!("the tests need these packages: apt-get download {packages}");
    if is_root()? {
        process::run(Command::new("apt-get").arg("update")).context(advice.clone())?;
    }
    let mut download = Command::new("apt-get");
    download.current_dir(&folder).arg("download");
    process::run(download.args(names)).context(advice)?;
    for entry in std::fs::read_dir(&folder)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "deb") {
            let mut extract = Command::new("dpkg-deb");
            process::run(extract.arg("--extract").arg(path).arg(&folder))?;
        }
    }
    Ok(())
}

/// Installs those of these programs or absolute paths that are missing. Each comes with the name of its Debian package.
pub(crate) fn require(programs: &[(&str, &str)]) -> anyhow::Result<()> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    // An absolute path replaces the directory.
    let lacks = |name: &str| !std::env::split_paths(&path).any(|it| it.join(name).exists());
    let missing = programs.iter().filter(|(program, _)| lacks(program));
    let missing: Vec<_> = missing.map(|(_, package)| *package).collect();
    match missing.is_empty() {
        true => Ok(()),
        false => install(&missing),
    }
}

pub(crate) fn install(packages: &[&str]) -> anyhow::Result<()> {
    let packages = packages.join(" ");
    let advice = format!("this needs these packages: apt-get install {packages}");
    if !is_root()? || !Path::new("/usr/bin/apt-get").exists() {
        bail!(advice);
    }
    eprintln!("installing {packages}");
    process::run(Command::new("apt-get").arg("update")).context(advice.clone())?;
    let mut apt = Command::new("apt-get");
    apt.env("DEBIAN_FRONTEND", "noninteractive");
    apt.args(["install", "--yes", "--no-install-recommends"]);
    process::run(apt.args(packages.split(' '))).context(advice)
}

pub(crate) fn is_root() -> anyhow::Result<bool> {
    let id = Command::new("id").arg("-u").output();
    Ok(id.context("cannot start id")?.stdout.starts_with(b"0\n"))
}
