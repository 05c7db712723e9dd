//! What every commit must pass.

use super::{Suite, first, sets};
use crate::process::{self, run};
use crate::steps::Steps;
use crate::{
    build, deny, go, model, node, python, references, release, servers, simulate, tidy, tools,
};

pub(crate) fn add(steps: &mut Steps) {
    match first::has_passed() {
        true => steps.remark(
            "`cargo xtask test` has passed with these files, so its tests did not run again.",
        ),
        false => first::add(steps),
    }
    // These wait for downloads, and need only one core.
    let packages = std::thread::spawn(|| {
        tools::prepare()?;
        // The step that needs one of these reports its error.
        let _ = tools::cargo_tool("cargo-nextest");
        let _ = servers::mysql();
        python::check().and(go::check()).and(node::check())
    });
    steps.run("format", format);
    steps.run("tidy", tidy::run);
    steps.run("build and clippy", build::lint);
    steps.run("tools, and lints of Python, Go and Node.js", || {
        packages.join().expect("it does not panic")
    });
    steps.run("deny", deny::run);
    let Some(suite) = steps.make("the programs of the tests", Suite::in_memory) else {
        return;
    };
    steps.run("references", || references::check(&suite.binary));
    steps.run("the site in the release archive", release::check_archive);
    let model = model::begin_short();
    let tests = format!("({}) - {}", first::the_rest(), sets::slow());
    steps.run("tests", || run(&mut suite.of(&tests)));
    suite.with_mysql(sets::MYSQL, steps);
    steps.run("Java", || run(&mut suite.java()));
    let documentation = || run(&mut build::cargo(&["test", "--doc", "--quiet"]));
    steps.run("examples in documentation", documentation);
    steps.run("simulator, 90 more seeds", simulate::other_fixed_seeds);
    steps.run("the rest of the model", || model::end(model?));
}

pub(crate) fn format() -> anyhow::Result<()> {
    process::cargo(["fmt", "--all", "--check"])
}
