//! The first tier, for a newcomer. It begins with the demo's build, and needs only PostgreSQL and Python.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{Path, PathBuf};

use super::suite::{BINARY, threads};
use crate::process::{self, root, run};
use crate::scratch::Scratch;
use crate::steps::Steps;
use crate::{build, simulate, tools};

pub(super) const WHAT_ALL_ADDS: &str = "\
`cargo xtask test --all` adds the lints, crashes at each step of the protocol, the model checker, 90 more seeds, the whole
suites of PostgreSQL, MariaDB and MySQL, the brokers, the command line, the console, and the packages for Python, Go,
Node.js and Java. It installs these servers and languages, and a browser.";

/// The tests of this package run hundreds of seeds, so they are left to `--all`.
const SIMULATOR: &str = "triumvir-simulation";

/// Has the hash of all files with which this tier has passed last.
const PASSED: &str = "target/first-tier-passed";

pub(super) fn add(steps: &mut Steps) {
    let files = hash_of_files();
    let _ = std::fs::remove_file(root().join(PASSED));
    let Some(scratch) = steps.make("PostgreSQL and Python", || {
        tools::prepare_first().and_then(|()| Scratch::in_memory())
    }) else {
        return;
    };
    let Some(binary) = steps.make("the demo's build", build::demo) else {
        return;
    };
    let Some(simulator) = steps.make("the build of the tests", || build::first(SIMULATOR)) else {
        return;
    };
    steps.run(
        "unit tests, transcripts, and the main job with real processes",
        || run(&mut tests(&binary, &scratch)),
    );
    steps.run("simulator, 10 seeds", || simulate::first_seeds(&simulator));
    if let (true, Some(files)) = (steps.have_passed(), files) {
        let _ = std::fs::write(root().join(PASSED), files);
    }
}

/// This needs no nextest, which a newcomer would have to compile.
fn tests(binary: &Path, scratch: &Scratch) -> std::process::Command {
    let mut tests = build::first_cargo(&["test", "--tests", "--no-fail-fast"]);
    tests.args(["--exclude", SIMULATOR]);
    tests.args(["--", "--quiet", "--test-threads", &threads()]);
    tests.env(BINARY, binary);
    scratch.serve(&mut tests);
    tests
}

/// The tests that this tier leaves, in the syntax of nextest.
pub(super) fn the_rest() -> String {
    let packages = build::NOT_IN_FIRST.iter().chain([&SIMULATOR]);
    let sets = packages.map(|name| format!("package(={name}) | "));
    sets.collect::<String>() + "binary(=processes)"
}

/// Whether this tier has passed with exactly the files that are there now.
pub(super) fn has_passed() -> bool {
    let passed = std::fs::read_to_string(root().join(PASSED)).ok();
    passed.is_some() && passed == hash_of_files()
}

/// `None` outside a repository.
fn hash_of_files() -> Option<String> {
    let mut files: Vec<PathBuf> = process::project_files().ok()?;
    files.sort();
    let mut hasher = DefaultHasher::new();
    for file in files {
        (std::fs::read(root().join(&file)).ok(), file).hash(&mut hasher);
    }
    Some(hasher.finish().to_string())
}
