//! The first lane, for a newcomer. It needs only PostgreSQL and Python.

use std::path::Path;

use super::suite::{BINARY, threads};
use crate::process::run;
use crate::scratch::Scratch;
use crate::steps::Steps;
use crate::{build, tools};

pub(crate) const LANE: &str = "first";

pub(super) const WHAT_IS_LEFT: &str = "\
This was the first lane of the tests. `cargo xtask lanes` lists the others, with crashes at each step of the protocol,
every database and broker, and every package. `cargo xtask test --all` runs those that each commit must pass.";

pub(crate) fn add(steps: &mut Steps) {
    let Some(scratch) = steps.make("PostgreSQL and Python", || {
        tools::prepare_first().and_then(|()| Scratch::in_memory())
    }) else {
        return;
    };
    let Some(binary) = steps.make("the build of the tests", build::first) else {
        return;
    };
    steps.run(
        "unit tests, transcripts, and the main job with real processes",
        || run(&mut tests(&binary, &scratch)),
    );
}

/// This needs no nextest, which a newcomer would have to compile.
fn tests(binary: &Path, scratch: &Scratch) -> std::process::Command {
    let mut tests = build::first_cargo(&["test", "--tests", "--no-fail-fast"]);
    tests.args(["--", "--quiet", "--test-threads", &threads()]);
    tests.env(BINARY, binary);
    scratch.serve(&mut tests);
    tests
}

/// The tests of this lane, in the syntax of nextest.
pub(crate) fn filterset() -> String {
    let packages = build::NOT_IN_FIRST.iter();
    let sets = packages.map(|name| format!("package(={name}) | "));
    format!("not ({}binary(=processes))", sets.collect::<String>())
}
