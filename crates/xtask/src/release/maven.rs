//! The jars, in one archive with the layout that the portal of Maven Central takes. Only the owner's signatures are missing.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};

use super::{Job, VERSION, files};
use crate::process::{self, root};

const GROUP: &str = "dev/triumvir";
const PARENT: &str = "triumvir-parent";
const JARS: [&str; 5] = [
    "triumvir-junit",
    "triumvir-quarkus",
    "triumvir-quarkus-deployment",
    "triumvir-spring-boot-starter",
    "triumvir-xa",
];

/// Applications whose tests commit. Together they use all jars.
const APPLICATIONS: [&str; 2] = ["docs/examples/java/spring-boot", "clients/java/installed"];

const DEPLOY: &str = "org.apache.maven.plugins:maven-deploy-plugin:3.2.0:deploy";

pub(super) fn prepare() -> anyhow::Result<()> {
    crate::languages::JAVA.require()?;
    crate::languages::MAVEN.require()?;
    process::run(maven(&root().join("clients/java")).args(["-DskipTests", "-Pquarkus", "validate"]))
}

/// The local repository. The user's own can have jars of the project that were installed by hand.
fn repository() -> PathBuf {
    root().join("target/maven")
}

fn maven(project: &Path) -> Command {
    let mut maven = Command::new("mvn");
    maven.args(["--batch-mode", "--quiet"]).current_dir(project);
    maven.arg(format!("-Dmaven.repo.local={}", repository().display()));
    maven
}

/// Maven for the modules that are shipped, in a copy of their sources in `scratch`, which has nothing stale.
pub(super) fn in_copy(scratch: &Path) -> anyhow::Result<Command> {
    let copy = scratch.join("sources");
    files::copy_sources("clients/java", &copy)?;
    for jar in JARS {
        files::copy(
            "LICENSE",
            &copy.join(jar).join("src/main/resources/META-INF/LICENSE"),
        )?;
    }
    files::remove(&repository().join(GROUP))?;
    let mut maven = maven(&copy);
    maven.args(["-DskipTests", "-Pquarkus"]);
    Ok(maven)
}

pub(super) fn run(job: &Job<'_>) -> anyhow::Result<()> {
    let bundle = job.scratch.join("bundle");
    let mut build = in_copy(job.scratch)?;
    build.arg(format!(
        "-DaltDeploymentRepository=bundle::file://{}",
        bundle.display()
    ));
    process::run(build.args(["package", DEPLOY]))?;
    let mut found = files::below(&bundle)?;
    found.retain(|file| !file.to_string_lossy().contains("/maven-metadata.xml"));
    let wanted = layout();
    let is_wanted = |file: &&PathBuf| wanted.iter().any(|name| **file == bundle.join(name));
    let other = found.iter().find(|file| !is_wanted(file));
    ensure!(other.is_none(), "{} does not list {other:?}", file!());
    let missing = wanted.iter().find(|name| !bundle.join(name).exists());
    ensure!(missing.is_none(), "Maven has not built {missing:?}");
    let mut zip = Command::new("zip");
    zip.args(["--quiet", "-X"]).arg(job.packed).args(wanted);
    process::output(zip.current_dir(&bundle))?;
    install(job)
}

/// The files that the portal requires, besides the signatures.
fn layout() -> Vec<String> {
    let file = |name: &str, end: &str| format!("{GROUP}/{name}/{VERSION}/{name}-{VERSION}{end}");
    let ends = [".pom", ".jar", "-sources.jar", "-javadoc.jar"];
    let all = JARS.iter().flat_map(|jar| ends.map(|end| file(jar, end)));
    let all = all.chain([file(PARENT, ".pom")]);
    all.flat_map(|file| ["", ".md5", ".sha1"].map(|sum| format!("{file}{sum}")))
        .collect()
}

/// Runs the applications' tests with a local repository whose only files of the project are the packed ones.
fn install(job: &Job<'_>) -> anyhow::Result<()> {
    files::remove(&repository().join(GROUP))?;
    files::unpack(job.packed, &repository())?;
    for (number, application) in APPLICATIONS.iter().enumerate() {
        let project = job.scratch.join(format!("application-{number}"));
        files::copy_sources(application, &project)?;
        let mut test = maven(&project);
        test.args([
            "-DfailIfNoTests",
            "-Dmaven.test.redirectTestOutputToFile",
            "verify",
        ]);
        process::run(test.env("TRIUMVIR_BIN", job.program)).context(*application)?;
    }
    let count = files::below(&repository().join(GROUP))?.len();
    ensure!(
        count == layout().len(),
        "Maven has looked for files of {GROUP} elsewhere"
    );
    Ok(fs::remove_dir_all(repository().join(GROUP))?)
}
