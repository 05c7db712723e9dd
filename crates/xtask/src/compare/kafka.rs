//! Compares the adapter for Kafka with that for NATS, and with Kafka's own producer.

use super::Args;
use crate::jars;
use crate::process::{self, KAFKA_LOAD, build_release, root};

pub(super) fn run(args: &Args) -> anyhow::Result<()> {
    jars::fetch("kafka-tools")?;
    let (ours, load) = (args.build()?, build_release(KAFKA_LOAD)?);
    let mut command = process::command(load);
    command.arg("--triumvir").arg(ours);
    command
        .arg("--jars")
        .arg(root().join("target/jars/kafka-tools"));
    command.args(
        args.clients
            .iter()
            .map(|clients| format!("--clients={clients}")),
    );
    command.args([
        format!("--pairs={}", args.pairs),
        format!("--seconds={}", args.seconds),
    ]);
    process::run(&mut command)
}
