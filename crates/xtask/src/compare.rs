//! Compares the cluster with another system, or with other patterns, on the same machine.

mod copies;
mod etcd;
mod kafka;
mod patterns;
mod postgres;
mod revision;
mod table;

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::Value;

use crate::dist::{Build, DIST};
use crate::process::{TRIUMVIR, build_release};

#[derive(clap::Subcommand)]
pub(crate) enum With {
    /// Three etcd nodes: compares puts of 200 bytes with transactions that put one value at each of
    /// two participants.
    Etcd(Args),
    /// PostgreSQL: the client commits prepared transactions in two databases itself.
    Postgres(Args),
    /// Adapters with a data directory: compares them with those that the replicas host. Then measures takeovers, idle
    /// replicas, and commits between distant hosts.
    Directory(Args),
    /// Kafka: commits with a Kafka part against those with a NATS part, and a backlog against Kafka's own producer.
    Kafka(Args),
    /// An earlier revision of this repository.
    Revision(revision::Args),
    /// Ten other ways to write to two databases and a broker, while every process is killed.
    Patterns(patterns::Args),
}

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Numbers of clients.
    #[arg(long, value_delimiter = ',', default_value = "1,16,64,256")]
    clients: Vec<u32>,
    /// How often both systems are measured for each number of clients.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    pairs: u32,
    /// The measured time of each run, in seconds. Each run starts with three more seconds that are
    /// not measured.
    #[arg(long, default_value_t = 10)]
    seconds: u32,
    /// Measure only the build of `cargo install`, which takes minutes, and not that of `cargo xtask dist`.
    #[arg(long)]
    release: bool,
}

pub(crate) fn run(with: &With) -> anyhow::Result<()> {
    match with {
        With::Etcd(args) => etcd::run(args),
        With::Postgres(args) => postgres::run(args),
        With::Directory(args) => copies::run(args),
        With::Kafka(args) => kafka::run(args),
        With::Revision(args) => revision::run(args),
        With::Patterns(args) => patterns::run(args),
    }
}

impl Args {
    /// Builds the program to measure. Returns its path.
    fn build(&self) -> anyhow::Result<PathBuf> {
        match self.release {
            true => build_release(TRIUMVIR),
            false => Build::of(DIST)?.run(),
        }
    }
}

/// Runs a program that prints a single JSON document.
fn json(command: &mut Command) -> anyhow::Result<Value> {
    let output = command.output();
    let output = output.with_context(|| format!("cannot start {command:?}"))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?} failed: {stderr}");
    Ok(serde_json::from_slice(&output.stdout)?)
}

fn number(value: &Value) -> anyhow::Result<f64> {
    value.as_f64().context("a number is missing in the report")
}
