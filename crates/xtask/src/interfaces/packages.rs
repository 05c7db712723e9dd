//! Compares the client packages. `earlier` is the root of the earlier revision, and each tool prints every break.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};

use super::{directory, empty, once};
use crate::process::{self, root, run};
use crate::{jars, node};

const GRIFFE: &str = "2.5.0";
const APIDIFF: &str = "v0.0.0-20261211212107-2c960c75c82f";
const JAPICMP: &str = "0.23.1";

/// The released modules of `clients/java`.
pub(super) const JARS: [&str; 4] = [
    "triumvir-quarkus",
    "triumvir-junit",
    "triumvir-xa",
    "triumvir-spring-boot-starter",
];

pub(super) fn python(earlier: &Path) -> anyhow::Result<()> {
    let environment = directory().join(format!("griffe-{GRIFFE}"));
    once(&environment, |partial| {
        let mut venv = process::command("python3");
        run(venv.args(["-m", "venv"]).arg(partial))?;
        let mut pip = process::command(partial.join("bin/python"));
        pip.args(["-m", "pip", "--disable-pip-version-check", "install"]);
        run(pip.args(["--quiet", &format!("griffe=={GRIFFE}")]))
    })?;
    let mut compare = process::command(environment.join("bin/python"));
    compare.args(["-B", "clients/python/tests/breaks.py"]);
    run(compare.args([earlier, &root()].map(|root| root.join("clients/python/src"))))
}

fn apidiff() -> anyhow::Result<Command> {
    let tools = directory().join(format!("apidiff-{APIDIFF}"));
    once(&tools, |partial| {
        let mut install = process::command("go");
        install.env("GOBIN", partial).arg("install");
        run(install.arg(format!("golang.org/x/exp/cmd/apidiff@{APIDIFF}")))
    })?;
    Ok(process::command(tools.join("apidiff")))
}

pub(super) fn go(earlier: &Path) -> anyhow::Result<()> {
    let list = directory().join("earlier.api");
    list_go(earlier, &list)?;
    compare_go(&list)
}

/// Writes the interface of the checkout `source` to `list`, without the paths of this machine.
pub(super) fn list_go(source: &Path, list: &Path) -> anyhow::Result<()> {
    write_go(source, list, "-trimpath")
}

fn write_go(source: &Path, list: &Path, flags: &str) -> anyhow::Result<()> {
    let mut write = apidiff()?;
    write
        .env("GOFLAGS", flags)
        .current_dir(source.join("clients/go"));
    run(write
        .args(["-m", "-w"])
        .arg(list)
        .arg("triumvir.dev/triumvir"))
}

pub(super) fn compare_go(list: &Path) -> anyhow::Result<()> {
    let today = directory().join("today.api");
    // The tests have compiled the drivers with this flag.
    write_go(&root(), &today, "-race")?;
    let compared = apidiff()?
        .args(["-m", "-incompatible"])
        .args([list, &today])
        .output()?;
    ensure!(compared.status.success(), "apidiff: {compared:?}");
    // Its status does not show a break.
    let breaks = String::from_utf8(compared.stdout)?;
    ensure!(breaks.is_empty(), "incompatible changes:\n{breaks}");
    Ok(())
}

pub(super) fn node(earlier: &Path) -> anyhow::Result<()> {
    compare_node(&declare_node(earlier)?)
}

/// Returns a package that has only the declarations of the checkout `source`.
pub(super) fn declare_node(source: &Path) -> anyhow::Result<PathBuf> {
    node::build()?;
    let [package, today] = [source, &root()].map(|root| root.join("clients/node"));
    let declared = directory().join("node");
    empty(&declared)?;
    fs::copy(package.join("package.json"), declared.join("package.json"))?;
    // Each revision gets today's compiler, and today's types of Node.js.
    let mut declare = process::command(today.join("node_modules/.bin/tsc"));
    declare.args(["--rootDir", "src"]);
    declare.args(["--emitDeclarationOnly", "--noCheck", "--typeRoots"]);
    declare.arg(today.join("node_modules/@types"));
    run(declare
        .arg("--outDir")
        .arg(declared.join("dist"))
        .current_dir(&package))?;
    Ok(declared)
}

pub(super) fn compare_node(package: &Path) -> anyhow::Result<()> {
    node::build()?;
    let mut compare = process::command("node");
    compare.current_dir(root().join("clients/node"));
    run(compare.arg("test/breaks.mjs").arg(package))
}

/// The internal packages, and the released types inside classes that are not public. No program can name those types.
const NO_JAVA_API: [&str; 7] = [
    "dev.triumvir.junit.internal",
    "dev.triumvir.spring.internal",
    "dev.triumvir.xa.internal",
    "dev.triumvir.spring.AgroalBridge$Next",
    "dev.triumvir.spring.DataSourcePool$Handle",
    "dev.triumvir.spring.Guard$Mark",
    "dev.triumvir.spring.JmsPool$Enlisted",
];

pub(super) fn java(earlier: &Path) -> anyhow::Result<()> {
    let tools = directory().join(format!("japicmp-{JAPICMP}"));
    once(&tools, |partial| {
        let artifact = format!("com.github.siom79.japicmp:japicmp:{JAPICMP}");
        let mut fetch = process::command("mvn");
        fetch.args(["--batch-mode", "--quiet", &format!("{}:copy", jars::PLUGIN)]);
        fetch.arg(format!("-Dartifact={artifact}:jar:jar-with-dependencies"));
        run(fetch.arg(format!("-DoutputDirectory={}", partial.display())))
    })?;
    // A copy, because the usual build would not lint the classes that this one has left.
    let today = directory().join("java");
    empty(&today)?;
    for file in process::project_files()? {
        if let Ok(inside) = file.strip_prefix("clients/java") {
            let copy = today.join(inside);
            fs::create_dir_all(copy.parent().context("a file has a directory")?)?;
            fs::copy(root().join(&file), copy)?;
        }
    }
    let mut compare = process::command("java");
    compare
        .arg("-jar")
        .arg(tools.join(format!("japicmp-{JAPICMP}-jar-with-dependencies.jar")))
        .arg("--old")
        .arg(build_jars(&earlier.join("clients/java"))?)
        .arg("--new")
        .arg(build_jars(&today)?)
        .args(["--exclude", &NO_JAVA_API.join(";")])
        .args(["--only-incompatible", "--ignore-missing-classes"])
        .arg("--error-on-binary-incompatibility")
        .arg("--error-on-source-incompatibility");
    run(&mut compare)
}

/// Returns the paths of those [`JARS`] that `project` has, between semicolons.
fn build_jars(project: &Path) -> anyhow::Result<OsString> {
    let mut modules = JARS.to_vec();
    modules.retain(|module| project.join(module).exists());
    let mut maven = process::command("mvn");
    maven.args(["--batch-mode", "--quiet", "-Dquick", "-Dmaven.test.skip"]);
    maven.args(["--also-make", "--projects", &modules.join(","), "package"]);
    run(maven.current_dir(project))?;
    let mut jars = Vec::new();
    for module in modules {
        let mut built = fs::read_dir(project.join(module).join("target"))?.flatten();
        let jar = built.find(|file| file.path().extension().is_some_and(|end| end == "jar"));
        let jar = jar.with_context(|| format!("{module} has no jar"))?;
        jars.push(jar.path().into_os_string());
    }
    Ok(jars.join(";".as_ref()))
}
