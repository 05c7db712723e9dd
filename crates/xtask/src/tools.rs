//! Installs the tools that the tests need in addition to Rust: the servers of databases and message brokers,
//! promtool, kubectl, a browser, and the languages of the examples with their packages. If a tool cannot be installed, the
//! error names it.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, bail, ensure};

use crate::jars;
use crate::process::{self, root};

/// The Python packages and their versions.
pub(crate) const REQUIREMENTS: &str = "tests/requirements.txt";

/// Programs, and the Debian packages that contain them. The packages of MariaDB contain no service of the
/// machine.
const PROGRAMS: [(&str, &str); 16] = [
    ("chromium", "chromium"),
    ("mariadb-install-db", "mariadb-server-core"),
    ("mariadb", "mariadb-client-core"),
    ("mariadb-dump", "mariadb-client"),
    ("nats-server", "nats-server"),
    ("redis-server", "redis-server"),
    ("promtool", "prometheus"),
    ("kubectl", "kubernetes-client"),
    ("node", "nodejs"),
    ("npm", "npm"),
    ("javac", "default-jdk-headless"),
    ("mvn", "maven"),
    ("make", "make"),
    ("g++", "g++"),
    ("pkg-config", "pkg-config"),
    ("go", "golang-go"),
];

/// Libraries for Kafka's client, MariaDB, Java and Go, and programs outside of the path, with the Debian packages that contain them.
const FILES: [(&str, &str); 9] = [
    ("/usr/include/openssl/ssl.h", "libssl-dev"),
    ("/usr/sbin/pgbouncer", "pgbouncer"),
    ("/usr/sbin/pgpool", "pgpool2"),
    ("/usr/lib/galera/libgalera_smm.so", "galera-4"),
    ("/usr/lib/rabbitmq/bin/rabbitmq-server", "rabbitmq-server"),
    ("java/postgresql.jar", "libpostgresql-jdbc-java"),
    ("java/spring3-jdbc.jar", "libspring-jdbc-java"),
    ("java/jackson-databind.jar", "libjackson2-databind-java"),
    ("gocode/src/github.com/lib/pq", "golang-github-lib-pq-dev"),
];

/// The Debian packages with the PostgreSQL driver for Node.js.
const NODE_PACKAGES: [&str; 2] = ["node-pg", "node-split2"];

/// The Python packages that the first tier needs. All have wheels.
const FIRST_REQUIREMENTS: [&str; 3] = ["psycopg[", "PyMySQL=", "pytest="];

/// Installs what the first tier lacks.
pub(crate) fn prepare_first() -> anyhow::Result<()> {
    postgres()?;
    let all = std::fs::read_to_string(root().join(REQUIREMENTS))?;
    let is_needed = |line: &&str| FIRST_REQUIREMENTS.iter().any(|name| line.starts_with(name));
    python_with(&all.lines().filter(is_needed).collect::<Vec<_>>()).map(drop)
}

/// Installs the missing tools.
pub(crate) fn prepare() -> anyhow::Result<()> {
    let runs = |program: &str| Command::new(program).arg("--help").output().is_ok();
    let programs = PROGRAMS.iter().filter(|(program, _)| !runs(program));
    let shared = Path::new("/usr/share");
    // An absolute path replaces the shared folder.
    let files = FILES.iter().filter(|(path, _)| !shared.join(path).exists());
    let missing: Vec<_> = programs.chain(files).map(|(_, name)| *name).collect();
    postgres()?;
    if !missing.is_empty() {
        install(&missing)?;
    }
    node()?;
    // The package with MariaDB's plugins would install a service.
    extract("mariadb", "usr/lib/mysql/plugin", &["mariadb-server"])?;
    conda(&["valkey-server"])?;
    helm()?;
    jars::fetch_all()?;
    python()?;
    crate::go::build()?;
    crate::node::build()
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

/// Installs those of these programs that are missing. Each comes with the name of its Debian package.
pub(crate) fn require(programs: &[(&str, &str)]) -> anyhow::Result<()> {
    let lacks = |program: &str| Command::new(program).arg("--help").output().is_err();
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
