//! Compares adapters that the replicas host with adapters that have a data directory.

use std::process::Command;

use super::{Args, json, number, table};
use crate::process::{COPIES_LOAD, build_release};

/// What is measured once, after the pairs.
const ONCE: [&str; 7] = [
    "takeover",
    "takeover --hang",
    "idle",
    "distance --millis 1",
    "distance --millis 1 --directory",
    "distance --millis 30",
    "distance --millis 30 --directory",
];

pub(super) fn run(args: &Args) -> anyhow::Result<()> {
    let (ours, load) = (args.build()?, build_release(COPIES_LOAD)?);
    let measure = |what: &str| {
        let mut command = Command::new(&load);
        json(command.arg("--triumvir").arg(&ours).args(what.split(' ')))
    };
    let columns = [
        ("directory tx/s", 0),
        ("p50 ms", 1),
        ("hosted tx/s", 0),
        ("p50 ms", 1),
        ("ratio", 2),
        ("ratio of p50", 2),
    ];
    table::print(columns, &args.clients, args.pairs, |clients, reversed| {
        let rate = format!(
            "rate --clients {clients} --seconds {} --warmup 1",
            args.seconds
        );
        let with_directory = || measure(&format!("{rate} --directory"));
        let (directory, hosted) = table::in_turn(reversed, with_directory, || measure(&rate))?;
        let both = |field: &str| anyhow::Ok([number(&directory[field])?, number(&hosted[field])?]);
        let (rate, p50) = (both("transactions_per_second")?, both("p50_millis")?);
        Ok([
            rate[0],
            p50[0],
            rate[1],
            p50[1],
            rate[1] / rate[0],
            p50[1] / p50[0],
        ])
    })?;
    for what in ONCE {
        println!("{what}: {}", measure(what)?);
    }
    Ok(())
}
