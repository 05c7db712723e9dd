//! Simulates many seeds, each in a process of its own, and makes a failure smaller.

use std::process::{Command, Output};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::Instant;

use anyhow::{Context as _, ensure};

use crate::faults::FAULTS_MAX;
use crate::{Scenario, copies, rules};

/// Simulates `count` seeds from `start`. Returns whether all went well. Ends at the first failure.
pub(crate) fn run(start: u64, count: u64, scenario: &Scenario) -> anyhow::Result<bool> {
    println!("simulating {count} seeds from {start}");
    let began = Instant::now();
    let Some((seed, output)) = first_failure(start, count, scenario)? else {
        println!("{count} seeds in {} s", began.elapsed().as_secs());
        return Ok(true);
    };
    println!("seed {seed} fails: {}", text(&output));
    let smallest = shrink(seed, scenario.clone())?;
    println!("{}", text(&simulate(seed, &smallest)?));
    println!(
        "To repeat it:\n    cargo xtask simulate --seed {seed} {}",
        smallest.flags().join(" ")
    );
    Ok(false)
}

/// Breaks one rule after the other. Returns whether each is noticed within `count` seeds from `start`.
pub(crate) fn break_each(start: u64, count: u64, scenario: &Scenario) -> anyhow::Result<bool> {
    println!("breaking each rule for up to {count} seeds from {start}");
    let mut all = true;
    for rule in rules() {
        let mut broken = scenario.clone();
        broken.broken = Some(rule.to_owned());
        let Some((seed, output)) = first_failure(start, count, &broken)? else {
            println!("{rule:26} not noticed");
            all = false;
            continue;
        };
        let is_the_cause = simulate(seed, scenario)?.status.success();
        ensure!(is_the_cause, "seed {seed} fails also with all rules");
        let why = text(&output).replace('\n', " ");
        println!("{rule:26} {:4} seeds: {why:.140}", seed - start + 1);
    }
    Ok(all)
}

/// The first of `count` seeds from `start` with which something goes wrong.
fn first_failure(
    start: u64,
    count: u64,
    scenario: &Scenario,
) -> anyhow::Result<Option<(u64, Output)>> {
    let (next, failed) = (AtomicU64::new(0), AtomicBool::new(false));
    let workers = thread::available_parallelism().map_or(1, usize::from);
    let work = || -> anyhow::Result<Option<(u64, Output)>> {
        while !failed.load(Relaxed) {
            let number = next.fetch_add(1, Relaxed);
            if number >= count {
                break;
            }
            let output = simulate(start + number, scenario)?;
            if !output.status.success() {
                failed.store(true, Relaxed);
                return Ok(Some((start + number, output)));
            }
        }
        Ok(None)
    };
    let failures = thread::scope(|scope| {
        let workers: Vec<_> = (0..workers).map(|_| scope.spawn(work)).collect();
        let ended = workers.into_iter().map(|worker| {
            let ended = worker.join();
            ended.unwrap_or_else(|_| anyhow::bail!("a worker panicked"))
        });
        ended.collect::<anyhow::Result<Vec<_>>>()
    })?;
    Ok(failures.into_iter().flatten().min_by_key(|(seed, _)| *seed))
}

/// Leaves out faults, and then transactions, as long as something still goes wrong.
fn shrink(seed: u64, mut scenario: Scenario) -> anyhow::Result<Scenario> {
    let fails =
        |scenario: &Scenario| Ok::<_, anyhow::Error>(!simulate(seed, scenario)?.status.success());
    for fault in 0..FAULTS_MAX + 2 * copies::faults::FAULTS_MAX {
        let mut smaller = scenario.clone();
        smaller.without.push(fault);
        if fails(&smaller)? {
            scenario = smaller;
        }
    }
    loop {
        let mut smaller = scenario.clone();
        smaller.rate /= 2;
        if smaller.rate == 0 || !fails(&smaller)? {
            return Ok(scenario);
        }
        scenario = smaller;
    }
}

fn simulate(seed: u64, scenario: &Scenario) -> anyhow::Result<Output> {
    let program = std::env::current_exe().context("finding this program")?;
    let mut command = Command::new(program);
    command.arg("--seed").arg(seed.to_string());
    let output = command.args(scenario.flags()).output();
    output.context("starting a simulation")
}

fn text(output: &Output) -> String {
    let [out, err] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    format!("{out}{err}").trim_end().to_owned()
}
