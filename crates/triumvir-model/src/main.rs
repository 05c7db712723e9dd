//! Command line of the model checker.

use std::error::Error;
use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{ScopedJoinHandle, available_parallelism};
use std::time::{Duration, Instant};

use clap::Parser;
use stateright::Model as _;
use triumvir_model::runs::{Named, long, short};
use triumvir_model::{Limits, Report, World, run, time_limit};

/// The checker allocates millions of small states.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Checks every execution of the shipped protocol core within stated bounds.
#[derive(Debug, Parser)]
#[command(version)]
enum Command {
    /// Run the short runs, minutes in total. Fails unless every state of each run was visited.
    Short {
        /// Time limit in seconds for all runs together. Default: `TRIUMVIR_MODEL_SECONDS`, or 1200.
        #[arg(long)]
        seconds: Option<u64>,
        /// Leave out the run with this name.
        #[arg(long, value_name = "RUN")]
        skip: Vec<String>,
    },
    /// Run the long runs.
    Long {
        /// Time limit in seconds for each run.
        #[arg(long, default_value_t = 600)]
        seconds: u64,
    },
    /// Run one run by name.
    Run {
        /// The name of the run; `names` lists them.
        name: String,
        /// Time limit in seconds.
        #[arg(long, default_value_t = 600)]
        seconds: u64,
    },
    /// List the names of all runs.
    Names,
    /// Open stateright's explorer in a browser, to step through executions.
    Explore {
        /// The name of the run; `names` lists them.
        #[arg(default_value = "fence rounds")]
        name: String,
        /// Address of the explorer's web server.
        #[arg(long, default_value = "127.0.0.1:3000")]
        address: SocketAddr,
    },
}

fn main() -> Result<(), Box<dyn Error>> {
    match Command::parse() {
        Command::Short { seconds, skip } => {
            let all = seconds.map_or_else(time_limit, Duration::from_secs);
            let mut runs = short();
            runs.retain(|(name, _)| !skip.iter().any(|skipped| skipped == name));
            check(runs, Time::Total(all))
        }
        Command::Long { seconds } => check(long(), Time::Each(Duration::from_secs(seconds))),
        Command::Run { name, seconds } => {
            let each = Time::Each(Duration::from_secs(seconds));
            check(vec![named(&name)?], each)
        }
        Command::Names => {
            for (name, _) in short().into_iter().chain(long()) {
                writeln!(std::io::stdout(), "{name}")?;
            }
            Ok(())
        }
        Command::Explore { name, address } => {
            let world = World::new(named(&name)?.1);
            let page = format!("http://{address}");
            writeln!(std::io::stdout(), "{name}: open {page} in a browser")?;
            std::thread::spawn(move || open_browser(address, &page));
            world.checker().serve(address);
            Ok(())
        }
    }
}

/// Opens `page` in a browser once the server listens. Without a browser, the user can open the
/// printed address.
fn open_browser(address: SocketAddr, page: &str) {
    while TcpStream::connect(address).is_err() {
        std::thread::sleep(Duration::from_millis(50));
    }
    let _ = open::that_detached(page);
}

fn named(name: &str) -> Result<Named, String> {
    let mut all = short().into_iter().chain(long());
    let found = all.find(|(own, _)| *own == name);
    found.ok_or_else(|| format!("no such run: {name}"))
}

/// Time limits of runs.
#[derive(Clone, Copy)]
enum Time {
    /// For each run. Reaching it is not a failure.
    Each(Duration),
    /// For all runs together. Reaching it is a failure, because every state must be visited.
    /// Searches breadth first, for the shortest counterexamples.
    Total(Duration),
}

/// Prints the result of each run. Fails if a property is violated, if a run with [`Time::Total`]
/// did not visit every state, or if a complete run did not reach a state that it must reach.
fn check(runs: Vec<Named>, time: Time) -> Result<(), Box<dyn Error>> {
    let cores = available_parallelism()?.get();
    // Threads that share a run need a fifth more CPU time than threads that have one each.
    let (workers, threads) = match time {
        Time::Each(_) => (1, cores),
        Time::Total(_) => (cores, 1),
    };
    let (all, next) = (Instant::now(), AtomicUsize::new(0));
    let work = || -> std::io::Result<Vec<String>> {
        let mut failed = Vec::new();
        while let Some((name, bounds)) = runs.get(next.fetch_add(1, Ordering::Relaxed)) {
            let began = Instant::now();
            let (time, whole) = match time {
                Time::Each(time) => (time, false),
                Time::Total(time) => (time.saturating_sub(all.elapsed()), true),
            };
            let limits = Limits {
                threads,
                time,
                states: usize::MAX,
                shortest: whole,
            };
            let found = run(bounds.clone(), limits);
            let seconds = began.elapsed().as_secs();
            writeln!(std::io::stdout(), "{name}: {found}; {seconds} s")?;
            failed.extend(fault(&found, whole).map(|why| format!("{name} {why}")));
            if whole && !found.complete {
                break;
            }
        }
        Ok(failed)
    };
    let failed = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..workers).map(|_| scope.spawn(work)).collect();
        let ends = workers.into_iter().map(ScopedJoinHandle::join);
        ends.map(|end| end.unwrap_or_else(|panic| resume_unwind(panic)))
            .collect::<Result<Vec<_>, _>>()
    });
    match failed?.concat() {
        failed if failed.is_empty() => Ok(()),
        failed => Err(failed.join("; ").into()),
    }
}

/// Why a run has failed, if it has.
fn fault(found: &Report, whole: bool) -> Option<String> {
    if let Some((property, _)) = found.failures.first() {
        return Some(format!("violates {property}"));
    }
    if whole && !found.complete {
        let why = "did not visit every state in time: the model has more states than before, or this \
            machine needs a higher TRIUMVIR_MODEL_SECONDS (default 1200)";
        return Some(why.into());
    }
    let unreached = found.complete && !found.missing.is_empty();
    unreached.then(|| format!("does not reach {}", found.missing.join(", ")))
}
