//! Compares three ways to commit prepared transactions in two databases of one PostgreSQL server: by the client alone, by
//! the client that first stores each decision in etcd, and through the cluster.

use std::process::Command;

use super::etcd::Etcd;
use super::{Args, json, number, table};
use crate::process::{ETCD_LOAD, POSTGRES_LOAD, build_release};

pub(super) fn run(args: &Args) -> anyhow::Result<()> {
    let ours = args.build()?;
    let (load, etcd_load) = (build_release(POSTGRES_LOAD)?, build_release(ETCD_LOAD)?);
    let columns = [
        ("bare tx/s", 0),
        ("p50 ms", 1),
        ("with etcd tx/s", 0),
        ("p50 ms", 1),
        ("cluster tx/s", 0),
        ("p50 ms", 1),
        ("ratio to etcd", 2),
        ("ratio of p50", 2),
    ];
    table::print(columns, &args.clients, args.pairs, |clients, reversed| {
        let etcd = Etcd::start(&etcd_load)?;
        let mut command = Command::new(&load);
        command.arg("--triumvir").arg(&ours);
        command.args(["--etcd", &etcd.endpoints()]);
        command.args(["--clients", &clients.to_string()]);
        command.args(["--seconds", &args.seconds.to_string()]);
        command.args(reversed.then_some("--cluster-first"));
        let report = json(&mut command)?;
        let rate = |by: &str| number(&report[by]["transactions_per_second"]);
        let p50 = |by: &str| number(&report[by]["p50_millis"]);
        Ok([
            rate("bare")?,
            p50("bare")?,
            rate("etcd")?,
            p50("etcd")?,
            rate("cluster")?,
            p50("cluster")?,
            rate("cluster")? / rate("etcd")?,
            p50("cluster")? / p50("etcd")?,
        ])
    })
}
