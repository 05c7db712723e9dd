//! Lints and tests what a change touches.

mod selection;

use std::collections::BTreeSet;

use self::selection::{Lint, Selection};
use crate::lanes::Table;
use crate::process::{git, run};
use crate::steps::Steps;
use crate::test::{Suite, run_gate};
use crate::{build, go, node, python, references, site, tidy};

/// The first of these that exists is what a change is compared with.
const BASES: [&str; 3] = ["@{upstream}", "origin/HEAD", "main"];

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Check what differs from this revision. Default: where the branch has left its upstream, or else `main`
    #[arg(long, value_name = "REVISION")]
    since: Option<String>,
    /// Print what would be checked, and run nothing
    #[arg(long)]
    list: bool,
}

pub(crate) fn run_check(args: &Args) -> anyhow::Result<()> {
    let since = match &args.since {
        Some(revision) => revision.as_str(),
        None => BASES
            .into_iter()
            .find(|base| git(&["merge-base", "HEAD", base]).is_ok())
            .unwrap_or("HEAD"),
    };
    let paths = changed_since(since)?;
    if paths.is_empty() {
        println!("Nothing differs from {since}. `--since HEAD~1` checks the last commit.");
        return Ok(());
    }
    let selection = Selection::of(paths.iter().map(String::as_str));
    println!(
        "Files that differ from {since}: {}\n{selection}",
        paths.len()
    );
    if args.list {
        return Ok(());
    }
    if selection.everything_for.is_some() {
        return run_gate();
    }
    let mut steps = Steps::default();
    add(&selection, &mut steps);
    steps.end()
}

/// The files that are changed, new or deleted, whether that is committed or not. A renamed one counts with both names.
fn changed_since(revision: &str) -> anyhow::Result<BTreeSet<String>> {
    let base = git(&["merge-base", "--end-of-options", "HEAD", revision])?;
    let changed = git(&["diff", "-z", "--name-only", "--no-renames", base.trim()])?;
    let new = git(&["ls-files", "-z", "--others", "--exclude-standard"])?;
    let paths = changed
        .split_terminator('\0')
        .chain(new.split_terminator('\0'));
    Ok(paths.map(str::to_owned).collect())
}

fn add(selection: &Selection, steps: &mut Steps) {
    steps.run("tidy", tidy::run);
    if selection.has_pages {
        steps.run("site", || site::build().map(drop));
    }
    for lint in &selection.lints {
        match lint {
            Lint::Rust => {
                steps.run("format", build::check_format);
                steps.run("build and clippy", build::lint);
            }
            Lint::Python => steps.run("lints of Python", python::check),
            Lint::Go => steps.run("lints of Go", go::check),
            Lint::Node => steps.run("lints of Node.js", node::check),
        }
    }
    if selection.tests.is_empty() && !selection.has_java {
        return;
    }
    if selection.has_only_pages && !build::exists() {
        let why = "they are not built yet. `cargo xtask test --all` builds them";
        return steps.not_run("the tests that read these pages", why);
    }
    let Some(suite) = steps.make("tools and build", Suite::in_memory) else {
        return;
    };
    steps.run("references", || references::check(&suite.binary));
    if !selection.tests.is_empty() {
        steps.run("tests", || {
            let long = Table::read()?.long_tests();
            run(&mut suite.of(&format!("({}) - ({long})", selection.filter())))
        });
    }
    if selection.has_java {
        steps.run("Java", || run(&mut suite.java(&[])));
    }
}
