//! The steps of lanes that are more than a set of tests.

use serde::Deserialize;

use super::{Table, coverage};
use crate::process::{self, run};
use crate::steps::Steps;
use crate::test::first;
use crate::{
    build, chaos_mutants, deny, go, java, model, node, proto, python, references, release, rust,
    simulate, tidy, tools,
};

#[derive(Deserialize, Clone, Copy, PartialEq, Debug, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Task {
    First,
    Lints,
    PythonLints,
    GoLints,
    NodeLints,
    JavaLints,
    RustLints,
    Install,
    CargoTest,
    DocTests,
    Model,
    FirstSeeds,
    FixedSeeds,
    NewSeeds,
    ChaosMutants,
}

impl Task {
    pub(super) fn add(self, table: &Table, steps: &mut Steps) {
        match self {
            Self::First => first::add(steps),
            Self::Lints => lints(table, steps),
            Self::PythonLints => lint_package(steps, python::check),
            Self::GoLints => lint_package(steps, go::check),
            Self::NodeLints => lint_package(steps, node::check),
            Self::JavaLints => lint_package(steps, java::check),
            Self::RustLints => lint_package(steps, rust::check),
            Self::Install => steps.run("the features of `cargo install`", build::check_install),
            Self::CargoTest => steps.run("cargo test", || {
                process::cargo(["test", "--locked", "--no-fail-fast"])
            }),
            Self::DocTests => steps.run("examples in documentation", || {
                run(&mut build::cargo(&["test", "--doc", "--quiet"]))
            }),
            Self::Model => steps.run("the short runs of the model", model::short),
            Self::FirstSeeds => steps.run("the first fixed seeds", simulate::first_seeds),
            Self::FixedSeeds => steps.run("100 fixed seeds", simulate::fixed_seeds),
            Self::NewSeeds => steps.run("1,000 new seeds", simulate::new_seeds),
            Self::ChaosMutants => steps.run("chaos with broken rules", chaos_mutants::check_usual),
        }
    }
}

fn lint_package(steps: &mut Steps, check: fn() -> anyhow::Result<()>) {
    steps.run("lints", || tools::prepare_gate().and_then(|()| check()));
}

fn lints(table: &Table, steps: &mut Steps) {
    steps.run("the tools of the build", tools::prepare_build);
    // This mostly waits for downloads.
    let tools = std::thread::spawn(|| {
        // The step that needs one of these reports its error.
        let _ = ["cargo-nextest", "cargo-deny"].map(tools::cargo_tool);
        tools::prepare_gate()
    });
    steps.run("format", build::check_format);
    steps.run("tidy", tidy::run);
    steps.run("generated code", proto::check);
    steps.run("build and clippy", build::lint);
    steps.run("tools", || tools.join().expect("it does not panic"));
    steps.run("deny", deny::run);
    steps.run("each test is in a lane", || coverage::check(table));
    steps.run("references", || references::check(&build::all()?));
    steps.run("the site in the release archive", release::check_archive);
}
