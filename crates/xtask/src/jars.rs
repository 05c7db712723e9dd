//! Fetches the servers that run on Java. `tests/brokers/jars/NAME.xml` is a project of Maven, and `target/jars/NAME` gets its
//! dependencies.

use std::process::Command;

use anyhow::Context as _;

use crate::process::{self, root};

/// Those that the tests need.
const USUAL: [&str; 5] = ["kafka", "kafka-3", "artemis", "classic", "keycloak"];

/// Maven's plugin that fetches jars.
const PLUGIN: &str = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0";

pub(crate) fn fetch_all() -> anyhow::Result<()> {
    USUAL.into_iter().try_for_each(fetch)
}

/// Does nothing if the project has not changed since the last time.
pub(crate) fn fetch(name: &str) -> anyhow::Result<()> {
    let project = root().join(format!("tests/brokers/jars/{name}.xml"));
    let directory = root().join("target/jars").join(name);
    let wanted = std::fs::read_to_string(&project)?;
    let fetched = directory.join("pom.xml");
    if std::fs::read_to_string(&fetched).is_ok_and(|fetched| fetched == wanted) {
        return Ok(());
    }
    if directory.exists() {
        std::fs::remove_dir_all(&directory)?;
    }
    let mut maven = Command::new("mvn");
    maven
        .args(["--batch-mode", "--quiet", "--file"])
        .arg(project);
    maven.arg(format!("{PLUGIN}:copy-dependencies"));
    maven.arg(format!("-DoutputDirectory={}", directory.display()));
    process::run(&mut maven).with_context(|| format!("fetch {name} from Maven Central"))?;
    Ok(std::fs::write(fetched, wanted)?)
}
