//! Development tasks, run as `cargo xtask <task>`. Each task has its own module.

// The tasks are command-line programs, so they may print.
#![allow(clippy::print_stdout, clippy::print_stderr)]

mod build;
mod chaos_mutants;
mod check;
mod compare;
mod deny;
mod dist;
mod earlier;
mod engine;
mod go;
mod image;
mod jars;
mod java;
mod lanes;
mod languages;
mod model;
mod node;
mod process;
mod proto;
mod python;
mod references;
mod release;
mod rust;
mod scratch;
mod servers;
mod simulate;
mod site;
mod steps;
mod test;
mod tidy;
mod tools;
mod upgrade;

use clap::Parser;

/// Development tasks of Triumvir.
#[derive(Parser)]
#[command(bin_name = "cargo xtask")]
enum Task {
    /// Run the unit tests, and the main job with real processes. `--all` runs what every commit must pass.
    Test(test::Args),
    /// List the lanes of the tests, and show which have passed and which are stale.
    Lanes(lanes::Args),
    /// Lint and test what your change touches.
    Check(check::Args),
    /// Check dependencies between crates, file sizes, documentation and links.
    Tidy,
    /// Generate the pages in docs/reference: commands, settings, metrics and more.
    References,
    /// Generate the Rust code for the files in proto/.
    Proto,
    /// Build the manual as a site with search, in target/site.
    Site,
    /// Check the package for Python, and the examples that use it, with ruff and mypy.
    Python,
    /// Check all code in Go that uses the package, with gofmt and go vet.
    Go,
    /// Check all code for Node.js that uses the package, with tsc and eslint.
    Node,
    /// Check bans, licences and sources of all dependencies with cargo-deny.
    Deny,
    /// Run the model checker on the protocol core, and check that it detects each broken rule.
    Model(model::Args),
    /// Simulate whole clusters with random faults, each in one process and under one seed.
    Simulate(simulate::Args),
    /// Check that `triumvir chaos` notices three broken protocol rules. Takes up to half an hour.
    ChaosMutants(chaos_mutants::Args),
    /// Build the binary for deployment with profile-guided optimisation. Can take more than an hour.
    Dist,
    /// Build the container image, with the program as a static binary.
    Image(image::Args),
    /// Pack all that is shipped into target/packages, and try each part outside the checkout. Publishes nothing.
    Release(release::Args),
    /// Compare with another system or with other patterns on this machine.
    #[command(subcommand)]
    Compare(compare::With),
    /// Upgrade a running cluster from an earlier revision to this one, under load.
    Upgrade(upgrade::Args),
    /// The same as `test --all`.
    Ci,
}

fn main() -> anyhow::Result<()> {
    match Task::parse() {
        Task::Test(args) => test::run_tests(&args),
        Task::Lanes(args) => lanes::show(&args),
        Task::Check(args) => check::run_check(&args),
        Task::Tidy => tidy::run(),
        Task::References => references::write(),
        Task::Proto => proto::write(),
        Task::Site => site::build().map(|site| println!("{}", site.join("index.html").display())),
        Task::Python => python::check(),
        Task::Go => go::check(),
        Task::Node => node::check(),
        Task::Deny => deny::run(),
        Task::Model(args) => model::run(&args),
        Task::Simulate(args) => simulate::run(&args),
        Task::ChaosMutants(args) => chaos_mutants::check(&args),
        Task::Dist => dist::run(),
        Task::Image(args) => image::run(&args),
        Task::Release(args) => release::run(&args),
        Task::Compare(with) => compare::run(&with),
        Task::Upgrade(args) => upgrade::run_upgrade(&args),
        Task::Ci => test::run_gate(),
    }
}
