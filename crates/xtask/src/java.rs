//! Builds, checks and tests the packages for Java. Their tests start their own servers.

use std::process::Command;

use crate::process::{self, root};

const PROJECT: &str = "clients/java";

/// The build with the compiler's lints and Error Prone, and the tests without the tag `long`.
pub(crate) fn verify() -> Command {
    maven("verify")
}

/// Only compiles, with the same lints, and builds the Javadoc.
pub(crate) fn check() -> anyhow::Result<()> {
    // `skipTests` would select the profile for users, which has no lints.
    process::run(verify().args(["--quiet", "-Dmaven.test.skip.exec"]))
}

pub(crate) fn maven(phase: &str) -> Command {
    let mut maven = process::command("mvn");
    maven.current_dir(root().join(PROJECT));
    maven.args([
        "--batch-mode",
        "--no-transfer-progress",
        "--fail-at-end",
        phase,
    ]);
    maven
}

/// Maven's options for the tests without the tag `long` in these classes or packages.
pub(crate) fn usual(names: &[String]) -> Vec<String> {
    let pattern = |name: &String| match name.ends_with('/') {
        true => format!("{name}**/*Test.java"),
        false => format!("{name}.java"),
    };
    let patterns: Vec<_> = names.iter().map(pattern).collect();
    vec![format!("-Dsurefire.includes={}", patterns.join(","))]
}

/// The same for all their tests, with Spring Boot 3 too.
pub(crate) fn long(names: &[String]) -> Vec<String> {
    [usual(names), vec!["-Plong".to_owned()]].concat()
}

/// The path of a class below `src/test/java`, without its extension.
pub(crate) struct TestClass(pub(crate) String);

impl TestClass {
    /// Whether [`usual`] selects it for this name of a class, or of a package with a slash at its end.
    pub(crate) fn is_in(&self, name: &str) -> bool {
        match name.ends_with('/') {
            true => self.0.starts_with(name) && self.0.ends_with("Test"),
            false => self.0 == name,
        }
    }
}

/// The classes that Maven takes for tests by their names.
pub(crate) fn test_classes() -> anyhow::Result<Vec<TestClass>> {
    let class = |path: &str| {
        let (module, class) = path.strip_prefix(PROJECT)?.split_once("/src/test/java/")?;
        let class = class.strip_suffix(".java")?;
        let name = class.rsplit('/').next()?;
        let is_test = name.starts_with("Test")
            || ["Test", "Tests", "TestCase"]
                .iter()
                .any(|end| name.ends_with(end));
        // That application tries the jars that `cargo xtask release` has packed.
        (is_test && module != "/installed").then(|| TestClass(class.to_owned()))
    };
    let files = process::project_files()?;
    Ok(files
        .iter()
        .filter_map(|file| class(file.to_str()?))
        .collect())
}
