//! Compares with an earlier revision of this repository.
//!
//! The speed of a virtual machine may change by half within minutes, and so do the results of two programs that run
//! one after the other. So by default both clusters work at the same time, and get the same machine.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;

use anyhow::ensure;

use super::{json, number, table};
use crate::earlier;
use crate::process::{TRIUMVIR, build_release};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The earlier revision: a commit, a tag or a branch of this repository.
    #[arg(value_name = "REVISION")]
    revision: String,
    /// Numbers of clients of each cluster.
    #[arg(long, value_delimiter = ',', default_value = "1,64,256")]
    clients: Vec<u32>,
    /// How often both clusters are measured for each number of clients.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    pairs: u32,
    /// The measured time of each run, in seconds. Each run starts with two more seconds that are not measured.
    #[arg(long, default_value_t = 4)]
    seconds: u32,
    /// Run one cluster after the other. The results vary more, but neither cluster delays the other.
    #[arg(long)]
    in_turn: bool,
}

/// One of the two programs.
struct Program {
    path: PathBuf,
    /// Whether it must be told not to encrypt, because the other one cannot.
    insecure: bool,
}

/// The result of one run.
struct Measured {
    commits_per_second: f64,
    cpu_micros_per_commit: f64,
    p99_millis: f64,
}

pub(super) fn run(args: &Args) -> anyhow::Result<()> {
    let earlier = earlier::build(&args.revision, "release", &["--release"])?;
    let now = Program {
        path: build_release(TRIUMVIR)?,
        // The earliest revisions never encrypt, and do not know the option.
        insecure: !help(&earlier)?.contains("--insecure"),
    };
    let earlier = Program {
        path: earlier,
        insecure: false,
    };
    let columns = [
        ("earlier: commits/s", 0),
        ("CPU us/commit", 0),
        ("p99 ms", 1),
        ("now: commits/s", 0),
        ("CPU us/commit", 0),
        ("p99 ms", 1),
        ("ratio of commits/s", 2),
        ("ratio of p99", 2),
    ];
    table::print(columns, &args.clients, args.pairs, |clients, reversed| {
        let measure = |program: &Program| program.measure(clients, args.seconds);
        let (earlier, now) = match args.in_turn {
            true => table::in_turn(reversed, || measure(&earlier), || measure(&now))?,
            false => thread::scope(|scope| {
                let (earlier, now) = table::in_turn(
                    reversed,
                    || Ok(scope.spawn(|| measure(&earlier))),
                    || Ok(scope.spawn(|| measure(&now))),
                )?;
                let [earlier, now] =
                    [earlier, now].map(|run| run.join().expect("the measurement does not panic"));
                anyhow::Ok((earlier?, now?))
            })?,
        };
        Ok([
            earlier.commits_per_second,
            earlier.cpu_micros_per_commit,
            earlier.p99_millis,
            now.commits_per_second,
            now.cpu_micros_per_commit,
            now.p99_millis,
            now.commits_per_second / earlier.commits_per_second,
            now.p99_millis / earlier.p99_millis,
        ])
    })
}

impl Program {
    fn measure(&self, clients: u32, seconds: u32) -> anyhow::Result<Measured> {
        let mut command = Command::new(&self.path);
        command.args(["bench", "--local", "--warmup", "2s", "--output", "json"]);
        command.args(["--clients", &clients.to_string()]);
        command.args(["--duration", &format!("{seconds}s")]);
        if self.insecure {
            command.arg("--insecure");
        }
        let report = json(&mut command)?;
        let round = &report["rounds"][0];
        Ok(Measured {
            commits_per_second: number(&round["commits_per_second"])?,
            // Seconds per thousand commits are milliseconds per commit.
            cpu_micros_per_commit: number(&round["cpu_seconds_per_1000_commits"])? * 1000.0,
            p99_millis: number(&round["latency_millis"]["p99"])?,
        })
    }
}

fn help(program: &Path) -> anyhow::Result<String> {
    let output = Command::new(program)
        .args(["bench", "--help"])
        .stderr(Stdio::inherit())
        .output()?;
    ensure!(
        output.status.success(),
        "{} has no benchmark",
        program.display()
    );
    Ok(String::from_utf8(output.stdout)?)
}
