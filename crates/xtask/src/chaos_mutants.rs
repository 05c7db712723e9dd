//! Checks that `triumvir chaos` notices processes that break a rule of the protocol. Most rules are needed
//! too rarely for that; the model checker notices all of them.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::bail;

use crate::build;
use crate::process::root;

/// The transactions per second, as many as the cluster can do. So every fault hits some at each step of the protocol.
const RATE: &str = "2000";

/// How long all runs with one broken rule may take.
const TIME_MAX: Duration = Duration::from_secs(600);

/// The exit status of `triumvir chaos` if the verdict is bad.
const BAD: i32 = 7;

const USUAL: [&str; 3] = ["abort_alone", "forget_committed", "forget_read"];

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The rules to break, one after the other. The names are in `crates/triumvir-protocol/src/rules.rs`
    #[arg(default_values = USUAL)]
    rules: Vec<String>,
    /// The seed of the first run with each rule. Each further run has the next one
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

pub(crate) fn check(args: &Args) -> anyhow::Result<()> {
    let program = build::program("triumvir", &[])?;
    let mut rules = args.rules.iter();
    rules.try_for_each(|rule| notice(rule, args.seed, &program))
}

pub(crate) fn check_usual() -> anyhow::Result<()> {
    let rules = USUAL.map(str::to_owned).into();
    check(&Args { rules, seed: 1 })
}

/// Runs `triumvir chaos` with this broken rule until its verdict is bad.
fn notice(rule: &str, seed: u64, program: &Path) -> anyhow::Result<()> {
    let began = Instant::now();
    let mut seeds = seed..;
    let seed = loop {
        let seed = seeds.next().unwrap_or_default();
        if began.elapsed() > TIME_MAX {
            bail!("chaos has not noticed the broken rule {rule} in {TIME_MAX:?}");
        }
        let mut chaos = Command::new(program);
        chaos.args([
            "chaos",
            "--local",
            "--for",
            "1m",
            "--rate",
            RATE,
            "--seed",
            &seed.to_string(),
        ]);
        let status = chaos
            .env("BROKEN_RULE", rule)
            .current_dir(root().join("target"))
            .status()?;
        match status.code() {
            Some(0) => {}
            Some(BAD) => break seed,
            _ => bail!("{chaos:?} failed: {status}"),
        }
    };
    let seconds = began.elapsed().as_secs();
    println!("{rule}: a bad verdict after {seconds} seconds, with seed {seed}");
    Ok(())
}
