//! Compares the public interfaces of the client packages and the crates with those of an earlier revision.

mod classes;
mod crates;
mod items;
mod packages;
mod recorded;
mod types;

use std::fs;
use std::path::{Path, PathBuf};

use clap::ValueEnum;

pub(crate) use self::recorded::add_recorded;
use crate::process::{self, root, run};
use crate::steps::Steps;
use crate::upgrade::LAST_RELEASE;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The earlier revision: a commit, a tag or a branch of this repository.
    #[arg(long, value_name = "REVISION", default_value = LAST_RELEASE)]
    since: String,
    /// What to compare. The default is everything.
    #[arg(value_name = "LANGUAGE")]
    languages: Vec<Language>,
    /// Compare with the listings in tests/released/api, as the gate does. That builds no earlier revision.
    #[arg(long, exclusive = true)]
    recorded: bool,
    /// Replace those listings by the interfaces of this checkout, which must be a release.
    #[arg(long, exclusive = true)]
    record: bool,
}

#[derive(Clone, Copy, ValueEnum)]
enum Language {
    /// With griffe.
    Python,
    /// With apidiff.
    Go,
    /// With the TypeScript compiler.
    Node,
    /// With japicmp.
    Java,
    /// The items and signatures in rustdoc's lists. A new item of an internal crate must be `#[doc(hidden)]`.
    Rust,
    /// The stable crates with cargo-semver-checks, which is compiled once unless it is installed.
    RustSemver,
}

pub(crate) fn run_interfaces(args: &Args) -> anyhow::Result<()> {
    let mut steps = Steps::default();
    match &args.languages[..] {
        _ if args.record => steps.run("the listings", recorded::record),
        _ if args.recorded => add_recorded(&mut steps),
        [] => add(&args.since, Language::value_variants(), &mut steps),
        languages => add(&args.since, languages, &mut steps),
    }
    steps.end()
}

pub(crate) fn add_from_source(steps: &mut Steps) {
    add(LAST_RELEASE, Language::value_variants(), steps);
}

fn add(revision: &str, languages: &[Language], steps: &mut Steps) {
    let Some(earlier) = steps.make(&format!("the source of {revision}"), || extract(revision))
    else {
        return;
    };
    for language in languages {
        let (name, compare): (_, fn(&Path) -> _) = match language {
            Language::Python => ("Python", packages::python),
            Language::Go => ("Go", packages::go),
            Language::Node => ("Node.js", packages::node),
            Language::Java => ("Java", packages::java),
            Language::Rust => ("Rust, items", crates::compare_items),
            Language::RustSemver => ("Rust, cargo-semver-checks", crates::check_semver),
        };
        steps.run(&format!("interface: {name}"), || compare(&earlier));
    }
}

/// The directory with the tools, and with all that is built for a comparison.
fn directory() -> PathBuf {
    root().join("target/interfaces")
}

/// Extracts a revision, unless that is done. Returns its root.
pub(crate) fn extract(revision: &str) -> anyhow::Result<PathBuf> {
    let commit = process::git(&["rev-parse", "--verify", &format!("{revision}^{{commit}}")])?;
    let source = directory().join(commit.trim()).join("source");
    once(&source, |partial| {
        let archive = partial.with_extension("tar");
        let mut git = process::command("git");
        run(git.args(["archive", commit.trim(), "-o"]).arg(&archive))?;
        let mut tar = process::command("tar");
        run(tar.arg("-xf").arg(&archive).current_dir(partial))?;
        Ok(fs::remove_file(archive)?)
    })?;
    Ok(source)
}

/// Creates a directory with `fill`, unless it exists. One that is interrupted does not count.
fn once(directory: &Path, fill: impl FnOnce(&Path) -> anyhow::Result<()>) -> anyhow::Result<()> {
    if !directory.exists() {
        let partial = directory.with_extension("partial");
        empty(&partial)?;
        fill(&partial)?;
        fs::rename(partial, directory)?;
    }
    Ok(())
}

/// Creates a directory, or removes its content.
fn empty(directory: &Path) -> anyhow::Result<()> {
    if directory.exists() {
        fs::remove_dir_all(directory)?;
    }
    Ok(fs::create_dir_all(directory)?)
}
