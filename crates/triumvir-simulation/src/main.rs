//! Simulates a whole cluster in one process: the shipped replicas, participants and client library, on a simulated
//! network, with simulated disks and clocks. A seed determines everything, so each run can be repeated.
//!
//! Each seed gets its own process, because some of the product's state belongs to the process.

// It is a command-line program, so it may print.
#![allow(clippy::print_stdout, clippy::print_stderr)]

mod carried;
mod cluster;
mod copies;
mod disk;
mod faults;
mod host;
mod judge;
mod log;
mod loss;
mod moody;
mod network;
mod node;
mod operator;
mod outbox;
mod outside;
mod post;
mod runner;
mod setup;
mod trace;
mod twins;
mod verdict;

use std::process::exit;
use std::thread;
use std::time::Duration;

use clap::Parser;
use clap::builder::PossibleValuesParser;
use triumvir_protocol::Rules;

use crate::cluster::{Settings, simulate};
use crate::trace::Trace;

/// The allocator of the shipped program, too.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// How long one simulation may take in real time. Otherwise simulated time does not pass any more.
const STUCK: Duration = Duration::from_secs(120);

/// The rule that is broken when the disks of participants confirm what they have not stored.
const FORCE: &str = "force";
/// The rule that is broken when recovery at an outside resource scans before it asks what is owed.
const SCAN_FIRST: &str = "scan_first";
/// The rule that is broken when an adapter takes an outside resource in another database for its own.
const ANY_DATABASE: &str = "any_database";

/// Simulate clusters, and judge what they do
#[derive(Parser)]
#[command(bin_name = "cargo xtask simulate")]
struct Args {
    /// Simulate only this seed
    #[arg(long, conflicts_with_all = ["seeds", "start"])]
    seed: Option<u64>,
    /// How many seeds to simulate
    #[arg(long, default_value_t = 100)]
    seeds: u64,
    /// The first of them. Default: a random number
    #[arg(long)]
    start: Option<u64>,
    #[command(flatten)]
    scenario: Scenario,
    /// Break each rule in turn, and say after how many seeds that is noticed
    #[arg(long, conflicts_with_all = ["seed", "broken"])]
    break_each: bool,
    /// With --seed: print every event
    #[arg(long, requires = "seed")]
    trace: bool,
    /// With --seed: print the logs of all processes, for example `info`
    #[arg(long, value_name = "FILTER", requires = "seed")]
    log: Option<String>,
}

/// What a seed does not determine.
#[derive(Clone, clap::Args)]
struct Scenario {
    /// Leave out the faults with these numbers
    #[arg(long, value_delimiter = ',')]
    without: Vec<usize>,
    /// For how many seconds clients send transactions
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// How many transactions they send in a second
    #[arg(long, default_value_t = 20)]
    rate: u32,
    /// Break a rule of the protocol, such as `abort_alone`, or `force`: participants do not force their writes
    #[arg(long = "break", value_name = "RULE", value_parser = PossibleValuesParser::new(rules()))]
    broken: Option<String>,
}

impl Scenario {
    /// The flags for this scenario.
    fn flags(&self) -> Vec<String> {
        let mut flags = vec![
            format!("--seconds={}", self.seconds),
            format!("--rate={}", self.rate),
        ];
        let without: Vec<_> = self.without.iter().map(ToString::to_string).collect();
        if !without.is_empty() {
            flags.push(format!("--without={}", without.join(",")));
        }
        flags.extend(self.broken.iter().map(|rule| format!("--break={rule}")));
        flags
    }
}

/// The rules that can be broken.
fn rules() -> impl Iterator<Item = &'static str> {
    let of_protocol = Rules::NAMES.iter().copied();
    of_protocol
        .chain([FORCE, SCAN_FIRST, ANY_DATABASE])
        .chain(copies::rules())
        .chain(outbox::rules())
        .chain(carried::RULES)
}

fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let good = match args.seed {
        Some(seed) => one(seed, &args),
        None => {
            let start = args.start.unwrap_or_else(|| rand::random::<u32>().into());
            match args.break_each {
                true => runner::break_each(start, args.seeds, &args.scenario)?,
                false => runner::run(start, args.seeds, &args.scenario)?,
            }
        }
    };
    // Without the destructors of the simulated processes.
    exit(i32::from(!good));
}

/// Simulates one seed. Returns whether all went well.
fn one(seed: u64, args: &Args) -> bool {
    log::install(args.log.as_deref());
    let quiet = metrics::set_global_recorder(metrics::NoopRecorder);
    quiet.expect("nothing else records metrics");
    // It measures the speed of the clocks.
    host::hurry(|| drop(triumvir_replica::install_recorder()));
    let folder = std::env::temp_dir().join(format!("triumvir-simulation-{}", std::process::id()));
    // Numbers of processes come again.
    let _ = std::fs::remove_dir_all(&folder);
    let made = std::fs::create_dir(&folder);
    made.expect("the folder for temporary files can be written");
    let scenario = &args.scenario;
    let settings = Settings {
        seed,
        without: scenario.without.iter().copied().collect(),
        time: Duration::from_secs(scenario.seconds),
        rate: scenario.rate,
        lies: scenario.broken.as_deref() == Some(FORCE),
        broken: scenario.broken.clone(),
        folder: folder.clone(),
    };
    if let Some(rule) = scenario
        .broken
        .as_deref()
        .filter(|rule| Rules::NAMES.contains(rule))
    {
        break_rule(rule);
    }
    thread::spawn(|| {
        thread::sleep(STUCK);
        println!("stuck: simulated time does not pass");
        exit(1);
    });
    let trace = Trace::new(args.trace);
    // The standard library draws the seed of hash maps once for each thread.
    let verdict = thread::scope(|scope| {
        let simulation = scope.spawn(|| simulate(&settings, &trace));
        simulation.join()
    });
    let verdict = verdict.unwrap_or_else(|_| Err(anyhow::anyhow!("the simulation panicked")));
    let _ = std::fs::remove_dir_all(folder);
    let good = verdict.is_ok();
    let text = verdict.unwrap_or_else(|error| format!("{error:#}"));
    println!("{:016x} {text}", trace.sum());
    good
}

#[cfg(feature = "mutants")]
fn break_rule(rule: &str) {
    let known = Rules::break_in_this_process(rule);
    assert!(known, "there is no rule {rule}");
}

#[cfg(not(feature = "mutants"))]
fn break_rule(_: &str) {
    panic!("rules can be broken only with the feature `mutants`");
}
