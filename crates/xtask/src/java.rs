//! Builds, checks and tests the packages for Java. Their tests start their own servers.

use std::path::Path;
use std::process::Command;

use crate::process::{self, root};

/// The build with the compiler's lints and Error Prone, and the tests of every commit against `binary`.
pub(crate) fn verify(binary: &Path) -> Command {
    let mut maven = process::command("mvn");
    maven.current_dir(root().join("clients/java"));
    maven.args([
        "--batch-mode",
        "--no-transfer-progress",
        "--fail-at-end",
        "verify",
    ]);
    maven.env("TRIUMVIR_BIN", binary);
    maven
}
